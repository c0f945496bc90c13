// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { RecentHolds } from "../../../src/topics/transactions/recent-holds.ts";
import { offsetsOf, serveTopics } from "./served-topic.ts";

test("a read at a time can include the transactions that were open then", async (t) => {
  const { create, log } = await serveTopics(t);
  const { abort, append, commit, topic } = await create("ledger");
  await append("a", 1);
  await commit(1);
  await append("b", 2);
  await append("c", 3);
  let timeUs = (await append("d")).appendTimeUs;
  const readAt = async (includeOpenTransactions: boolean) => {
    const start = { case: "appendTimeUnixUs", value: BigInt(timeUs) } as const;
    return await log.consume({ topic, start, includeOpenTransactions });
  };
  assert.equal((await readAt(true)).resumeOffset, 1n);
  await abort(2);
  await commit(3);
  assert.deepEqual(offsetsOf(await readAt(true)), [2, 3]);
  assert.deepEqual(offsetsOf(await readAt(false)), [3]);
  timeUs += 3_600_000_000;
  assert.deepEqual(offsetsOf(await readAt(true)), []);
});

test("a hold that spans an outage outlasts many short ones", () => {
  const holds = new RecentHolds();
  holds.add({ firstOffset: 1, beginUs: 0, endUs: 1_000 });
  holds.add({ firstOffset: 2, beginUs: 2_000, endUs: 5_000_000 });
  for (let at = 1; at <= 5_000; at += 1) {
    const beginUs = 5_000_000 + at * 2_000;
    holds.add({ firstOffset: 2 + at, beginUs, endUs: beginUs + 1_000 });
  }
  assert.equal(holds.firstOffsetSince(0), 2);
  assert.equal(holds.firstOffsetSince(15_000_500), 5_002);
  assert.equal(holds.firstOffsetSince(15_001_001), Number.POSITIVE_INFINITY);
});
