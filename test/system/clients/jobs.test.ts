// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { dirname } from "node:path";
import { test } from "node:test";
import { commandsOf, EXAMPLE_COMMANDS, runProgram } from "./support/example-readme.ts";

// Goal: a job queue with a delayed job, a duplicate webhook and a dead letter is set up, run and repaired from TypeScript
// alone. Method: examples/jobs runs with only Node.js on its PATH, so it cannot call the CLI, and prints what its README shows.

const WAITED = /after (\d+) ms/;

test("the job queue example prints what its README shows", async () => {
  const { printed, shown } = await runProgram("jobs", { env: { PATH: dirname(process.execPath) } });
  assert.equal(printed.replace(WAITED, ""), shown?.replace(WAITED, ""));
  assert.ok(Number(WAITED.exec(printed)?.[1]) >= 1_000, "The delayed job must not be early");
});

test("the tests know every README of an example, and each of its commands", () => {
  const examples = Object.keys(EXAMPLE_COMMANDS) as (keyof typeof EXAMPLE_COMMANDS)[];
  const readmes = globSync("**/README.md", { cwd: "examples", exclude: ["**/node_modules"] });
  assert.deepEqual(readmes.map(dirname).sort(), examples.toSorted());
  for (const example of examples) commandsOf(example);
});
