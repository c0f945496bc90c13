// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { PartitionHandle } from "../../../src/topics/partition-handle.ts";
import { offsetsOf, serveTopics } from "../../topics/transactions/served-topic.ts";

test("by default, only a page that reaches the end is confirmed", async (t) => {
  const { create, log } = await serveTopics(t);
  const { abort, append, topic } = await create("pages");
  await Promise.all([append("ab"), append("xxx", 1), append("c")]);
  await abort(1);
  const { mock } = t.mock.method(PartitionHandle.prototype, "confirm");
  /** @returns the offsets, and the number of confirmations */
  const read = async (offset: bigint, more = {}) => {
    mock.resetCalls();
    const page = await log.consume({ topic, start: { case: "offset", value: offset }, ...more });
    return [offsetsOf(page), mock.callCount()];
  };
  assert.deepEqual(await read(0n, { maxRecords: 2 }), [[0, 1], 0]);
  assert.deepEqual(await read(0n), [[0, 1, 5], 1]);
  assert.deepEqual(await read(2n, { maxRecords: 2 }), [[5], 1], "It reaches the end across a gap");
  assert.deepEqual(await read(6n), [[], 1]);
  assert.deepEqual(await read(6n, { wait: { nanos: 1_000_000 } }), [[], 0]);
});
