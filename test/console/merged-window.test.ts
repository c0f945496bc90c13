// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { Code, ConnectError, createClient, createRouterTransport } from "@connectrpc/connect";
import { parsePartitionName } from "../../src/base/partitions.ts";
import { MergedWindow } from "../../src/console/merged-window.ts";
import { type Place, parsePlace, partitionOfSearch } from "../../src/console/search.ts";
import { LogService } from "../../src/gen/proglog/v1/log_service_pb.ts";
import { ReadDirection } from "../../src/gen/proglog/v1/record_pb.ts";
import { TopicService } from "../../src/gen/proglog/v1/topic_service_pb.ts";

// Goal: the list of a partitioned topic has every record once and in order, or names the partitions that it lacks.
// Method: partitions in memory, whose records have the times 1, 2, 3 and so on, and which can fail.

const signal = new AbortController().signal;
const range = (from: number, to: number) => Array.from({ length: to - from }, (_, at) => from + at);
const timesOf = ({ records }: MergedWindow) => records.map((one) => Number(one.appendTimeUnixUs));

function topicOf(partitionCount: number, recordCount: number, valueBytes = 0) {
  const layout = { name: "t", id: 7n, partitionCount, isByKey: true };
  const logs = Array.from({ length: partitionCount }, (): bigint[] => []);
  const world = { down: new Set<number>(), reads: 0, active: 0, activeMax: 0, nowUs: 0 };
  const value = new Uint8Array(valueBytes);
  const append = (count: number) => {
    for (const _ of range(0, count)) {
      world.nowUs += 1;
      // Partition 0 has a third of the records.
      const partition = world.nowUs % 3 === 0 ? 0 : (world.nowUs * 7) % partitionCount;
      logs[partition]?.push(BigInt(world.nowUs));
    }
  };
  const logOf = (name: string) => {
    const { partition = -1 } = parsePartitionName(name) ?? {};
    if (world.down.has(partition)) throw new ConnectError("no leader", Code.Unavailable);
    return logs[partition] ?? assert.fail(name);
  };
  const transport = createRouterTransport(({ rpc }) => {
    rpc(TopicService.method.getTopic, () => ({
      topic: { id: layout.id },
      partitions: logs.map((times, partition) => {
        if (world.down.has(partition)) return { partition, error: "no leader" };
        const status = { nextOffset: BigInt(times.length), lastAppendTimeUnixUs: times.at(-1) };
        return { partition, status };
      }),
    }));
    rpc(TopicService.method.findOffset, ({ topic, start }) => {
      const times = logOf(topic);
      const offset = times.filter((time) => time < (start.value ?? 0n)).length;
      return { offset: BigInt(offset), nextOffset: BigInt(times.length) };
    });
    rpc(LogService.method.consume, async ({ topic, start, direction, maxRecords, maxBytes }) => {
      const times = logOf(topic);
      world.reads += 1;
      world.active += 1;
      world.activeMax = Math.max(world.activeMax, world.active);
      await new Promise(setImmediate);
      world.active -= 1;
      const most = Math.min(maxRecords, Math.ceil(maxBytes / (valueBytes + 1)));
      const from = Number(start.value);
      const isBack = direction === ReadDirection.NEWEST_FIRST;
      const to = isBack ? Math.max(0, from - most) : Math.min(times.length, from + most);
      const records = (isBack ? range(to, from).reverse() : range(from, to)).map((at) => ({
        offset: BigInt(at),
        appendTimeUnixUs: times[at] ?? 0n,
        record: { value },
      }));
      return { records, resumeOffset: BigInt(to), highWatermark: BigInt(times.length) };
    });
  });
  const open = async (place: Place) => {
    const [log, topics] = [
      createClient(LogService, transport),
      createClient(TopicService, transport),
    ];
    const window = new MergedWindow(log, topics, layout, { key: new Uint8Array(), text: "" });
    await window.open(place, signal);
    return window;
  };
  append(recordCount);
  return { layout, logs, world, append, open };
}

function assertNoGap(window: MergedWindow): void {
  const times = timesOf(window);
  assert.deepEqual(times, range(times[0] ?? 0, (times[0] ?? 0) + times.length));
}

test("the list grows from any place to both ends, without a gap at any step", async () => {
  const { open } = topicOf(20, 2_000);
  for (const place of ["start", "end", { timeUs: 900n }] as const) {
    const window = await open(place);
    while (window.hasOlder || !window.isAtEnd) {
      await window.older(signal);
      await window.newer(signal);
      assertNoGap(window);
    }
    assert.deepEqual(timesOf(window), range(1, 2_001));
  }
});

test("of 1,024 partitions, only those with recent or new records are read, three at a time", async () => {
  const { world, append, open } = topicOf(1_024, 3_000);
  const window = await open("end");
  while (window.records.length < 100) await window.older(signal);
  assert.ok(world.reads < 150, `${world.reads} reads`);
  world.reads = 0;
  append(2);
  await window.newer(signal, true);
  assertNoGap(window);
  assert.deepEqual([timesOf(window).at(-1), world.reads, world.activeMax], [3_002, 2, 3]);
});

test("a partition that fails is named until its records are in their places", async () => {
  for (const failsAtOpen of [true, false]) {
    const { world, append, open } = topicOf(4, 3_000);
    if (failsAtOpen) world.down.add(0);
    const window = await open("end");
    world.down.add(0);
    while (window.hasOlder) await window.older(signal);
    append(10);
    await window.newer(signal, true);
    assert.deepEqual(window.missing, [{ partition: 0, error: "no leader" }]);
    assert.equal(timesOf(window).at(-1), 3_010);
    world.down.clear();
    while (window.missing.length > 0) await window.retry(signal);
    assert.deepEqual(timesOf(window), range(1, 3_011));
  }
});

test("a partition keeps its order when its clock goes back", async () => {
  const { logs, open } = topicOf(2, 0);
  logs[0]?.push(50n, 10n);
  logs[1]?.push(20n, 60n);
  const window = await open("start");
  while (!window.isAtEnd) await window.newer(signal);
  assert.deepEqual(timesOf(window), [20, 50, 10, 60]);
});

test("records that were dropped to save memory are read again", async () => {
  const { open } = topicOf(5, 45, 1_000_000);
  const window = await open("end");
  while (window.hasOlder) await window.older(signal);
  assert.deepEqual(timesOf(window), range(1, 35));
  while (!window.isAtEnd) await window.newer(signal);
  assert.deepEqual(timesOf(window), range(12, 46));
});

test("a list resumes at the cursor of a record, which no other topic accepts", async () => {
  const { layout, open } = topicOf(20, 2_000);
  const first = await open("end");
  while (first.records.length < 10) await first.older(signal);
  const place = parsePlace(first.cursorAfter(first.records.at(-10) ?? assert.fail()));
  const second = await open(place);
  while (!second.isAtEnd) await second.newer(signal);
  assert.deepEqual(timesOf(second), range(1_992, 2_001));
  const search = { key: "", text: "", partition: "", place };
  assert.equal(partitionOfSearch(search, layout), undefined);
  assert.throws(() => partitionOfSearch(search, { ...layout, id: 8n }), /another topic/);
});

test("a key selects its partition only if the topic is partitioned by key", () => {
  const layout = { name: "t", id: 7n, partitionCount: 4, isByKey: true };
  const search = { key: "a", text: "", partition: "", place: "end" } as const;
  assert.equal(partitionOfSearch(search, layout), 0);
  assert.equal(partitionOfSearch(search, { ...layout, isByKey: false }), undefined);
  assert.throws(
    () => partitionOfSearch({ ...search, partition: "4" }, layout),
    /partitions 0 to 3/,
  );
});
