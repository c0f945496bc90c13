// @tiers ci release
// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import type { ArchivedState } from "../../../src/archive/format/heads.ts";
import { PartitionArchive } from "../../../src/archive/format/partition-archive.ts";
import { StateObjects } from "../../../src/archive/format/state-objects.ts";
import { restoreTopic } from "../../../src/archive/restore.ts";
import { backUpTopic } from "../../../src/archive/upload.ts";
import { verifyTopics } from "../../../src/archive/verify-archive.ts";
import { purgeDeletedTopics } from "../../../src/archive/writing/purge.ts";
import { ByteWriter, concat } from "../../../src/base/bytes.ts";
import { DAY_MS, HOUR_MS, KIB, MIB } from "../../../src/base/units.ts";
import { integerFrom, makeRandom } from "../../../src/testing/random.ts";
import { DEFAULT_TOPIC_SETTINGS } from "../../../src/topics/definitions/settings.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import { seedsFromEnv } from "../../support/prng.ts";
import { startNode, texts } from "../../support/simulated/node.ts";
import { isAtLeast } from "../../support/tier.ts";
import { contentOf, sourceOf, targetOf, topicsIn } from "../local-topics.ts";
import { MemoryStore } from "../memory-store.ts";

// Goal: an upload costs what has changed in a topic's state, and every head still gives its complete state.

const ID_COUNT = 8_000;

function batchOf(first: number, count: number) {
  const ids = Array.from({ length: count }, (_, index) => ({ index, id: `${first + index}` }));
  return { records: ids.flatMap(() => texts("\n\u0001x")), options: ids };
}

/** A topic whose IDs take about 150 KiB, and its first backup. */
async function backedUp() {
  const journal = {
    journalFileBytes: 4 * MIB,
    checkpointBytes: 4 * MIB,
    journalBytesMax: 16 * MIB,
  };
  const settings = { ...journal, topicDefaults: DEFAULT_TOPIC_SETTINGS };
  const { node, clock } = await startNode({ settings });
  await node.topics.create("t", {});
  const topic = node.topics.topic("t");
  for (let first = 0; first < ID_COUNT; first += 1_000) await topic.produce(batchOf(first, 1_000));
  await topic.groups.create("g", 0, {});
  const store = new MemoryStore();
  const source = sourceOf(node, "t");
  const capture = () => source.capture();
  const backUp = () => backUpTopic(store, { ...source, capture }, DAY_MS);
  await backUp();
  const [archived = assert.fail("no topic")] = await topicsIn(store);
  const restore = (name: string, options = {}) =>
    restoreTopic(store, archived, targetOf(node), { name, ...options });
  const stateKeys = () => [...store.objects.keys()].filter((key) => key.includes("/states/"));
  return { node, clock, topic, store, archived, backUp, restore, stateKeys };
}

function bytesIn({ objects }: MemoryStore): number {
  return [...objects.values()].reduce((sum, { length }) => sum + length, 0);
}

test("an upload of one record does not repeat the IDs, and a restore has them all", async () => {
  const { node, clock, topic, store, backUp, restore } = await backedUp();
  const before = bytesIn(store);
  for (let upload = 0; upload < 5; upload += 1) {
    await clock.advance(1_000);
    await topic.produce(batchOf(ID_COUNT + upload, 1));
    await backUp();
  }
  assert.ok(bytesIn(store) - before < 5 * 24 * KIB, `${bytesIn(store) - before} bytes`);

  await restore("copy");
  const copy = node.topics.topic("copy");
  assert.equal(copy.groups.list(undefined, 10).length, 1);
  for (const first of [0, ID_COUNT - 995]) {
    assert.equal((await copy.produce(batchOf(first, 1_000))).duplicate, true);
  }
  await node.close();
});

test("a damaged state object fails a restore, costs no record with --inexact, and is replaced", async () => {
  const { node, clock, store, backUp, restore, stateKeys } = await backedUp();
  const [key = assert.fail("no state object")] = stateKeys();
  store.objects.get(key)?.fill(0, 100, 200);
  await assert.rejects(restore("refused"), { message: new RegExp(key) });

  assert.match((await restore("inexact", { mayBeInexact: true })).flaw ?? "", /consumer groups/);
  assert.deepEqual(await contentOf(node, "inexact"), await contentOf(node, "t"));
  assert.equal((await node.topics.topic("inexact").produce(batchOf(0, 10))).duplicate, true);

  const verified = [];
  const options = { isFull: true, names: [] };
  for await (const { damage, isLatestExact } of verifyTopics(
    store,
    node.cluster.clusterId,
    options,
  )) {
    verified.push(damage.map(({ kind, isCurrent }) => `${kind} ${isCurrent} ${isLatestExact}`));
  }
  assert.deepEqual(verified, [["state true false"]]);

  await clock.advance(1_000);
  assert.ok(!(await backUp()).damage.some(({ isCurrent }) => isCurrent));
  assert.equal((await restore("repaired")).flaw, undefined);
  await node.close();
});

test("a state object stays while any head names it, and goes with the last one or with its topic", async () => {
  const { node, clock, topic, store, archived, backUp, restore, stateKeys } = await backedUp();
  const { clusterId, topicId } = archived;
  const [firstKeys, firstUs] = [stateKeys(), clock.wallUs()];
  // Most of the first object is no longer used after this.
  await node.topics.update("t", { deduplicationWindowMs: 1_000 }, []);
  for (let first = 1; first <= 8; first += 1) {
    await clock.advance(first <= 3 ? 2_000 : 0);
    await topic.produce(batchOf(ID_COUNT * first, 1_000));
  }
  store.nowMs = 3 * DAY_MS;
  await backUp();
  const tidy = async () => {
    const archive = await PartitionArchive.openToWrite(store, clusterId, topicId);
    await archive.tidy(store.nowMs, 0);
  };
  await tidy();
  assert.equal(stateKeys().length, 2);
  assert.equal((await restore("early", { untilUs: firstUs })).flaw, undefined);

  const heads = [...store.objects.keys()].filter((key) => key.includes("/heads/")).sort();
  for (const key of heads.slice(0, -1)) store.objects.delete(key);
  await tidy();
  assert.deepEqual(
    stateKeys().map((key) => firstKeys.includes(key)),
    [false],
  );

  for (let step = 0; step < 3; step += 1) {
    store.nowMs += DAY_MS + HOUR_MS;
    await purgeDeletedTopics(store, clusterId, async (ids) => ids, store.nowMs, 0);
  }
  assert.deepEqual([...store.objects.keys()], []);
  await node.close();
});

/** A valid state whose section of record IDs has arbitrary bytes, which an outline does not read. */
function stateWith(section: Uint8Array): ArchivedState {
  const front = PartitionState.empty({}).encode().with(0, 3);
  const sections = new ByteWriter().varint(0).varint(1).varint(6).varint(section.length);
  const bytes = concat([front, sections.finish(), section]);
  return { timeUs: 0, startOffset: 0, nextOffset: 0, topicsMade: 1, bytes };
}

for (const seed of seedsFromEnv(isAtLeast("release") ? 2 : 1)) {
  test(`random edits are read back, and cost a bounded multiple of their size (seed ${seed})`, async () => {
    const random = makeRandom(seed);
    // Runs of equal bytes make equal chunks.
    const noise = (length: number) =>
      random() < 0.2 ? new Uint8Array(length) : new Uint8Array(length).map(() => random() * 256);
    const store = new MemoryStore();
    let writer = new StateObjects(store, "states/");
    let section = concat(Array.from({ length: 20 }, () => noise(30 * KIB)));
    let saved = await writer.save(stateWith(section), undefined);
    let [editedBytes, writtenBytes] = [0, -bytesIn(store)];
    for (let step = 0; step < 80; step += 1) {
      const at = integerFrom(random, 0, section.length);
      const added = noise(integerFrom(random, 0, 12 * KIB));
      const removed = integerFrom(random, 0, 12 * KIB);
      section = concat([section.subarray(0, at), added, section.subarray(at + removed)]);
      editedBytes += added.length + removed;
      // Another leader continues.
      if (random() < 0.1) writer = new StateObjects(store, "states/");
      const state = stateWith(section);
      saved = await writer.save(state, saved);
      writtenBytes += JSON.stringify(saved.large).length;
      assert.ok((saved.large?.objects.length ?? 33) <= 32);
      assert.ok(Buffer.from((await writer.load(saved)).bytes).equals(state.bytes), `step ${step}`);
    }
    writtenBytes += bytesIn(store);
    assert.ok(writtenBytes < 4 * editedBytes, `${writtenBytes} for ${editedBytes}`);
  });
}

test("an unreadable state object is damage that the next backup repairs", async () => {
  const { node, clock, store, backUp, restore, stateKeys } = await backedUp();
  store.failReads(...stateKeys());
  await assert.rejects(restore("refused"), { reason: "ARCHIVE_INEXACT" });
  await clock.advance(1_000);
  await backUp();
  await restore("copy");
  assert.equal(node.topics.topic("copy").groups.list(undefined, 10).length, 1);
  await node.close();
});

test("state objects are kept while a head that may name them is unreadable", async () => {
  const { node, store, archived, stateKeys } = await backedUp();
  const { states, heads } = await PartitionArchive.open(
    store,
    archived.clusterId,
    archived.topicId,
  );
  store.failReads(...[...store.objects.keys()].filter((key) => key.includes("/heads/")));
  await states.tidy(heads, DAY_MS);
  assert.equal(stateKeys().length, 1);
  await node.close();
});
