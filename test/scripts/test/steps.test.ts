// @runtimes node

import assert from "node:assert/strict";
import { existsSync, readdirSync } from "node:fs";
import { test } from "node:test";
import { parseTestFile, readTestFile } from "../../../scripts/test/files.ts";
import { ALL_STEPS } from "../../../scripts/test/steps.ts";
import { SUITE_PATHS, suiteRuns } from "../../../scripts/test/suites.ts";

/** Walks a directory without the code under test, so that a file that the steps overlook is noticed. */
function testFilesIn(directory: string): string[] {
  return readdirSync(directory, { withFileTypes: true }).flatMap((entry) => {
    const path = `${directory}/${entry.name}`;
    if (entry.isDirectory()) return entry.name === "node_modules" ? [] : testFilesIn(path);
    return /\.test\.[jt]sx?$/.test(path) ? [path] : [];
  });
}

test("every test file is in exactly one step for each of its runtimes, and in no other step", () => {
  const paths = ["bench", "examples", "npm", "scripts", "src", "test"].flatMap(testFilesIn);
  assert.ok(paths.includes("test/scripts/test/steps.test.ts"));
  for (const path of paths) {
    const programs = ALL_STEPS.filter(
      ({ command }) => command.includes(path) || command.includes(`./${path}`),
    ).map(({ command }) => command[0]);
    assert.deepEqual(programs.toSorted(), readTestFile(path).runtimes, path);
  }
});

test("every path of a suite exists", () => {
  assert.deepEqual(
    SUITE_PATHS.filter(({ path }) => !existsSync(path)),
    [],
  );
});

test("a portable file runs on Node.js only before a release", () => {
  const runs = suiteRuns("rpc", [parseTestFile("test/rpc/a.test.ts", "")]);
  assert.deepEqual(
    runs.map(({ name, isReleaseOnly }) => [name, isReleaseOnly]),
    [
      ["node:rpc:portable", true],
      ["bun:rpc", undefined],
    ],
  );
});

test("a file that needs its own process is kept out of the shared process", () => {
  const runs = suiteRuns("rpc", [
    { path: "test/rpc/a.test.ts", runtimes: ["bun", "node"], needsOwnProcess: false },
    { path: "test/rpc/b.test.ts", runtimes: ["bun", "node"], needsOwnProcess: true },
    { path: "test/cli/c.test.ts", runtimes: ["bun", "node"], needsOwnProcess: false },
  ]);
  assert.deepEqual(
    runs.map(({ name, command }) => [name, ...command.filter((arg) => /^[\w.].*\.ts$/.test(arg))]),
    [
      ["node:rpc", "test/support/one-process.ts", "test/rpc/a.test.ts"],
      ["node:rpc:own-process", "test/rpc/b.test.ts"],
      ["bun:rpc", "./test/rpc/a.test.ts"],
      ["bun:rpc:own-process", "./test/rpc/b.test.ts"],
    ],
  );
});
