// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { backUpTopic } from "../../../src/archive/upload.ts";
import { AbortSource } from "../../../src/base/abortable.ts";
import { ByteReader, ByteWriter, encodeText, spansOf } from "../../../src/base/bytes.ts";
import { hasReason, type ProglogError } from "../../../src/base/errors.ts";
import { makeRandom } from "../../../src/testing/random.ts";
import { ownerFor } from "../../../src/topics/producers/producer-owners.ts";
import { RECORD_IDS_MAX, RecordIdTable } from "../../../src/topics/producers/record-ids.ts";
import { hashOfId } from "../../../src/topics/records/id-hashes.ts";
import { encodeRecords, valueOfRecord } from "../../../src/topics/records/record.ts";
import { decodeEntry, encodeEntry } from "../../../src/topics/state/commands.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import type { ProduceBatch } from "../../../src/topics/topics.ts";
import { contentOf, restoreAll, sourceOf } from "../../archive/local-topics.ts";
import { MemoryStore } from "../../archive/memory-store.ts";
import { type Life, startNode } from "../../support/simulated/node.ts";
import { readToEnd } from "../../support/topic-reads.ts";
import { applyCommand } from "../state/apply-command.ts";

const LIMITS = { recordsMax: 100, bytesMax: 100_000 };
const failsWith = (reason: Parameters<typeof hasReason>[1]) => (error: unknown) =>
  hasReason(error, reason);

/** A batch of records that are written as `KEY:ID`, which is also their value. The ID may be empty. */
function batchOf(...names: string[]): ProduceBatch {
  const parts = names.map((name) => name.split(":"));
  const fields = parts.map(([key = ""], at) => ({
    key: encodeText(key),
    value: encodeText(names[at] ?? ""),
  }));
  const options = parts.flatMap(([, id], index) => (id ? [{ index, id }] : []));
  return { records: encodeRecords(fields), options };
}

async function withTopic(settings = {}) {
  const life = await startNode();
  await life.node.topics.create("t", settings);
  return { life, topic: life.node.topics.topic("t") };
}

async function storedIn({ node }: Life): Promise<string[]> {
  const records = await readToEnd(node.topics.topic("t"), 0, LIMITS);
  return records.map(({ body }) => `${Buffer.from(body)}`);
}

async function valuesIn({ node }: Life): Promise<string[]> {
  const records = await readToEnd(node.topics.topic("t"), 0, LIMITS);
  return records.map(({ body }) => `${Buffer.from(valueOfRecord(body))}`);
}

test("an ID is scoped to its key, and repeats in one batch or one entry are appended once", async () => {
  const { life, topic } = await withTopic();
  const [first, second, third] = await Promise.all([
    topic.produce(batchOf("a:1", "b:1", "a:1", "a:")),
    topic.produce(batchOf("b:1", "ab:c", "a:bc", "a:1", "a:")),
    topic.produce(batchOf("a:bc", "b:1")),
  ]);
  assert.deepEqual(await valuesIn(life), ["a:1", "b:1", "a:", "ab:c", "a:bc", "a:"]);
  assert.deepEqual([first.lastOffset, first.duplicates], [2, [{ index: 2, offset: 0 }]]);
  assert.deepEqual([second.firstOffset, second.lastOffset, second.duplicate], [3, 5, false]);
  assert.deepEqual(second.duplicates, [
    { index: 0, offset: 1 },
    { index: 3, offset: 0 },
  ]);
  assert.deepEqual([third.firstOffset, third.lastOffset, third.duplicate], [4, 1, true]);
});

test("a repeat of a conditional append is a duplicate, and a refused batch leaves no ID", async () => {
  const { topic } = await withTopic();
  const conditional = { ...batchOf("a:1"), expectedNextOffset: 0, fencingToken: 1 };
  const first = await topic.produce(conditional);
  await topic.produce({ ...batchOf("b:"), fencingToken: 2 });
  const repeat = await topic.produce(conditional);
  assert.deepEqual(repeat, { ...first, duplicate: true, duplicates: [{ index: 0, offset: 0 }] });
  await assert.rejects(topic.produce({ ...batchOf("b:"), fencingToken: 1 }), failsWith("FENCED"));
  const partly = topic.produce({ ...batchOf("a:1", "a:2"), expectedNextOffset: 0 });
  await assert.rejects(partly, failsWith("OFFSET_MISMATCH"));
  assert.equal((await topic.produce(batchOf("a:2"))).duplicate, false);
});

test("a producer's retry gets its first response, or an error once its IDs have expired", async () => {
  const { life, topic } = await withTopic({ deduplicationWindowMs: 5_000 });
  const { epoch } = await topic.openProducer("p");
  const batches = [["a:1"], ["a:2", "a:1", "a:2", "b:"], ["a:1"], ["a:3"]].map(
    (names, sequence) => ({
      ...batchOf(...names),
      producer: { id: "p", epoch, sequence },
    }),
  );
  const sendAll = () => Promise.all(batches.map((batch) => topic.produce(batch)));
  const first = await sendAll();
  assert.deepEqual(
    await sendAll(),
    first.map((answer) => ({ ...answer, duplicate: true })),
  );
  await life.clock.advance(5_100);
  await assert.rejects(topic.produce(batches[1] ?? assert.fail()), failsWith("SEQUENCE_TOO_OLD"));
  assert.equal((await topic.produce(batchOf("a:1"))).duplicate, false);
  assert.deepEqual(await valuesIn(life), ["a:1", "a:2", "b:", "a:3", "a:1"]);
});

test("the error for such a retry names the producer as its client does", async () => {
  const { life, topic } = await withTopic({ deduplicationWindowMs: 5_000 });
  const owned = { owner: ownerFor("ann") };
  const { epoch } = await topic.openProducer("p", owned);
  await topic.produce(batchOf("a:1"));
  const batch = { ...batchOf("a:1", "a:2"), producer: { id: "p", epoch, sequence: 0 } };
  await topic.produce(batch, owned);
  await life.clock.advance(5_100);
  await assert.rejects(topic.produce(batch, owned), ({ metadata }: ProglogError) => {
    return metadata["producerId"] === "p";
  });
});

test("a waiting member gets exactly the records that were appended", async () => {
  const { life, topic } = await withTopic();
  await topic.produce(batchOf("a:1"));
  await topic.groups.create("g", 1, {});
  const call = { group: "g", member: "m", sequence: 0, settlements: [], recordsMax: 9 };
  const receiving = topic.groups.receive(
    { ...call, bytesMax: 10_000, waitMs: 10_000 },
    new AbortSource(),
    new AbortController().signal,
  );
  await life.clock.advance(50);
  await topic.produce(batchOf("a:1"));
  await life.clock.advance(50);
  await topic.produce(batchOf("a:1", "b:1", "b:1", "c:1"));
  await life.clock.advance(50);
  const { parts } = (await receiving).received.records;
  const offsets = parts.flatMap(({ run, first, end }) => [...run.offsets.subarray(first, end)]);
  assert.deepEqual(offsets, [1, 2]);
});

test("IDs and stamps survive a restart, and a restore to a time between two backups", async () => {
  const { life, topic } = await withTopic({ stampWriter: 1 });
  const sender = { writer: "token:ann" };
  const store = new MemoryStore();
  await topic.produce(batchOf("a:1"), { sender });
  await backUpTopic(store, sourceOf(life.node, "t"), 0);
  await life.clock.advance(1_000);
  const { appendTimeUs } = await topic.produce(batchOf("a:2"), { sender });
  await life.clock.advance(1_000);
  await topic.produce(batchOf("a:3"), { sender });
  await backUpTopic(store, sourceOf(life.node, "t"), 0);
  const content = await contentOf(life.node, "t");
  await life.node.close();

  const repeatsIn = async ({ node }: Life) => {
    const answer = await node.topics.topic("t").produce(batchOf("a:1", "a:2", "a:3"), { sender });
    return answer.duplicates?.map(({ offset }) => offset);
  };
  assert.deepEqual(await repeatsIn(await startNode({ fs: life.fs, seed: 2 })), [0, 1, 2]);
  const other = await startNode({ seed: 3 });
  await restoreAll(store, other.node, appendTimeUs + 1_000);
  assert.deepEqual(await contentOf(other.node, "t"), content.slice(0, 2));
  assert.deepEqual(await repeatsIn(other), [0, 1]);
});

test("every append behind the update that turns on stamps is stamped or refused", async () => {
  const { life, topic } = await withTopic({ maxRecordBytes: 1_024 });
  const sender = { writer: "token:ann" };
  const plain = { records: batchOf("a:").records };
  await Promise.all([
    topic.produce(plain, { sender }),
    life.node.topics.update("t", { stampWriter: 1 }, []),
    topic.produce(plain, { sender }),
    assert.rejects(topic.produce(plain), failsWith("WRITER_UNKNOWN")),
  ]);
  const stamped = (await storedIn(life)).map((record) => record.endsWith("token:ann"));
  assert.deepEqual(stamped, [false, true]);
  const large = { records: encodeRecords([{ value: new Uint8Array(980) }]) };
  await assert.rejects(topic.produce(large, { sender }), /overhead and proglog- headers/);

  // A new leader may propose a batch before it has applied the setting.
  const conditions = {
    expectedNextOffset: undefined,
    producer: undefined,
    fencingToken: undefined,
  };
  const entry = encodeEntry([{ kind: "append", ...conditions, records: spansOf([sha(0)]) }], 1);
  const [command = assert.fail()] = decodeEntry(entry).commands;
  assert.equal(applyCommand(PartitionState.empty({ stampWriter: 1 }), command, 2).kind, "refused");
});

/** Stands in for the hash of ID number `number`. */
function sha(number: number): Uint8Array {
  return new ByteWriter(16)
    .u32(number)
    .u32(~number >>> 0)
    .u32(0)
    .u32(0).bytes;
}

function bytesOf(table: RecordIdTable): Uint8Array {
  const writer = new ByteWriter();
  table.encode(writer);
  return writer.finish();
}

test("a caller that floods a topic evicts only its own IDs, and the status says so", () => {
  const table = new RecordIdTable();
  const add = (number: number, owner: number) =>
    table.add(sha(number), { offset: number, timeUs: number * 1_000, owner });
  for (let number = 0; number < RECORD_IDS_MAX; number += 1)
    add(number, number < 500 ? number : 999);
  const windowMs = 1_000_000;
  assert.equal(table.status(200e6, windowMs)?.shortenedWindowMs, undefined);
  add(RECORD_IDS_MAX, 999);
  const found = [0, 499, 500, 10_499, 10_500].map((number) => table.find(sha(number))?.offset);
  assert.deepEqual(found, [0, 499, undefined, undefined, 10_500]);
  const status = { ids: 90_001, idsMax: RECORD_IDS_MAX, evictedIds: 10_000 };
  assert.deepEqual(table.status(200e6, windowMs), { ...status, shortenedWindowMs: 189_501 });
  assert.equal(table.status(1_011e6, windowMs)?.shortenedWindowMs, undefined);
  assert.ok(bytesOf(table).length < 21 * status.ids);
});

test("the table agrees with a map, whenever it is saved and loaded", () => {
  const random = makeRandom(54);
  const known = new Map<number, number>();
  const steady = new RecordIdTable();
  let reloaded = new RecordIdTable();
  for (let offset = 0, nowUs = 0; offset < 5_000; offset += 1) {
    nowUs += random() < 0.005 ? 190 : Math.floor(random() * 2);
    const number = Math.floor(random() * 300);
    const timeUs = known.get(number);
    const isKnown = timeUs !== undefined && timeUs >= nowUs - 200;
    for (const table of [steady, reloaded]) {
      table.expire({ clockUs: nowUs }, 0.2);
      assert.equal(table.find(sha(number))?.timeUs, isKnown ? timeUs : undefined);
      if (!isKnown) table.add(sha(number), { offset, timeUs: nowUs, owner: number % 3 });
    }
    if (!isKnown) known.set(number, nowUs);
    if (random() < 0.02) reloaded = RecordIdTable.decode(new ByteReader(bytesOf(reloaded)));
  }
  assert.deepEqual(bytesOf(reloaded), bytesOf(steady));
});

test("the hash of an ID never changes", () => {
  const { bytes } = encodeRecords([{ key: encodeText("k"), value: encodeText("v") }]);
  assert.equal(
    Buffer.from(hashOfId(bytes, encodeText("id"))).toString("hex"),
    "9aef800b66c7a2ee1fcae3e033c43e5a",
  );
});
