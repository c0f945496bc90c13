// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { promisify } from "node:util";

// Goal: a job queue with a delayed job, a duplicate webhook and a dead letter is set up, run and repaired from TypeScript
// alone. Method: examples/jobs runs without a PATH, so it cannot call the CLI, and prints what its README shows.

const WAITED = /after (\d+) ms/;

test("the job queue example prints what its README shows", async () => {
  const { stdout } = await promisify(execFile)(process.execPath, ["examples/jobs/main.ts"], {
    env: { ...process.env, PATH: "" },
    timeout: 90_000,
  });
  const shown = /```text\n(.*?)```/s.exec(readFileSync("examples/jobs/README.md", "utf8"))?.[1];
  assert.equal(stdout.replace(WAITED, ""), shown?.replace(WAITED, ""));
  assert.ok(Number(WAITED.exec(stdout)?.[1]) >= 1_000, "The delayed job must not be early");
});
