// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import type { MessageInitShape } from "@bufbuild/protobuf";
import { formatCursor, parseCursor } from "../../../../src/base/cursor.ts";
import type { ConsumeRequestSchema } from "../../../../src/gen/proglog/v1/log_service_pb.ts";
import { ReadDirection } from "../../../../src/gen/proglog/v1/record_pb.ts";
import { Partitioning } from "../../../../src/gen/proglog/v1/topic_service_pb.ts";
import { makeRandom } from "../../../../src/testing/random.ts";
import {
  COUNT,
  failsWith,
  keyIn,
  type PartitionedClients,
  simulated,
} from "../partitioned-clients.ts";

// Goal: a program that uses only names, keys, times and cursors reads one partition and many alike, through any server.

type Request = Exclude<MessageInitShape<typeof ConsumeRequestSchema>, { $typeName: string }>;

const BACK = { direction: ReadDirection.NEWEST_FIRST };
const bytes = (text: string) => Buffer.from(text);
const last = (count: number) => ({ case: "lastRecords", value: BigInt(count) }) as const;
const since = (value: bigint) => ({ case: "appendTimeUnixUs", value }) as const;
const untilTime = (value: bigint) => ({ case: "endTimeUnixUs", value }) as const;
const untilCursor = (value: string) => ({ case: "endCursor", value }) as const;

async function page({ rpc }: PartitionedClients, request: Request) {
  const response = await rpc.log.consume({ topic: "events", ...request });
  const values = response.records.map(({ record }) => `${Buffer.from(record?.value ?? [])}`.trim());
  return { ...response, values };
}

/** Repeats a request with the cursor of each response. */
async function readAll(world: PartitionedClients, request: Request) {
  const first = await page(world, request);
  const values = [...first.values];
  let { atEnd, cursor } = first;
  let pageCount = 1;
  for (; !atEnd; pageCount += 1) {
    const next = await page(world, { ...request, cursor });
    values.push(...next.values);
    ({ atEnd, cursor } = next);
  }
  return { values, cursor, pageCount, startCursor: first.startCursor };
}

async function createAgain({ rpc }: PartitionedClients, partitions: number, byClient = false) {
  const partitioning = byClient && partitions > 1 ? Partitioning.CLIENT : Partitioning.UNSPECIFIED;
  await rpc.topics.deleteTopic({ topic: "events" });
  const settings = { partitions, replicationFactor: 1, partitioning };
  await rpc.topics.createTopic({ topic: "events", settings });
}

/** Appends batches of very different sizes, some at the same time. @returns the records in the order of a read */
async function fill(world: PartitionedClients, partitionCount: number, seed: number) {
  const random = makeRandom(seed);
  const below = (end: number) => Math.floor(random() * end);
  const all: { value: string; key: string; timeUs: bigint; order: number }[] = [];
  const append = async (partition: number, batch: number) => {
    const items = Array.from({ length: below(4) === 0 ? 30 : 1 + below(2) }, (_, at) => ({
      key: `${"ab"[below(2)]}/${below(3)}`,
      value: `${batch}.${at}`,
    }));
    const { appendTimeUnixUs: timeUs, firstOffset } = await world.rpc.log.produce({
      topic: partitionCount === 1 ? "events" : `events~${partition}`,
      records: items.map(({ key, value }) => ({
        key: bytes(key),
        value: bytes(value.padEnd(below(10) === 0 ? 3_000 : 0)),
      })),
    });
    const order = partition * 10_000 + Number(firstOffset);
    all.push(...items.map((item, at) => ({ ...item, timeUs, order: order + at })));
  };
  for (let batch = 0; batch < 24; batch += 3)
    await Promise.all([0, 1, 2].map((at) => append(below(partitionCount), batch + at)));
  return all.sort((one, other) => Number(one.timeUs - other.timeUs) || one.order - other.order);
}

for (const partitionCount of [1, COUNT]) {
  test(`every selection, start and end gives the same records in any pages (${partitionCount} partitions)`, () =>
    simulated(partitionCount, 1, async (world) => {
      await createAgain(world, partitionCount, true);
      const all = await fill(world, partitionCount, 7);
      const [early = 0n, late = 0n] = [0.25, 0.75].map(
        (part) => all[Math.floor(part * all.length)]?.timeUs,
      );
      const selections = [{}, { key: "a/", keyIsPrefix: true }, { key: "b/1" }];
      for (const { key = "", keyIsPrefix = false } of selections) {
        const chosen = all.filter((one) => one.key.startsWith(key));
        const values = chosen.map(({ value }) => value);
        const between = chosen.flatMap(({ timeUs, value }) =>
          timeUs >= early && timeUs < late ? [value] : [],
        );
        for (const limits of [{}, { maxRecords: 7 }, { maxBytes: 2_000 }]) {
          const selection = { key: bytes(key), keyIsPrefix };
          const read = (request: Request) =>
            readAll(world, { ...selection, ...limits, ...request });
          const expect = async (request: Request, expected: readonly string[]) => {
            const found = await read(request);
            assert.deepEqual(found.values, expected);
            return found;
          };
          await expect({}, values);
          const { pageCount } = await expect(BACK, values.toReversed());
          if (limits.maxRecords) assert.equal(pageCount, Math.ceil(values.length / 7));
          await expect({ start: last(9) }, values.slice(-9));
          await expect({ start: last(1_000) }, values);
          const forward = await expect({ start: since(early), end: untilTime(late) }, between);
          const backward = { ...BACK, start: since(late), end: untilTime(early) };
          const { cursor, startCursor } = await expect(backward, between.toReversed());
          await expect({ cursor, end: untilCursor(forward.cursor) }, between);
          const back = { ...BACK, cursor: forward.cursor, end: untilCursor(cursor) };
          await expect(back, between.toReversed());
          await expect({ cursor: forward.cursor, end: untilCursor(cursor) }, []);
          const newer = chosen.flatMap(({ timeUs, value }) => (timeUs >= late ? [value] : []));
          await expect({ cursor: startCursor }, newer);
        }
        const two = await page(world, { ...BACK, key: bytes(key), keyIsPrefix, start: last(2) });
        assert.deepEqual([two.values, two.atEnd], [values.slice(-2).reverse(), true]);
      }
    }));
}

test("a cursor covers a key or a named partition, and keeps its other positions", () =>
  simulated(2, 1, async (world) => {
    for (const partition of [4, 0, 4, 2]) await world.produce([keyIn(partition)], `p${partition}`);
    const first = await page(world, { maxRecords: 1 });
    assert.deepEqual([first.records[0]?.partition, first.partition], [4, undefined]);
    assert.deepEqual([first.resumeOffset, first.highWatermark, first.atEnd], [1n, 4n, false]);
    const byKey = await page(world, { cursor: first.cursor, key: bytes(keyIn(4)) });
    assert.deepEqual([byKey.values, byKey.partition, byKey.atEnd], [["p4"], 4, true]);
    const named = await page(world, { cursor: byKey.cursor, topic: "events~2" });
    assert.deepEqual(named.values, ["p2"]);
    assert.deepEqual((await page(world, { cursor: named.cursor })).values, ["p0"]);

    const { cursor } = await page(world, { topic: "events~4", maxRecords: 1 });
    assert.deepEqual((await page(world, { cursor, topic: "events~4" })).values, ["p4"]);
    await failsWith(page(world, { cursor }), "PARTITION_REQUIRED", /"events~4"/);
    await failsWith(page(world, { cursor, topic: "events~2" }), "TOPIC_REPLACED");
    await failsWith(page(world, { cursor: "c12" }), "FIELD_INVALID", /cursor/);
    await failsWith(page(world, { end: untilCursor("") }), "FIELD_INVALID", /end_cursor/);
    const offset = { case: "offset", value: 0n } as const;
    await failsWith(page(world, { start: offset }), "PARTITION_REQUIRED", /Pass a cursor/);
    await failsWith(page(world, { onePartition: true }), "PARTITION_REQUIRED");

    await createAgain(world, COUNT);
    await failsWith(page(world, { cursor: first.cursor }), "TOPIC_REPLACED");
    await failsWith(page(world, { end: untilCursor(first.cursor) }), "TOPIC_REPLACED");
    await createAgain(world, 1);
    await failsWith(page(world, { cursor: first.cursor }), "TOPIC_REPLACED");
  }));

test("the library and the server continue each other's cursors", () =>
  simulated(3, 1, async (world) => {
    const values = [3, 1, 3, 5, 0].map((partition, at) => [keyIn(partition), `${at}`] as const);
    for (const [key, value] of values) await world.produce([key], value);
    const from = (await page(world, { maxRecords: 2 })).cursor;
    const records = [];
    for await (const record of world.log.topic("events").read({ from })) records.push(record);
    assert.deepEqual(
      records.map((record) => record.text()),
      ["2", "3", "4"],
    );
    const cursor = records[0]?.cursor ?? "";
    assert.deepEqual((await page(world, { cursor })).values, ["3", "4"]);

    // A library that has not reached a partition leaves it without a position.
    const { records: all, topicId } = await page(world, {});
    const unread = { topicId: Number(topicId), positions: Array(COUNT).fill(undefined) };
    const atTime = formatCursor({ ...unread, timeUs: Number(all[3]?.appendTimeUnixUs) });
    assert.deepEqual((await page(world, { cursor: atTime })).values, ["3", "4"]);
    assert.deepEqual((await page(world, { ...BACK, cursor: atTime })).values, ["2", "1", "0"]);
    assert.deepEqual((await page(world, { end: untilCursor(atTime) })).values, ["0", "1", "2"]);
    await world.rpc.topics.trimTopic({ topic: "events~3", beforeOffset: 1n });
    const none = await page(world, { ...BACK, cursor: formatCursor({ ...unread, timeUs: 0 }) });
    assert.deepEqual([none.values, none.atEnd], [[], true]);
    const rest = ["1", "2", "3", "4"];
    assert.deepEqual((await page(world, { cursor: none.startCursor })).values, rest);
    assert.deepEqual((await page(world, { start: last(4) })).values, rest);
  }));

for (const countBefore of [1, COUNT]) {
  test(`a cursor stays valid when the topic grows from ${countBefore} partitions`, () =>
    simulated(4, 1, async (world) => {
      await createAgain(world, countBefore, true);
      const key = bytes(keyIn(2));
      const records = ["a", "b"].map((value) => ({ key, value: bytes(value) }));
      await world.rpc.log.produce({ topic: countBefore === 1 ? "events" : "events~2", records });
      const { cursor } = await page(world, { maxRecords: 1 });
      const ofKey = await page(world, { maxRecords: 1, key });
      const growth = { topic: "events", partitions: 8, partitioning: Partitioning.CLIENT };
      await world.rpc.topics.addPartitions(growth);
      await world.rpc.log.produce({ topic: "events~7", records: [{ key, value: bytes("c") }] });
      const after = await readAll(world, { cursor });
      assert.deepEqual(after.values, ["b", "c"]);
      assert.equal(parseCursor(after.cursor)?.positions.length, 8);
      assert.deepEqual((await readAll(world, { key, cursor: ofKey.cursor })).values, ["b", "c"]);
      assert.deepEqual((await readAll(world, { ...BACK, cursor })).values, ["a"]);
      const newer = await readAll(world, { ...BACK, end: untilCursor(cursor) });
      assert.deepEqual(newer.values, ["c", "b"]);
      assert.deepEqual((await page(world, { topic: "events~7", cursor })).values, ["c"]);
    }));
}

test("a read fails if a partition has lost unread records, or is down", () =>
  simulated(5, 1, async (world) => {
    const { cursor } = await page(world, {});
    for (const partition of [1, 3, 3]) await world.produce([keyIn(partition)]);
    await world.rpc.topics.trimTopic({ topic: "events~3", beforeOffset: 1n });
    await failsWith(page(world, { cursor }), "OFFSET_OUT_OF_RANGE");
    world.leaderOf(3).kill();
    await failsWith(world.rpc.log.consume({ topic: "events" }, { timeoutMs: 10_000 }), "NO_QUORUM");
  }));

test("paging through many partitions reads a small multiple of what it returns", () =>
  simulated(
    6,
    1,
    async (world) => {
      const partitionCount = 64;
      await createAgain(world, partitionCount, true);
      const names = Array.from({ length: partitionCount }, (_, at) => `events~${at}`);
      const [machine] = world.cluster.machines;
      const topics = machine && world.cluster.nodeOf(machine)?.topics;
      const readCount = (unit: "readRecords" | "readBytes" = "readRecords") =>
        names.reduce((sum, name) => sum + (topics?.topic(name).usage[unit] ?? 0), 0);
      let total = 0;
      for (const count of [1, 1, 1, 20]) {
        const records = Array.from({ length: count }, () => ({ value: bytes("v".repeat(1_000)) }));
        for (const topic of names) await world.rpc.log.produce({ topic, records });
        total += count * partitionCount;
      }
      for (const request of [{ maxRecords: 10 }, { ...BACK, maxBytes: 10_000 }]) {
        const before = readCount();
        assert.equal((await readAll(world, request)).values.length, total);
        const factor = (readCount() - before) / total;
        assert.ok(factor >= 1 && factor < 3, `it has read each record ${factor} times`);
      }
      for (const topic of names) {
        const value = bytes(topic.padEnd(20_000));
        await world.rpc.log.produce({ topic, records: [{ value }] });
        await world.sleep(1);
      }
      const before = readCount("readBytes");
      const newest = await page(world, { ...BACK, maxRecords: 2 });
      assert.deepEqual(newest.values, names.slice(-2).reverse());
      const largeCount = (readCount("readBytes") - before) / 20_000;
      assert.ok(largeCount < partitionCount / 2, `it has read ${largeCount} large records`);
      const end = untilTime(newest.records[1]?.appendTimeUnixUs ?? 0n);
      assert.deepEqual((await readAll(world, { ...BACK, end })).values, newest.values);
      const { values } = await readAll(world, { ...BACK, maxBytes: 50_000 });
      assert.deepEqual(values.slice(0, partitionCount), names.toReversed());
      assert.equal(values.length, total + partitionCount);
    },
    1,
  ));
