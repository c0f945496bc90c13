import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import { test } from "node:test";
import { createProject, SOURCE } from "./project.ts";

function run(cwd: string, command: string, ...args: string[]) {
  const script = resolve(`scripts/strength/${command}.ts`);
  return spawnSync(process.execPath, [script, ...args], { cwd, encoding: "utf8" });
}

test("test:coverage lists the outermost statements and branches that no test executes", (t) => {
  const { status, stdout } = run(createProject(t).root, "coverage", "src");
  assert.deepEqual(stdout.trimEnd().split("\n"), [
    'src/boxes/size.ts:5  for (const word of ["lucky"]) return word;',
    'src/boxes/size.ts:6  "large"',
    "2 not executed (1 source files, 1 test files)",
  ]);
  assert.equal(status, 1);
});

test("test:mutate reports the outcome of each named line, and leaves the source unchanged", (t) => {
  const { root, sourcePath } = createProject(t);
  const lines = [3, 4, 5].map((line) => `src/boxes/size.ts:${line}`);
  const { status, stdout } = run(root, "mutate", ...lines);
  assert.deepEqual(stdout.trimEnd().split("\n"), [
    "caught      src/boxes/size.ts:3  count < 0 || count > 9  (test/boxes/size.test.ts)",
    "survived    src/boxes/size.ts:4  count === 0",
    "never true  src/boxes/size.ts:5  count === 7",
    "1 caught, 1 survived, 1 never true, 0 timed out (3 of 3 conditions, seed 1)",
  ]);
  assert.equal(status, 1);
  assert.equal(readFileSync(sourcePath, "utf8"), SOURCE);
});

test("test:mutate refuses a line without a condition instead of reporting success", (t) => {
  const { status, stderr } = run(createProject(t).root, "mutate", "src/boxes/size.ts:1");
  assert.match(stderr, /There is no condition/);
  assert.equal(status, 2);
});
