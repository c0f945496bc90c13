// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { isOptional } from "../../../scripts/test/programs.ts";
import { stepsOf } from "../../../scripts/test/steps.ts";
import type { Tier } from "../../support/tier.ts";

/** Runs the release tier in an empty directory and without any program, so that no Kafka suite can start. */
function runRelease(...args: string[]) {
  const cwd = mkdtempSync(join(tmpdir(), "proglog-optional-"));
  const command = [resolve("scripts/test/main.ts"), "--tier=release", "--no-build", ...args];
  const result = spawnSync(process.execPath, command, {
    cwd,
    env: { PATH: cwd },
    encoding: "utf8",
  });
  rmSync(cwd, { recursive: true });
  return result;
}

const optionalStepsOf = (tier: Tier) =>
  stepsOf(tier).flatMap(({ name, needs }) => (needs.some(isOptional) ? name : []));

test("an optional step without its program is left out, and fails only if it was selected by its name", () => {
  const { stdout } = runRelease("kafka", "kminion");
  assert.match(stdout, /^Left out: kafka:kafdrop, which is optional and needs kafdrop\.$/m);
  assert.doesNotMatch(stdout, /^Failed: kafka:kafdrop/m);
  assert.match(stdout, /^Failed: kafka:kminion/m);
  assert.match(stdout, /^Failed: kafka:flink/m);
  assert.match(stdout, /^0 passed/m);
});

test("the status names an optional step that cannot run, and does not count it as passed", () => {
  const { stdout } = runRelease("--status", "kafka");
  assert.match(stdout, /^Left out: kafka:kafdrop, which is optional/m);
  assert.match(stdout, /^0 of \d+ steps have passed/m);
});

test("only release steps are optional, and the manual names each of them", () => {
  assert.deepEqual(optionalStepsOf("ci"), []);
  const page = readFileSync("docs/internals/testing.md", "utf8");
  const section = /^### Optional steps$(.*?)^#/ms.exec(page)?.[1] ?? "";
  for (const name of optionalStepsOf("release")) assert.ok(section.includes(`\`${name}\``), name);
});
