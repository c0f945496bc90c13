/**
 * Builds `src/raft/wasm/raft.wasm` out of the Go sources beside it and writes `BUILD_INFO.txt`.
 * The result is in the repository: only who changes the sources or upgrades needs Go.
 *
 *   npm run generate -- raft
 *   npm run generate -- raft --check   builds elsewhere and compares bytes
 *
 * The bytes depend on the version of Go, so the check uses the one in `BUILD_INFO.txt`, which Go downloads if necessary.
 */

import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

const SOURCES = "src/raft/wasm";
const MODULE = join(SOURCES, "raft.wasm");
const BUILD_INFO = join(SOURCES, "BUILD_INFO.txt");

/** Without paths and symbols: the same sources give the same bytes in every directory. */
const BUILD = ["build", "-trimpath", "-ldflags=-s -w", "-buildmode=c-shared"];

const isCheck = process.argv.includes("--check");
const RECORDED = readFileSync(BUILD_INFO, "utf8");

const ENV = {
  ...process.env,
  GOOS: "wasip1",
  GOARCH: "wasm",
  GOWASM: "",
  GOFLAGS: "-mod=readonly -buildvcs=false",
  GOWORK: "off",
  GOEXPERIMENT: "",
  GOTOOLCHAIN: isCheck ? `go${/^go (\S+)$/m.exec(RECORDED)?.[1]}` : "local",
  CGO_ENABLED: "0",
};

function go(...args: string[]): string {
  return execFileSync("go", args, { cwd: SOURCES, env: ENV, encoding: "utf8" }).trim();
}

/** The inputs of the build, and the hash of its output. */
function buildInfo(version: string, bytes: Uint8Array): string {
  const modules = go("list", "-deps", "-f", "{{with .Module}}{{.Path}} {{.Version}}{{end}}", ".");
  const versions = [...new Set(modules.split("\n"))].filter((line) => / v/.test(line)).sort();
  return [
    "Made by scripts/build/raft-wasm.ts; not edited.",
    "",
    `go ${version.replace(/^go/, "")}`,
    ...versions,
    `sha256 ${createHash("sha256").update(bytes).digest("hex")}`,
    `bytes ${bytes.length}`,
    "",
  ].join("\n");
}

function check(version: string): void {
  const dir = mkdtempSync(join(tmpdir(), "proglog-raft-"));
  try {
    const built = join(dir, "raft.wasm");
    go(...BUILD, "-o", built, ".");
    const bytes = readFileSync(built);
    if (!bytes.equals(readFileSync(MODULE)) || buildInfo(version, bytes) !== RECORDED) {
      throw new Error(
        `${MODULE} or ${BUILD_INFO} does not match the sources: run "npm run generate -- raft"`,
      );
    }
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
}

const version = go("env", "GOVERSION");
if (isCheck) {
  check(version);
} else {
  go(...BUILD, "-o", "raft.wasm", ".");
  const info = buildInfo(version, readFileSync(MODULE));
  writeFileSync(BUILD_INFO, info);
  process.stdout.write(info);
}
