import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { RecordWindow } from "../../src/console/record-window.ts";
import type { PartitionPlace as Place } from "../../src/console/search.ts";
import { clientsOf, startApi } from "../support/in-process/api.ts";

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
