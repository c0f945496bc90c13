// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { spansOf } from "../../../src/base/bytes.ts";
import { encodeBlock } from "../../../src/storage/record-block.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import { stop } from "../../cluster/refusals.ts";
import { keyed } from "../../support/keyed-records.ts";
import { startNode } from "../../support/simulated/node.ts";
import { readToEnd } from "../../support/topic-reads.ts";

test("the gap of a quarantined record does not make a restore compact its topic", async () => {
  const life = await startNode({ settings: { retentionIntervalMs: 1_000 } });
  const { clock, node } = life;
  const { backups } = node.topics;
  const state = PartitionState.empty({}).encode();
  const block = encodeBlock({
    ...spansOf(["a", "c", "d"].map((value) => keyed("k", value))),
    offsets: Float64Array.of(0, 2, 3),
    appendTimesUs: new Float64Array(3).fill(clock.wallUs()),
    firstOffset: 0,
    endOffset: 4,
  });
  await backups.begin("t", state, 0, {});
  await backups.restore("t", 0, "source", block, {});
  await backups.end("t", 0, "source", { endOffset: 4, keepsRecords: false, state }, {});
  const offsetsLater = async () => {
    await clock.advance(3_000);
    const records = await readToEnd(node.topics.topic("t"), 0, { recordsMax: 9, bytesMax: 999 });
    return records.map(({ offset }) => offset);
  };
  assert.deepEqual(await offsetsLater(), [0, 2, 3]);
  await node.topics.update("t", { compaction: 1 }, []);
  assert.deepEqual(await offsetsLater(), [0, 2, 3]);
  await node.topics.update("t", { compactionMaxLagMs: 1_000, conflictWindowRecords: 1 }, []);
  assert.deepEqual(await offsetsLater(), [2, 3]);
  await stop(life);
});
