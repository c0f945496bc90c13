// @runtimes bun node

// Goal: what a client keeps of a topic (epochs, delivery ids, offsets) is never mistaken in another topic of that name.
// Method: nodes in this process whose clocks stand still unless a test moves them, with an archive in memory.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { restoreTopic } from "../../../src/archive/restore.ts";
import { backUpTopic } from "../../../src/archive/upload.ts";
import { AbortSource } from "../../../src/base/abortable.ts";
import type { Node } from "../../../src/cluster/node.ts";
import { DeletionWatch } from "../../../src/service/log/deletion-watch.ts";
import { idBaseAfter } from "../../../src/topics/definitions/id-base.ts";
import type { TopicSettings } from "../../../src/topics/definitions/settings.ts";
import { OUTCOME_DONE } from "../../../src/topics/groups/commands.ts";
import { IN_FLIGHT_MAX } from "../../../src/topics/producers/producers.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import type { Partition } from "../../../src/topics/topics.ts";
import { endingAt, sourceOf, targetOf, topicsIn } from "../../archive/local-topics.ts";
import { MemoryStore } from "../../archive/memory-store.ts";
import { readAll, startNode, texts } from "../../support/simulated/node.ts";
import { toBody } from "../cleanup/mirror.ts";

async function start(t: TestContext, seed = 1) {
  const life = await startNode({ seed, settings: { retentionIntervalMs: 1_000 } });
  t.after(() => life.node.close());
  return life;
}

async function remove({ topics }: Node): Promise<void> {
  await topics.delete("t").catch((error) => assert.equal(error.reason, "TOPIC_NOT_FOUND"));
}

async function create(node: Node, settings: TopicSettings = {}): Promise<Partition> {
  await remove(node);
  await node.topics.create("t", settings);
  return node.topics.topic("t");
}

async function backUp(node: Node, store = new MemoryStore()): Promise<MemoryStore> {
  await backUpTopic(store, sourceOf(node, "t"), 1e9);
  return store;
}

async function restore(node: Node, store: MemoryStore, untilUs?: number): Promise<Partition> {
  await remove(node);
  const [archived] = await topicsIn(store);
  assert.ok(archived !== undefined);
  await restoreTopic(store, archived, targetOf(node), { untilUs });
  return node.topics.topic("t");
}

/** Opens the producer "p". @returns a function that appends its batch with a sequence to any topic */
async function open(topic: Partition) {
  const { epoch } = await topic.openProducer("p");
  return (to: Partition, sequence: number, ...values: string[]) =>
    to.produce({ records: texts(...values), producer: { id: "p", epoch, sequence } });
}

async function receive({ groups }: Partition, member: string): Promise<number> {
  const call = { group: "g", member, sequence: 0, settlements: [], recordsMax: 9 };
  const limits = { bytesMax: 1_000, waitMs: 0 };
  const { signal } = new AbortController();
  const { received } = await groups.receive({ ...call, ...limits }, new AbortSource(), signal);
  assert.ok(received.delivered !== undefined);
  return received.delivered.deliveryId;
}

const UNKNOWN = { reason: "PRODUCER_UNKNOWN" };

for (const count of [3, IN_FLIGHT_MAX + 3]) {
  test(`a batch for another topic is none of ${count} restored ones`, async (t) => {
    const { node } = await start(t);
    const first = await create(node);
    const old = await open(first);
    for (let at = 0; at < count; at += 1) await old(first, at, `old ${at}`);
    const store = await backUp(node);
    const between = await open(await create(node));

    const restored = await restore(node, store);
    await assert.rejects(between(restored, 1, "new"), UNKNOWN);
    await assert.rejects(between(restored, 1, "old 1", "new"), UNKNOWN);
    const retried = await old(restored, count - 1, `old ${count - 1}`);
    assert.deepEqual([retried.duplicate, retried.firstOffset], [true, count - 1]);
    await (await open(restored))(restored, 0, "new");
    assert.deepEqual((await readAll(node, "t")).slice(count), ["new"]);
  });
}

test("a restored batch whose records are gone is a duplicate", async (t) => {
  const { node } = await start(t);
  const first = await create(node);
  const old = await open(first);
  await old(first, 0, "a");
  await old(first, 1, "b");
  const restored = await restore(node, await backUp(node));
  await restored.trim(1);
  assert.equal((await old(restored, 0, "a")).duplicate, true);
});

test("epochs and delivery ids rise through all topics of a name, also in other clusters", async (t) => {
  const { node } = await start(t);
  const seen: (readonly [epoch: number, deliveryId: number])[] = [];
  const use = async (topic: Partition) => {
    const group = await topic.groups.get("g").catch(() => undefined);
    if (group === undefined) await topic.groups.create("g", 0, {});
    await topic.produce({ records: texts("x") });
    seen.push([(await topic.openProducer("p")).epoch, await receive(topic, "m")]);
  };
  await use(await create(node));
  const store = await backUp(node);
  await use(await create(node));
  await use(await restore(node, store));
  const ofRestored = await backUp(node);
  await use(await restore(node, store));
  await use(await restore(node, ofRestored));
  await use(await restore(node, ofRestored));
  await use(await create(node));
  const other = await start(t, 2);
  await other.clock.advance(10_000);
  await use(await create(other.node));
  await use(await restore(other.node, store));
  assert.equal(seen.length, 9);
  for (const ids of [seen.map(([epoch]) => epoch), seen.map(([, id]) => id)]) {
    assert.deepEqual(
      ids,
      [...new Set(ids)].sort((left, right) => left - right),
    );
  }
});

test("restores with a clock that is behind begin above the archived ids, each elsewhere", () => {
  const archived = 2 ** 51;
  const [first, second] = [idBaseAfter(archived, 2 ** 50), idBaseAfter(archived, 2 ** 50 + 1e6)];
  assert.deepEqual([first - archived, second - first], [2 ** 32, 1e6]);
});

test("a member of a deleted topic settles nothing in the next one", async (t) => {
  const { node } = await start(t);
  const deliver = async (member: string) => {
    const topic = await create(node);
    await topic.produce({ records: texts(member) });
    await topic.groups.create("g", 0, {});
    return await receive(topic, member);
  };
  const deliveryId = await deliver("old");
  await deliver("new");
  const { groups } = node.topics.topic("t");
  const done = { deliveryId, offsets: [0], outcome: OUTCOME_DONE, delayMs: undefined, reason: "" };
  await groups.settle({ group: "g", member: "old", sequence: 0, settlements: [done] });
  assert.equal((await groups.get("g")).status.inFlightRecords, 1);
});

test("a restored topic saves the counters of groups that were deleted", async (t) => {
  const { node } = await start(t);
  const first = await create(node);
  await first.groups.create("g", 0, {});
  await first.groups.delete("g");
  await restore(node, await backUp(node));
  const { state } = await sourceOf(node, "t").capture();
  assert.equal(PartitionState.decode(state).groups.isUnused, false);
});

const COMPACTED = {
  compaction: 1,
  conflictWindowRecords: 1,
  compactionMaxLagMs: 1_000,
  deletionRetentionMs: 1_000,
};
const WITH_TOMBSTONE = [
  { key: "a", value: "1" },
  { key: "a", value: undefined },
  { key: "b", value: "2" },
  { key: "c", value: "3" },
].map(toBody);

/** Begins a read of a reader that has the record at offset 0. @throws DELETIONS_MISSED */
function resume(topic: Partition): void {
  new DeletionWatch(topic, { start: { at: "offset", offset: 1 }, cleanOffset: 0 }, 1).check(1);
}

test("a restored topic knows which tombstones it lacks", async (t) => {
  const { node, clock } = await start(t);
  const first = await create(node, COMPACTED);
  await first.produce({ records: WITH_TOMBSTONE });
  await clock.advance(20_000);
  const missed = { reason: "DELETIONS_MISSED" };
  assert.throws(() => resume(first), missed);
  const { removedTombstonesEnd } = first.tombstoneBounds;
  const store = await backUp(node);
  const untilUs = clock.wallUs();
  await clock.advance(1_000);
  await first.produce({ records: [toBody({ key: "d", value: "4" })] });
  await backUp(node, store);

  const earlier = await restore(node, store, untilUs);
  assert.equal(earlier.status().nextOffset, 4);
  assert.throws(() => resume(earlier), missed);
  const whole = await restore(node, store);
  assert.throws(() => resume(whole), missed);
  const again = await restore(node, await backUp(node));
  assert.throws(() => resume(again), missed);
  assert.equal(again.tombstoneBounds.removedTombstonesEnd, removedTombstonesEnd);
});

test("a reader gets the tombstones that an archive has kept longer than its topic", async (t) => {
  const { node, clock } = await start(t);
  const first = await create(node, { ...COMPACTED, eraseDeletedKeys: 0 });
  await first.produce({ records: WITH_TOMBSTONE });
  const store = await backUp(node);
  const untilUs = clock.wallUs();
  await clock.advance(20_000);
  assert.throws(() => resume(first), { reason: "DELETIONS_MISSED" });
  await backUp(node, store);
  resume(await restore(node, store, untilUs));
  assert.equal((await readAll(node, "t")).length, 4);
});

test("a reader that found the empty topic gets no records of an unfinished restore", async (t) => {
  const { node } = await start(t);
  await (await create(node)).produce({ records: texts("a", "b") });
  const store = await backUp(node);
  const [archived] = await topicsIn(store);
  assert.ok(archived !== undefined);
  const found = await create(node);
  const limits = { recordsMax: 9, bytesMax: 1_000 };

  // The restore stops after its records, before its last call.
  await assert.rejects(restoreTopic(store, archived, endingAt(3, targetOf(node))), /has ended/);
  const restoring = { reason: "TOPIC_RESTORING" };
  await assert.rejects(found.readRun(0, limits), restoring);
  await assert.rejects(async () => found.ofKey(Uint8Array.of(1)).readRun(0, limits), restoring);
  assert.throws(() => found.readTail(0, limits), restoring);

  await restoreTopic(store, archived, targetOf(node));
  assert.equal((await found.readRun(0, limits)).count, 2);
});
