// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { groupCalls } from "../../src/sdk/groups/group-calls.ts";
import { type Fetch, FetchCalls } from "../../src/sdk/transport/fetch-calls.ts";
import { SimClock, settle } from "../../src/testing/sim-clock.ts";

test("a worker's calls to a frozen server time out together, and later calls are sent", async () => {
  const clock = new SimClock();
  let isFrozen = true;
  const send: Fetch = (_, { signal }) =>
    new Promise((resolve, reject) => {
      if (isFrozen) signal.addEventListener("abort", () => reject(signal.reason));
      else resolve(new Response("", { headers: { "content-type": "application/proto" } }));
    });
  const groups = groupCalls(new FetchCalls(["http://127.0.0.1:1"], undefined, send, clock));
  const request = { topic: "jobs", group: "g", member: "m", sequence: 1n, settlements: [] };
  const call = () => groups.settle(request, { timeoutMs: 10_000 });

  const failedMs: number[] = [];
  for (let n = 0; n < 100; n += 1) call().catch(() => failedMs.push(clock.monotonicMs()));
  for (await settle(); failedMs.length < 100; await settle()) clock.next();
  assert.equal(new Set(failedMs).size, 1);
  isFrozen = false;
  await call();
});
