// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import type { MessageInitShape } from "@bufbuild/protobuf";
import { parseCursor } from "../../../../src/base/cursor.ts";
import { KIB } from "../../../../src/base/units.ts";
import {
  KeyOrder,
  type ListKeysRequestSchema,
  type ListKeysResponse,
} from "../../../../src/gen/proglog/v1/log_service_pb.ts";
import { ReadConsistency } from "../../../../src/gen/proglog/v1/record_pb.ts";
import { Partitioning } from "../../../../src/gen/proglog/v1/topic_service_pb.ts";
import { PAGE_BYTES_MAX } from "../../../../src/service/log/key-page.ts";
import { integerFrom, makeRandom } from "../../../../src/testing/random.ts";
import { COUNT, failsWith, type PartitionedClients, simulated } from "../partitioned-clients.ts";

// Goal: ListKeys gives the same pages for any number of partitions, through a server that has only some of them.

type Fields = MessageInitShape<typeof ListKeysRequestSchema>;

const { LINEARIZABLE } = ReadConsistency;
const ASCENDING = { order: KeyOrder.ASCENDING };
const bytes = (text: string) => Buffer.from(text);
const textOf = (value: Uint8Array = new Uint8Array()) => Buffer.from(value).toString();
const keysOf = ({ records }: ListKeysResponse) => records.map(({ record }) => textOf(record?.key));
const valuesOf = ({ records }: ListKeysResponse) =>
  records.map(({ record }) => textOf(record?.value));

async function create(world: PartitionedClients, topic: string, partitions: number, byKey = true) {
  const partitioning = byKey ? Partitioning.KEY : Partitioning.CLIENT;
  const settings = { partitions, partitioning, replicationFactor: 1 };
  await world.rpc.topics.createTopic({ topic, settings });
}

/** Gives the record an append time of its own. Without a value, it is a tombstone. */
async function append(world: PartitionedClients, topic: string, key: string, value?: string) {
  const record = value === undefined ? { deletion: true } : { value: bytes(value) };
  await world.rpc.log.produce({ topic, records: [{ key: bytes(key), ...record }] });
  await world.sleep(1);
}

async function pagesOf(world: PartitionedClients, fields: Fields, between?: () => Promise<void>) {
  const pages = [await world.rpc.log.listKeys(fields)];
  for (
    let pageToken = pages[0]?.nextPageToken;
    pageToken;
    pageToken = pages.at(-1)?.nextPageToken
  ) {
    assert.match(pageToken, /^[\w-]+$/);
    await between?.();
    pages.push(await world.rpc.log.listKeys({ ...fields, pageToken }));
  }
  return pages;
}

function inPages<Item>(items: readonly Item[], size: number): Item[][] {
  const length = Math.max(1, Math.ceil(items.length / size));
  return Array.from({ length }, (_, at) => items.slice(at * size, (at + 1) * size));
}

for (const partitions of [1, 2, 24])
  test(`full pages of ${partitions} partitions list the keys as of the first page, in both orders`, () =>
    simulated(partitions, 1, async (world) => {
      const [topic, random] = ["keys", makeRandom(partitions)];
      await create(world, topic, partitions);
      // The index has only the first 240 bytes of a key.
      const stems = ["a/", "b/", "b/".padEnd(239, "x"), "b/".padEnd(1_100, "y")];
      const latest = new Map<string, string>();
      let count = 0;
      const change = async (mayDelete = false) => {
        const key = `${stems[integerFrom(random, 0, 3)]}${integerFrom(random, 0, 17)}`;
        const value = mayDelete && integerFrom(random, 0, 3) === 0 ? undefined : `${count}`;
        count += 1;
        await append(world, topic, key, value);
        latest.delete(key);
        if (value !== undefined) latest.set(key, value);
      };
      for (let at = 0; at < 150; at += 1) await change(true);
      for (const prefix of ["", "b/", "b/".padEnd(300, "y"), "c"])
        for (const [pageSize, isAscending] of [
          [1, true],
          [7, true],
          [1_000, true],
          [1, false],
          [7, false],
          [1_000, false],
        ] as const) {
          const listed = [...latest].filter(([key]) => key.startsWith(prefix)).reverse();
          if (isAscending) listed.sort(([one], [other]) => (one < other ? -1 : 1));
          const fields = {
            topic,
            keyPrefix: bytes(prefix),
            pageSize,
            ...(isAscending && ASCENDING),
          };
          const pages = await pagesOf(world, fields, pageSize === 7 ? change : undefined);
          const expected = listed.map(([, value]) => value);
          assert.deepEqual(pages.map(valuesOf), inPages(expected, pageSize));
          const [cursor, ...others] = new Set(pages.map((page) => page.cursor));
          assert.deepEqual([parseCursor(cursor ?? "")?.positions.length, others], [partitions, []]);
        }
      const sorted = [...latest.keys()].filter((key) => key.length < 1_000).sort();
      const [startAfter, endBefore] = [bytes(sorted[3] ?? ""), bytes(sorted.at(-3) ?? "")];
      const bounded = await pagesOf(world, {
        topic,
        ...ASCENDING,
        startAfter,
        endBefore,
        pageSize: 5,
      });
      assert.deepEqual(bounded.map(keysOf), inPages(sorted.slice(4, -3), 5));
    }));

for (const partitions of [1, 4])
  test(`${partitions} partitions list each key once that is too long for a page token`, () =>
    simulated(partitions, 1, async (world) => {
      const [topic, stem] = ["keys", "k".repeat(8 * KIB)];
      await create(world, topic, partitions);
      const ends = ["", "a", "b", "c", "d", "e".repeat(KIB)];
      for (const end of ends) await append(world, topic, stem + end, end);
      for (const key of ["a", "z"]) await append(world, topic, key, "short");
      for (const pageSize of [1, 3, 100]) {
        const values = (await pagesOf(world, { topic, pageSize, ...ASCENDING })).flatMap(valuesOf);
        assert.deepEqual([values.shift(), values.pop(), values.sort()], ["short", "short", ends]);
      }
    }));

test("a page of large records ends at its size, and loses none", () =>
  simulated(1, 1, async (world) => {
    const keys = Array.from({ length: 30 }, (_, at) => `${100 + at}`);
    const value = "v".repeat(PAGE_BYTES_MAX / 4 - 100);
    for (const key of keys) await append(world, "events", key, value);
    const topic = "events";
    assert.deepEqual((await pagesOf(world, { topic })).map(keysOf), inPages(keys.toReversed(), 4));
    assert.deepEqual((await pagesOf(world, { topic, ...ASCENDING })).map(keysOf), inPages(keys, 4));
    const withoutValues = await pagesOf(world, { topic, ...ASCENDING, omitValues: true });
    assert.deepEqual(withoutValues.map(keysOf), [keys]);
  }));

test("a key with records in several partitions is listed with its newest", () =>
  simulated(1, 1, async (world) => {
    const topic = "moved";
    await create(world, topic, COUNT, false);
    for (const partition of [3, 5, 0, 1])
      for (const key of ["b", "a", "c"])
        await append(world, `${topic}~${partition}`, key, `${key}${partition}`);
    const ascending = await pagesOf(world, { topic, ...ASCENDING, pageSize: 2 });
    assert.deepEqual(ascending.map(valuesOf), [["a1", "b1"], ["c1"]]);
    const [newest, ...rest] = await pagesOf(world, { topic });
    assert.deepEqual([newest && valuesOf(newest), rest], [["c1", "a1", "b1"], []]);
    assert.equal(newest?.records[0]?.partition, 1);
    assert.deepEqual((await pagesOf(world, { topic, key: bytes("a") })).map(valuesOf), [["a1"]]);
  }));

for (const partitions of [1, 2])
  test(`a list of ${partitions} partitions continues after a growth, also from a library's token`, () =>
    simulated(1, 1, async (world) => {
      const [topic, { log, topics }] = ["grown", world.rpc];
      await create(world, topic, partitions, false);
      const first = partitions === 1 ? topic : `${topic}~0`;
      for (const key of "abcd") await append(world, first, key, key);
      const newest = await log.listKeys({ topic, pageSize: 1 });
      const ascending = await log.listKeys({ topic, pageSize: 1, ...ASCENDING });
      await topics.addPartitions({ topic, partitions: 4, partitioning: Partitioning.CLIENT });
      await append(world, `${topic}~3`, "e", "e");
      const saved = `${partitions === 1 ? "3" : "3-0"}.${newest.cursor}`;
      for (const [fields, expected] of [
        [{ pageToken: newest.nextPageToken }, "cba"],
        [{ pageToken: saved }, "cba"],
        [{ pageToken: ascending.nextPageToken, ...ASCENDING }, "bcd"],
      ] as const) {
        const pages = await pagesOf(world, { topic, pageSize: 1, ...fields });
        assert.deepEqual(pages.map(keysOf), inPages([...expected], 1));
        assert.equal(pages.at(-1)?.cursor, newest.cursor);
      }
      await topics.deleteTopic({ topic });
      await create(world, topic, partitions);
      await failsWith(log.listKeys({ topic, pageToken: saved }), "TOPIC_REPLACED");
    }));

for (const fields of [{}, ASCENDING])
  test(`a read from the cursor of any page keeps a list current (${JSON.stringify(fields)})`, () =>
    simulated(1, 1, async (world) => {
      const [topic, { log, topics }] = ["events", world.rpc];
      for (const key of "abcdefghijkl") await append(world, topic, key, key);
      const change = () => append(world, topic, "new", "1");
      const [first, last] = await pagesOf(world, { topic, pageSize: 6, ...fields }, change);
      const read = () =>
        log.consume({ topic, cursor: last?.cursor ?? "", consistency: LINEARIZABLE });
      assert.deepEqual(
        (await read()).records.map(({ record }) => textOf(record?.key)),
        ["new"],
      );
      const { partition, offset = 0n } = first?.records[0] ?? {};
      await topics.trimTopic({ topic: `${topic}~${partition}`, beforeOffset: offset + 1n });
      await failsWith(read(), "DELETIONS_MISSED");
    }));

test("a list refuses what belongs to one partition, and fails if a partition is down", () =>
  simulated(1, 1, async (world) => {
    const [topic, { log }] = ["events", world.rpc];
    for (const key of "abcdefghijkl") await append(world, topic, key, key);
    const { nextPageToken: pageToken, cursor } = await log.listKeys({ topic, pageSize: 1 });
    const keyPrefix = bytes("a");
    for (const fields of [
      { deletable: true, keyPrefix },
      { readOffset: 1n, beforeOffset: 1n },
    ])
      await failsWith(log.listKeys({ topic, ...fields }), "PARTITION_REQUIRED");
    const ofPartition = `1.c1-${(Number(parseCursor(cursor)?.topicId) + 1).toString(36)}`;
    for (const fields of [
      { pageToken, topic: "events~0" },
      { pageToken, keyPrefix },
      { pageToken, ...ASCENDING },
      { pageToken: cursor },
      { pageToken: `1.${cursor}` },
      { pageToken: "z.c1-1" },
      { pageToken: ofPartition },
      { startAfter: keyPrefix },
      { deletable: true, keyPrefix, ...ASCENDING },
    ])
      await failsWith(log.listKeys({ topic, ...fields }), "FIELD_INVALID");
    await failsWith(log.listKeys({ topic, pageToken: "1.c1-1" }), "TOPIC_REPLACED");
    world.leaderOf(3).kill();
    for (const fields of [{}, { pageToken }, ASCENDING])
      await failsWith(log.listKeys({ topic, ...fields }, { timeoutMs: 10_000 }), "NO_QUORUM");
  }));
