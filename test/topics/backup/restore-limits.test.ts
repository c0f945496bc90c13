// @tiers ci

// Goal: what the manager of one topic sends to be restored harms nothing outside that topic.
// Method: nodes in this process get extreme numbers; then they must work, and be able to save their state.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { emptyBlock } from "../../../src/archive/format/slices.ts";
import { backUpTopic } from "../../../src/archive/upload.ts";
import { AbortSource } from "../../../src/base/abortable.ts";
import { ByteWriter } from "../../../src/base/bytes.ts";
import { hasReason } from "../../../src/base/errors.ts";
import { CatalogueState } from "../../../src/metadata/catalogue-state.ts";
import {
  BLOCK_OFFSETS_MAX,
  decodeBlock,
  EMPTY_BLOCK_OFFSETS_MAX,
  encodeBlock,
} from "../../../src/storage/record-block.ts";
import { ORDER_TOTAL } from "../../../src/topics/definitions/settings.ts";
import { OUTCOME_DEAD_LETTER, OUTCOME_FAILED } from "../../../src/topics/groups/commands.ts";
import { WAITING } from "../../../src/topics/groups/open-record.ts";
import type { SavedState } from "../../../src/topics/groups/state-format.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import { restoreAll, sourceOf } from "../../archive/local-topics.ts";
import { MemoryStore } from "../../archive/memory-store.ts";
import { stop } from "../../cluster/refusals.ts";
import { keyed } from "../../support/keyed-records.ts";
import { type Life, readAll, startNode, texts } from "../../support/simulated/node.ts";

const MAX = Number.MAX_SAFE_INTEGER;
const EMPTY_STATE = PartitionState.empty({}).encode();

async function receive({ node, clock }: Life, topic: string, group: string, recordsMax = 9) {
  const call = { group, member: "m", sequence: 0, settlements: [], recordsMax };
  const { signal } = new AbortController();
  const receiving = node.topics
    .topic(topic)
    .groups.receive({ ...call, bytesMax: 1_000, waitMs: 0 }, new AbortSource(), signal);
  const [{ received }] = await Promise.all([receiving, clock.advance(20)]);
  return received.delivered;
}

/** Creates a topic with a record and a group. @returns the group's first fencing token */
async function useNewTopic(life: Life, name: string): Promise<number> {
  await life.node.topics.create(name, {});
  const topic = life.node.topics.topic(name);
  await topic.produce({ records: texts("a") });
  await topic.groups.create("g", 0, { order: ORDER_TOTAL });
  return (await receive(life, name, "g"))?.fencingToken ?? 0;
}

async function restoreElsewhere(store: MemoryStore, name: string): Promise<void> {
  const other = await startNode({ seed: 2 });
  await restoreAll(store, other.node);
  assert.deepEqual(await readAll(other.node, name), ["a"]);
  await stop(other);
}

test("a restore moves the count of topics only so far that later topics lose nothing", async () => {
  const life = await startNode();
  for (const count of [2 ** 40 - 1_024, MAX]) {
    await life.node.topics.backups.begin("mine", EMPTY_STATE, count, {});
  }
  const first = await useNewTopic(life, "first");
  assert.equal((await useNewTopic(life, "orders")) - first, 2 ** 32);
  const store = new MemoryStore();
  await backUpTopic(store, sourceOf(life.node, "orders"), 0);
  await stop(life);
  await restoreElsewhere(store, "orders");
});

test("a cluster and an archive in which 0.2.0 has skipped 2^40 topics work", async (t) => {
  const life = await startNode();
  const { apply } = CatalogueState.prototype;
  const skipping = t.mock.method(
    CatalogueState.prototype,
    "apply",
    function (this: CatalogueState, command: Parameters<typeof apply>[0]) {
      return apply.call(
        this,
        command.kind === "skip" ? { ...command, topicsBefore: 2 ** 40 } : command,
      );
    },
  );
  const topicId = await life.node.topics.backups.begin("mine", EMPTY_STATE, 0, {});
  skipping.mock.restore();
  assert.ok(topicId > 2 ** 40);
  const first = await useNewTopic(life, "first");
  const second = await useNewTopic(life, "orders");
  assert.ok(first < second && Number.isSafeInteger(second), `${first}, ${second}`);
  const source = sourceOf(life.node, "orders");
  const capture = async () => ({ ...(await source.capture()), topicsMade: 2 ** 40 + 3 });
  const store = new MemoryStore();
  await backUpTopic(store, { ...source, capture }, 0);
  await stop(life);
  await restoreElsewhere(store, "orders");
});

test("a block with too many offsets, or with numbers that could overflow, is refused", async () => {
  const life = await startNode();
  const { backups } = life.node.topics;
  const topicId = await backups.begin("mine", EMPTY_STATE, 0, {});
  const restore = (block: Uint8Array) => backups.restore("mine", topicId, "s", block, {});
  const gap = (endOffset: number) => encodeBlock({ ...decodeBlock(emptyBlock(0)), endOffset });
  const places = { starts: new Uint32Array(2), ends: new Uint32Array(2) };
  const late = encodeBlock({
    ...decodeBlock(gap(2)),
    ...places,
    count: 2,
    offsets: Float64Array.of(0, 1),
    appendTimesUs: Float64Array.of(2 ** 51, 2 ** 52),
  });
  const wide = encodeBlock({ ...decodeBlock(late), count: 1, endOffset: BLOCK_OFFSETS_MAX + 1 });
  for (const block of [
    wide,
    gap(EMPTY_BLOCK_OFFSETS_MAX + 1),
    gap(2 ** 40),
    emptyBlock(MAX),
    late,
  ]) {
    await assert.rejects(restore(block), { reason: "FIELD_INVALID" });
  }
  assert.equal((await restore(gap(BLOCK_OFFSETS_MAX))).nextOffset, BLOCK_OFFSETS_MAX);
  await stop(life);
});

/** The state and the records of a topic with a producer, and with records in flight, delayed and set aside. */
async function captureBusyTopic() {
  const life = await startNode();
  await life.node.topics.create("t", { maxSegmentRecords: 9, replicationFactor: 1 });
  const topic = life.node.topics.topic("t");
  const producer = { id: "p", epoch: (await topic.openProducer("p")).epoch, sequence: 0 };
  const records = ["a", "b", "c", "a", "d"].map((key) => keyed(key, "x"));
  await topic.produce({ records, producer, fencingToken: 1 });
  await topic.groups.create("g", 0, { leaseMs: 1_000 });
  const { deliveryId = 0 } = (await receive(life, "t", "g", 4)) ?? {};
  const settlements = [OUTCOME_DEAD_LETTER, OUTCOME_FAILED].map((outcome, offset) => {
    return { deliveryId, offsets: [offset], outcome, delayMs: undefined, reason: "" };
  });
  await topic.groups.settle({ group: "g", member: "m", sequence: 1, settlements });
  const source = sourceOf(life.node, "t");
  const [{ state }, { block }] = [await source.capture(), await source.read(0, 5)];
  await stop(life);
  return { state: PartitionState.decode(state), block };
}

/** The encodings of `state` in which one of its numbers is `value`. */
function variantsOf(t: TestContext, state: PartitionState, value: number): Uint8Array[] {
  const { varint } = ByteWriter.prototype;
  let left = 0;
  const mocked = t.mock.method(
    ByteWriter.prototype,
    "varint",
    function (this: ByteWriter, own: number) {
      left -= 1;
      return varint.call(this, left === 0 ? value : own);
    },
  );
  const variants: Uint8Array[] = [];
  do {
    left = variants.length + 1;
    variants.push(state.encode());
  } while (left < 0);
  mocked.mock.restore();
  return variants;
}

test("no number in a restored state stops the server", async (t) => {
  const { state, block } = await captureBusyTopic();
  const life = await startNode();
  const { topics } = life.node;
  const counts = { refused: 0, restored: 0 };
  for (const bytes of [0, MAX].flatMap((value) => variantsOf(t, state, value))) {
    const name = `t${counts.refused + counts.restored}`;
    const topicId = await topics.backups.begin(name, EMPTY_STATE, 0, {});
    await topics.backups.restore(name, topicId, "s", block, {});
    try {
      const end = { endOffset: 5, keepsRecords: false, state: bytes };
      await topics.backups.end(name, topicId, "s", end, {});
    } catch (error) {
      if (!hasReason(error, "FIELD_INVALID") && !hasReason(error, "SETTING_INVALID")) throw error;
      counts.refused += 1;
      await topics.delete(name);
      continue;
    }
    counts.restored += 1;
    const topic = topics.topic(name);
    await topic.openProducer("q");
    await topic.produce({ records: [keyed("e", "x")] });
    const group = await topic.groups.get("g").catch(() => undefined);
    if (group !== undefined) await receive(life, name, "g");
    await life.clock.advance(1_100);
    if (group !== undefined) await receive(life, name, "g");
    await topic.trim(3);
    await backUpTopic(new MemoryStore(), sourceOf(life.node, name), 0);
    PartitionState.decode((await sourceOf(life.node, name).capture()).state);
    await topics.delete(name);
  }
  assert.ok(counts.refused > 20 && counts.restored > 20, JSON.stringify(counts));
  await stop(life);
});

function waiting(lane: number, offset: number, isOrdered = lane > 0) {
  const rest = { attempts: 0, deliveryId: 0, readyMs: 0, reason: "", isPostponed: false };
  return { ...rest, status: WAITING, lane, offset, isOrdered } as const;
}

/** Restores the topic "t" with a consumer group at position 4 that has these open records and lanes behind. */
async function restoreLanes(t: TestContext, life: Life, lanes: Partial<SavedState>) {
  const { state, block } = await captureBusyTopic();
  const group = state.groups.get("g")?.state;
  assert.ok(group !== undefined);
  const saved = { ...group.save(), deliveries: [], records: [], behind: [], ...lanes };
  t.mock.method(group, "save", () => saved);
  const { backups } = life.node.topics;
  const topicId = await backups.begin("t", EMPTY_STATE, 0, {});
  await backups.restore("t", topicId, "s", block, {});
  const end = { endOffset: 5, keepsRecords: false, state: state.encode() };
  await backups.end("t", topicId, "s", end, {});
}

for (const [what, lanes] of Object.entries<Partial<SavedState>>({
  "an offset twice in one lane": { records: [waiting(7, 1), waiting(7, 1), waiting(8, 1)] },
  "an offset twice without a lane": { records: [waiting(0, 1), waiting(0, 1)] },
  "a lane that continues at its open record": {
    records: [waiting(7, 1), waiting(7, 2)],
    behind: [{ lane: 7, next: 2 }],
  },
  "open records in a lane that continues beyond the position": {
    records: [waiting(7, 1), waiting(7, 2)],
    behind: [{ lane: 7, next: 9 }],
  },
  "a lane for records without a key": { behind: [{ lane: 0, next: 2 }] },
})) {
  test(`a restored state with ${what} is refused`, async (t) => {
    const life = await startNode();
    await assert.rejects(restoreLanes(t, life, lanes), { reason: "FIELD_INVALID" });
    await stop(life);
  });
}

for (const [what, lanes] of Object.entries<Partial<SavedState>>({
  "one offset in two lanes": { records: [waiting(7, 1), waiting(8, 1)] },
  "one offset with and without a lane": { records: [waiting(0, 1), waiting(8, 1)] },
  "an empty lane that continues at the position": { behind: [{ lane: 7, next: 4 }] },
})) {
  test(`a restored state with ${what} delivers records`, async (t) => {
    const life = await startNode();
    await restoreLanes(t, life, lanes);
    assert.equal((await receive(life, "t", "g"))?.offsets.at(-1), 4);
    await stop(life);
  });
}
