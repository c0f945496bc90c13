// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { backUpTopic } from "../../../src/archive/upload.ts";
import { AbortSource } from "../../../src/base/abortable.ts";
import { ORDER_TOTAL } from "../../../src/topics/definitions/settings.ts";
import { OUTCOME_DONE } from "../../../src/topics/groups/commands.ts";
import type { Partition } from "../../../src/topics/topics.ts";
import { startNode, texts } from "../../support/simulated/node.ts";
import { toBody } from "../../topics/cleanup/mirror.ts";
import { contentOf, restoreAll, sourceOf, targetOf, topicsIn } from "../local-topics.ts";
import { MemoryStore } from "../memory-store.ts";

const NOT_DRAINING = new AbortController().signal;

function receive({ groups }: Partition, member: string, recordsMax: number) {
  const call = { group: "g", member, sequence: 0, settlements: [], recordsMax };
  return groups.receive({ ...call, bytesMax: 1_000, waitMs: 0 }, new AbortSource(), NOT_DRAINING);
}

test("a retry gets its first answer after a restore, and everything new needs a new epoch", async () => {
  const { node } = await startNode({ seed: 1 });
  const topic = node.topics.topic("default");
  const { epoch } = await topic.openProducer("p");
  const batch = (sequence: number, of = epoch) => ({
    records: texts(`${sequence}`),
    producer: { id: "p", epoch: of, sequence },
  });
  const first = await topic.produce(batch(0));
  await topic.produce({ records: texts("locked"), fencingToken: 7 });
  const store = new MemoryStore();
  await backUpTopic(store, sourceOf(node, "default"), 0);
  // The backup does not know of it, and whoever held the epoch before was fenced by it.
  const later = await topic.openProducer("p");

  const { node: other } = await startNode({ seed: 2 });
  await restoreAll(store, other);
  const restored = other.topics.topic("default");
  assert.deepEqual(await restored.produce(batch(0)), { ...first, duplicate: true });
  await assert.rejects(restored.produce(batch(1)), { reason: "PRODUCER_UNKNOWN" });
  await assert.rejects(restored.produce(batch(0, later.epoch)), { reason: "PRODUCER_UNKNOWN" });
  const next = await restored.openProducer("p");
  assert.ok(next.epoch > later.epoch);
  assert.equal((await restored.produce(batch(0, next.epoch))).firstOffset, 2);
  await assert.rejects(restored.produce(batch(1)), { reason: "PRODUCER_FENCED" });
  const locked = (fencingToken: number) => restored.produce({ records: texts("x"), fencingToken });
  await assert.rejects(locked(6), { reason: "FENCED" });
  await locked(7);
  await node.close();
  await other.close();
});

test("groups go on where they were, with tokens and deliveries above all old ones", async () => {
  const { node } = await startNode({ seed: 1 });
  await node.topics.create("t", {});
  const topic = node.topics.topic("t");
  await topic.produce({ records: texts("0", "1", "2", "3", "4", "5") });
  await topic.groups.create("g", 0, { order: ORDER_TOTAL, leaseMs: 10_000 });
  const { received } = await receive(topic, "m", 2);
  const deliveryId = received.delivered?.deliveryId ?? 0;
  const done = {
    deliveryId,
    offsets: [0, 1],
    outcome: OUTCOME_DONE,
    delayMs: undefined,
    reason: "",
  };
  const call = { group: "g", member: "m", sequence: 0, settlements: [done] };
  await topic.groups.settle(call);
  const held = (await receive(topic, "m", 2)).received.delivered;
  assert.deepEqual(held?.offsets, [2, 3]);
  const store = new MemoryStore();
  await backUpTopic(store, sourceOf(node, "t"), 0);

  const { node: other, clock } = await startNode({ seed: 2 });
  await restoreAll(store, other);
  const restored = other.topics.topic("t");
  // Its lease still runs: it is not known whether the member is at work.
  assert.equal((await receive(restored, "n", 9)).received.delivered, undefined);
  await clock.advance(11_000);
  const again = (await receive(restored, "n", 9)).received.delivered;
  assert.deepEqual(again?.offsets, [2, 3, 4, 5]);
  assert.ok((again?.fencingToken ?? 0) > (held?.fencingToken ?? 0));
  assert.ok((again?.deliveryId ?? 0) > (held?.deliveryId ?? 0));
  await node.close();
  await other.close();
});

test("a restore up to a time has what was appended by then, and the groups of that time", async () => {
  const { node, clock } = await startNode({ seed: 1 });
  const topic = node.topics.topic("default");
  await topic.groups.create("g", 0, {});
  const store = new MemoryStore();
  const times: number[] = [];
  for (let round = 0; round < 6; round += 1) {
    const { appendTimeUs } = await topic.produce({ records: texts(`${round}a`, `${round}b`) });
    times.push(appendTimeUs);
    await topic.groups.move("g", 2 * round);
    await clock.advance(1_000);
    if (round % 2 === 1) await backUpTopic(store, sourceOf(node, "default"), 1e9);
  }
  const all = await contentOf(node, "default");
  for (const [round, untilUs] of times.entries()) {
    const { node: other } = await startNode({ seed: 2 });
    await restoreAll(store, other, untilUs);
    assert.deepEqual(await contentOf(other, "default"), all.slice(0, 2 * round + 2));
    const { status } = await other.topics.topic("default").groups.get("g");
    // Of the last backup by then, or of the first one.
    const known = Math.max(1, round % 2 === 0 ? round - 1 : round - 2);
    assert.equal(status.position, Math.min(2 * known, 2 * round + 2), `round ${round}`);
    await other.close();
  }
  await node.close();
});

test("only a topic that was never used takes a restore, and it is of one archive", async () => {
  const { node } = await startNode({ seed: 1 });
  const topic = node.topics.topic("default");
  await topic.produce({ records: texts("a", "b") });
  const store = new MemoryStore();
  await backUpTopic(store, sourceOf(node, "default"), 0);
  await assert.rejects(restoreAll(store, node), { reason: "TOPIC_NOT_EMPTY" });

  const { node: other } = await startNode({ seed: 2 });
  const target = targetOf(other);
  const { state } = (await topicsIn(store))[0] ?? {};
  assert.ok(state !== undefined);
  await target.begin("new", state);
  const { block } = await node.topics.backups.read(topic, 0, 1);
  assert.deepEqual(await target.restore("a", block), { nextOffset: 1, isDone: false });
  assert.deepEqual(await target.restore("a", block), { nextOffset: 1, isDone: false });
  await assert.rejects(target.restore("b", block), { reason: "TOPIC_NOT_EMPTY" });
  await assert.rejects(target.restore("a", block.subarray(1)), { reason: "FIELD_INVALID" });
  await assert.rejects(target.end("a", 2, state), { reason: "OFFSET_MISMATCH" });
  assert.throws(() => other.topics.topic("new"), { reason: "TOPIC_RESTORING" });
  await other.topics.delete("new");
  await node.close();
  await other.close();
});

test("a restored topic that begins later is compacted, and nothing is taken for damage", async () => {
  const { node, clock } = await startNode({ seed: 1, settings: { retentionIntervalMs: 5_000 } });
  const settings = { compaction: 1, compactionMaxLagMs: 1_000, conflictWindowRecords: 1 };
  const topic = await node.topics.create("t", settings).then(() => node.topics.topic("t"));
  const append = async (count: number) => {
    const records = Array.from({ length: count }, (_, at) => toBody({ key: "a", value: `${at}` }));
    await topic.produce({ records });
  };
  await append(20);
  await topic.trim(10);
  await clock.advance(20_000);
  await append(20);
  const store = new MemoryStore();
  await backUpTopic(store, sourceOf(node, "t"), 0);

  const other = await startNode({ seed: 2, settings: { retentionIntervalMs: 5_000 } });
  await restoreAll(store, other.node);
  const found = other.node.topics.topic("t");
  await other.clock.advance(5_000);
  assert.equal(other.node.work.damage.found, 0);
  await other.clock.advance(20_000);
  assert.equal((await contentOf(other.node, "t")).length, 2);
  assert.deepEqual([found.status().firstOffset, found.compaction?.cleanOffset], [10, 39]);
  await node.close();
  await other.node.close();
});
