// @tiers ci
// @runtimes node
// @needs git
// @schedule real-timers

// Goal: a worker that does not know cancellations never runs a canceled job again, and loses no other job. Method: the
// TypeScript library of 0.17.0, taken from the history, works for today's server.

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { connect } from "proglog";
import { createAdmin } from "proglog/admin";
import { makeDirectory, removeDirectory } from "../../support/child-process/server.ts";
import { extractRevision } from "../released/extract.ts";
import { withServer } from "../released/with-server.ts";

const RELEASE = "1898af73";
const LEASE_MS = 6_000;

/** The job `a1` is canceled while it runs with `b1`, and `a2` has its key. Only a handler with one of the first two is slow. */
const CASES = [
  { maxAttempts: 1, batchSize: 1, isCanceled: true, runs: ["a1 #1", "a2 #1", "b1 #1"] },
  { maxAttempts: 2, batchSize: 2, isCanceled: false, runs: ["a1 #1", "a2 #1", "b1 #1"] },
  { maxAttempts: 1, batchSize: 2, isCanceled: false, runs: ["a1 #1", "a2 #1", "b1 #1"] },
];

test("workers of 0.17.0 lose only the job that is canceled", { timeout: 120_000 }, async (t) => {
  const directory = makeDirectory("workers");
  t.after(() => removeDirectory(directory));
  extractRevision(RELEASE, directory, ["package.json", "npm/gen"]);
  const released: { connect: typeof connect } = await import(
    pathToFileURL(join(directory, "npm/gen/sdk/node.js")).href
  );

  await withServer(join(directory, "data"), async ({ address }) => {
    const log = connect(`http://${address}`);
    const old = released.connect(`http://${address}`, { logger: { warn() {}, error() {} } });
    const check = async ({ maxAttempts, batchSize, ...expected }: (typeof CASES)[number]) => {
      const name = `attempts-${maxAttempts}-batch-${batchSize}`;
      const topic = await log.createTopic(name);
      await createAdmin(log).createGroup(name, "workers", { lease: LEASE_MS, maxAttempts });
      const append = async (value: string) =>
        topic.group("workers").job(await topic.append({ key: value.charAt(0), value }));
      const [a1, b1] = [await append("a1"), await append("b1")];
      const runs: string[] = [];
      const stop = new AbortController();
      let isKeyInUse = false;
      const group = old.topic(name).group("workers");
      const working = group.runBatches(
        async (jobs, { signal }) => {
          const values = jobs.map(({ record }) => record.text());
          const isSlow = runs.length < 2;
          runs.push(...jobs.map(({ record, attempt }) => `${record.text()} #${attempt}`));
          if (values.includes("a2") && isKeyInUse) runs.push("overlap");
          if (!isSlow) return;
          isKeyInUse ||= values.includes("a1");
          await sleep(LEASE_MS * 1.5, undefined, { signal }).finally(() => {
            if (values.includes("a1")) isKeyInUse = false;
          });
        },
        { batchSize, concurrency: 3, signal: stop.signal },
      );
      while (runs.length < 2) await sleep(10);
      const a2 = await append("a2");
      const isCanceled = await a1.cancel({ includeRunning: true });
      const others = [(await b1.wait()).state, (await a2.wait()).state];
      stop.abort();
      await working;
      return { name, actual: { isCanceled, runs: runs.sort(), others }, expected };
    };
    const results = await Promise.all(CASES.map(check));
    await Promise.all([log.close(), old.close()]);
    for (const { name, actual, expected } of results)
      assert.deepEqual({ name, ...actual }, { name, ...expected, others: ["done", "done"] });
  });
});
