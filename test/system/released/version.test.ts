// @tiers fast

import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { FEATURE_LEVEL, LEVEL_FLOOR } from "../../../src/base/features.ts";
import { MINOR_VERSION } from "../../../src/base/routing-headers.ts";
import { versionInfo } from "../../../src/server/version.ts";
import { PREVIOUS_RELEASE } from "./releases.ts";

// Goal: the version identifies the feature level, so operators can tell from it which servers can read their data.

const { version } = versionInfo();

test("a new feature level has a new version", () => {
  const last = PREVIOUS_RELEASE;
  const order = version.localeCompare(last.version, "en", { numeric: true });
  assert.ok(order >= 0, `Version ${version} is older than release ${last.version}`);
  const allowed: number[] = [last.featureLevel, ...(order > 0 ? [last.featureLevel + 1] : [])];
  assert.ok(
    allowed.includes(FEATURE_LEVEL),
    `Version ${version} has feature level ${FEATURE_LEVEL}, expected ${allowed.join(" or ")}. A new level needs a ` +
      "new version: add the version of the previous level to releases.ts, and raise the one in package.json.",
  );
});

test("clients need servers of the version in package.json", () => {
  assert.equal(MINOR_VERSION, version.split(".", 2).join("."));
});

test("the floor is the level of the previous release", () => {
  assert.equal(LEVEL_FLOOR, PREVIOUS_RELEASE.featureLevel);
});

test("the API and the contract are stored for the previous release only", () => {
  const { revision } = PREVIOUS_RELEASE;
  assert.deepEqual(globSync("*/{api.binpb,contract.txt}", { cwd: import.meta.dirname }).sort(), [
    join(revision, "api.binpb"),
    join(revision, "contract.txt"),
  ]);
});

test("the previous release has its date in the changelog", () => {
  const changelog = readFileSync("CHANGELOG.md", "utf8");
  const dated = changelog.match(/(?<=^## )\S+(?=\n\nReleased on \d{4}-\d\d-\d\d\.$)/gm);
  assert.ok(dated?.includes(PREVIOUS_RELEASE.version), `${dated}`);
});

test("the lock file, the Helm chart and the installation guide have the version of package.json", () => {
  const versionsIn = (path: string, pattern: RegExp) =>
    [...readFileSync(path, "utf8").matchAll(pattern)].map(([, found]) => found);
  for (const [path, pattern] of [
    ["package-lock.json", /"name": "proglog",\s+"version": "(.+)"/g],
    ["deploy/helm/proglog/Chart.yaml", /^(?:version|appVersion): (.+)$/gm],
    ["docs/start/install.md", /proglog[-_](\d+\.\d+\.\d+)/g],
  ] as const) {
    assert.deepEqual([...new Set(versionsIn(path, pattern))], [version], path);
  }
});
