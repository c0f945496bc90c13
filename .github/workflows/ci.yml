# actionlint checks this workflow, but it has not run on GitHub. See docs/internals/releasing.md.
name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  schedule:
    - cron: "17 5 * * 1"

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

defaults:
  run:
    shell: bash

jobs:
  # A new advisory needs no commit, so this job runs weekly, and cannot fail an unrelated change.
  audit:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false
      - run: scripts/audit

  test:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        part: [fast, 1/3, 2/3, 3/3]
    # The tests install Debian's packages, create mounts and network namespaces, and leave orphans for init to reap.
    container:
      image: node:26-bookworm
      options: --privileged --init --shm-size 1g
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - name: Let root use the checkout
        run: chown -R root:root "$GITHUB_WORKSPACE" "$HOME"
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
          micromamba-root-path: /opt/micromamba
          environment-name: languages
          create-args: python=3.15 pip openjdk=25 maven=3.10
      - run: echo /opt/micromamba/envs/languages/bin >> "$GITHUB_PATH"
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false
      - run: .ci/run ${{ matrix.part }}
      # The output includes the duration of each step.
      - if: always()
        uses: actions/upload-artifact@v7
        with:
          name: test-output-${{ strategy.job-index }}
          path: dist/test-output

  # The archives are built on Linux, as those of a release are.
  archives:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: npm run release -- --quick windows apple
      - uses: actions/upload-artifact@v7
        with:
          name: archives
          path: |
            dist/release/*-windows-msvc.zip
            dist/release/*-apple-darwin.tar.gz
          if-no-files-found: error
          retention-days: 1

  smoke:
    needs: archives
    # These platforms are only for development. Remove this line once each has passed.
    continue-on-error: true
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        include:
          - { runner: windows-2025, archive: x86_64-pc-windows-msvc.zip }
          - { runner: windows-11-arm, archive: aarch64-pc-windows-msvc.zip }
          - { runner: macos-15-intel, archive: x86_64-apple-darwin.tar.gz }
          - { runner: macos-15, archive: aarch64-apple-darwin.tar.gz }
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: actions/download-artifact@v8
        with:
          name: archives
          path: dist/release
      - run: npm start -- --check-config
      - run: npm ci --ignore-scripts
      - run: ARCHIVE=$(echo dist/release/*-${{ matrix.archive }}) node --test test/system/runtime/smoke.test.ts

  build:
    if: github.ref_type == 'tag'
    needs: [test, smoke]
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - name: Check that the tag is the version in package.json
        run: test "$GITHUB_REF_NAME" = "v$(jq -r .version package.json)"
      - name: Build the executables, packages, checksums, bill of materials and site
        run: npm run release -- --url "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases/download/$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: dist/release
          if-no-files-found: error

  # Only this job can write to the repository, and it runs no code of the project or its dependencies.
  draft:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release
      - run: sha256sum --check SHA256SUMS
      - name: Create a draft release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes-file CHANGES.md ./*
