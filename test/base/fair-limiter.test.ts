import assert from "node:assert/strict";
import { test } from "node:test";
import { FairLimiter } from "../../src/base/fair-limiter.ts";

test("owners take turns, and the jobs of each start in order", async () => {
  const limiter = new FairLimiter(1);
  const started: string[] = [];
  const jobs = ["a1", "a2", "a3", "a4", "b1", "b2", "c1"];
  await Promise.all(jobs.map((job) => limiter.run(job.charAt(0), async () => started.push(job))));
  assert.deepEqual(started, ["a1", "a2", "b1", "c1", "a3", "b2", "a4"]);
});

test("an owner whose jobs are stuck leaves a quarter of the limit to others", async () => {
  const limiter = new FairLimiter(8);
  for (let job = 0; job < 100; job += 1) void limiter.take("stuck");
  assert.equal(limiter.runningCount, 6);
  const others = Array.from({ length: 10 }, () => limiter.run("other", async () => {}));
  assert.equal(limiter.runningCount, 8);
  await Promise.all(others);
  assert.equal(limiter.runningCount, 6);
});

test("a job that throws gives up its place", async () => {
  const limiter = new FairLimiter(1);
  const end = await limiter.take("a");
  const failing = limiter.run("a", () => assert.fail("planted"));
  end();
  await assert.rejects(failing, /planted/);
  assert.equal(limiter.runningCount, 0);
});
