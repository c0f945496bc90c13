// @tiers fast ci

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { statusesIn } from "../../src/client-core/removals.ts";
import { RecordWindow } from "../../src/console/record-window.ts";
import { type Place, parsePlace, partitionOfSearch } from "../../src/console/search.ts";
import { layoutOf } from "../../src/console/topic-state.ts";
import { Partitioning } from "../../src/gen/proglog/v1/topic_service_pb.ts";
import { clientsOf, startApi } from "../support/in-process/api.ts";
import { startNodeApi } from "../support/in-process/node-api.ts";
import { fromTier } from "../support/tier.ts";

const utf8 = (text: string) => new TextEncoder().encode(text);
const signal = new AbortController().signal;

/** A topic with these numbers as values, the odd ones with the key `odd`. */
async function topicOf(t: TestContext, count: number) {
  const { port } = await startApi(t);
  const { log, topics } = clientsOf(port);
  await topics.createTopic({ topic: "t" });
  const append = async (from: number, to: number) => {
    for (let at = from; at < to; at += 1_000) {
      const records = Array.from({ length: Math.min(1_000, to - at) }, (_, more) => ({
        value: utf8(`${at + more}`),
        key: (at + more) % 2 === 1 ? utf8("odd") : undefined,
      })).map(({ key, value }) => (key === undefined ? { value } : { key, value }));
      await log.produce({ topic: "t", records });
    }
  };
  await append(0, count);
  const open = async (place: Place, key = "", text = "") => {
    const window = new RecordWindow(log, topics, "t", { key: utf8(key), text });
    await window.open(place, signal);
    return window;
  };
  return { append, open, topics };
}

const offsets = ({ records }: RecordWindow) => records.map(({ offset }) => Number(offset));
const range = (from: number, to: number, step = 1) =>
  Array.from({ length: Math.ceil((to - from) / step) }, (_, at) => from + at * step);

test("a window grows back to the first record and on to the last one, without a gap", async (t) => {
  const { append, open } = await topicOf(t, 1_200);
  const window = await open({ offset: 600n });
  await window.older(signal);
  await window.newer(signal);
  assert.deepEqual(offsets(window), range(100, 1_100));
  await window.older(signal);
  assert.equal(window.hasOlder, false);
  await window.newer(signal);
  assert.ok(window.isAtEnd);
  await append(1_200, 1_205);
  await window.newer(signal);
  assert.deepEqual(offsets(window), range(0, 1_205));
});

test("a window begins at the start, at the end, at a time, and beyond either end", async (t) => {
  const { open, topics } = await topicOf(t, 10);
  await topics.trimTopic({ topic: "t", beforeOffset: 4n });
  const cases: readonly (readonly [Place, older: number, newer: number])[] = [
    ["start", 0, 6],
    ["end", 6, 0],
    [{ timeUs: 0n }, 0, 6],
    [{ offset: 2n }, 0, 6],
    [{ offset: 5n }, 1, 5],
    [{ offset: 99n }, 6, 0],
  ];
  for (const [place, older, newer] of cases) {
    const window = await open(place);
    await window.older(signal);
    assert.equal(
      window.records.length,
      older,
      JSON.stringify(place, (_, value) => `${value}`),
    );
    assert.equal(window.hasOlder, false);
    await window.newer(signal);
    assert.deepEqual(offsets(window), range(4, 10).slice(0, older + newer));
  }
});

test("a key and a text leave out what does not fit, and say how far they have looked", async (t) => {
  const { open } = await topicOf(t, 1_200);
  const odd = await open("end", "odd");
  await odd.older(signal);
  assert.deepEqual(offsets(odd), range(201, 1_200, 2));
  const sevens = await open("end", "odd", "77");
  await sevens.older(signal);
  assert.deepEqual(
    offsets(sevens),
    [77, 177, 277, 377, 477, 577, 677, 771, 773, 775, 777, 779, 877, 977, 1077, 1177],
  );
  assert.deepEqual([sevens.searchedFrom, sevens.hasOlder], [0n, false]);
  const header = await open("end", "", "ODD");
  await header.older(signal);
  assert.equal(header.records.length, 600);
});

test("a follower that is far behind goes on near the end, and counts what it left out", async (t) => {
  const { append, open } = await topicOf(t, 10);
  const window = await open("end");
  await append(10, 5_010);
  await window.newer(signal, true);
  await window.newer(signal, true);
  assert.deepEqual(offsets(window), [...range(10, 110), ...range(4_960, 5_010)]);
  assert.equal(window.skipped, 4_850n);
  const marked = window.records.filter(({ isAfterGap }) => isAfterGap);
  assert.deepEqual(
    marked.map(({ offset }) => offset),
    [4_960n],
  );
});

test("the follower of a key omits none of its records", async (t) => {
  const { append, open } = await topicOf(t, 10);
  const window = await open("end", "odd");
  await append(10, 2_010);
  do await window.newer(signal, true);
  while (!window.isAtEnd);
  assert.deepEqual([offsets(window), window.skipped], [range(11, 2_010, 2), 0n]);
});

/** A topic with four partitions, whose records have the values 0, 1, 2 and so on in the order of their append times. */
async function partitionedOf(t: TestContext, count: number, valueBytes = 0) {
  const { log, topics } = clientsOf((await startNodeApi(t)).port);
  const settings = { partitions: 4, partitioning: Partitioning.CLIENT };
  const { topic } = await topics.createTopic({ topic: "t", settings });
  const size = valueBytes === 0 ? 100 : 1;
  for (const from of range(0, count, size)) {
    const records = range(from, from + size).map((at) => ({
      value: utf8(`${at}`.padEnd(valueBytes)),
    }));
    await log.produce({ topic: `t~${(from / size) % 4}`, records });
  }
  const open = async (place: Place) => {
    const window = new RecordWindow(log, topics, "t", { key: utf8(""), text: "" });
    await window.open(place, signal);
    return window;
  };
  return { open, topics, layout: layoutOf(topic ?? assert.fail()) };
}

const values = ({ records }: RecordWindow) =>
  records.map(({ record }) => Number(new TextDecoder().decode(record?.value.subarray(0, 9))));

test("a list of all partitions resumes at the cursor of a record, which no other topic accepts", async (t) => {
  const { layout, open } = await partitionedOf(t, 1_200);
  const first = await open("end");
  while (first.hasOlder) await first.older(signal);
  assert.deepEqual(values(first), range(0, 1_200));
  const place = parsePlace(first.cursorAfter(first.records[849] ?? assert.fail()));
  const second = await open(place);
  while (!second.isAtEnd) await second.newer(signal);
  assert.deepEqual(values(second), range(850, 1_200));
  while (second.hasOlder) await second.older(signal);
  assert.deepEqual(values(second), range(0, 1_200));
  const search = { key: "", text: "", partition: "", place };
  assert.equal(partitionOfSearch(search, layout), undefined);
  assert.throws(() => partitionOfSearch(search, { ...layout, id: 99_999n }), /another topic/);
});

test("a list of all partitions continues after a trim beyond its end", async (t) => {
  const { open, topics } = await partitionedOf(t, 1_200);
  const window = await open("start");
  await window.newer(signal);
  await topics.trimTopic({ topic: "t~1", beforeOffset: 300n });
  await window.prune(statusesIn(await topics.getTopic({ topic: "t" })), signal);
  while (!window.isAtEnd) await window.newer(signal);
  const kept = range(0, 1_200).filter((value) => Math.floor(value / 100) % 4 !== 1);
  assert.deepEqual(values(window), kept);
});

test("records that were dropped to save memory are read again", fromTier("ci"), async (t) => {
  const { open } = await partitionedOf(t, 80, 900_000);
  const window = await open("end");
  while (window.hasOlder) await window.older(signal);
  assert.deepEqual(values(window), range(0, 74));
  while (!window.isAtEnd) await window.newer(signal);
  assert.deepEqual(values(window), range(6, 80));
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
