import assert from "node:assert/strict";
import { test } from "node:test";
import { PART_BYTES } from "../../src/archive/format/heads.ts";
import { backUpTopic, beginRenewal } from "../../src/archive/upload.ts";
import { noRecords } from "../../src/archive/writing/repair.ts";
import { ProglogError } from "../../src/base/errors.ts";
import { DAY_MS, GIB } from "../../src/base/units.ts";
import {
  blockOf,
  NO_TRANSACTION_OPEN,
  rangesOf,
  ScriptedTopic,
  savedTopic,
} from "./scripted-topic.ts";

/** @returns whether the upload is done, and how many heads were written meanwhile */
async function upload(topic: ScriptedTopic) {
  const before = topic.keys("heads").length;
  return [await (await topic.beginUpload()).run(), topic.keys("heads").length - before];
}

const NEWS: [what: string, changes: Partial<ScriptedTopic>, heads: number][] = [
  ["the same state", {}, 0],
  ["a replica that is behind", { nextOffset: 2 }, 0],
  ["a later time", { captured: { timeUs: 99 } }, 1],
  ["another state", { compactedTo: 1 }, 1],
  ["other transactions", { captured: { transactions: NO_TRANSACTION_OPEN } }, 1],
  ["more records", { nextOffset: 6 }, 1],
];

for (const [what, changes, heads] of NEWS)
  test(`an upload of ${what} writes ${heads === 0 ? "no" : "one"} head`, async () => {
    assert.deepEqual(await upload((await savedTopic(4)).with(changes)), [true, heads]);
  });

for (const ends of [[], [2]])
  test(`${ends.length === 0 ? "the first" : "a later"} upload gives way to a faster writer`, async () => {
    const topic = await savedTopic(...ends);
    const slow = await topic.with({ nextOffset: 4 }).beginUpload();
    await topic.save(6);
    assert.equal(await slow.run(), false);
    assert.equal((await topic.head()).state?.nextOffset, 6);
  });

test("an upload of several parts ends at its limit, or when another writer interferes", async () => {
  const topic = await savedTopic(2);
  // The block fills a part, so the removed records after it belong to the next one.
  const blockFields = {
    block: blockOf(2, 3, { value: "x".repeat(PART_BYTES) }),
    endOffset: 3,
    removedEnd: 4,
  };
  const beforeRead = (first: number) => assert.equal(first, 2);
  topic.with({ nextOffset: 6, blockFields, beforeRead });
  const [fast, slow] = [await topic.beginUpload(), await topic.beginUpload()];
  assert.deepEqual([await fast.run(1), await slow.run()], [false, false]);
  assert.equal(rangesOf((await topic.head()).parts), "0-2 2-3");
});

test("a state is not saved if later records have superseded some of its own", async () => {
  const topic = await savedTopic(2);
  topic.with({
    nextOffset: 4,
    beforeRead: () => topic.with({ nextOffset: 6, compactedTo: 6, removed: [3] }),
  });
  assert.deepEqual(await upload(topic), [false, 1]);
  assert.partialDeepStrictEqual(await topic.head(), {
    compacted: [[3, 6]],
    state: { nextOffset: 2 },
  });
});

test("all records are read again if a tombstone was removed before its upload", async () => {
  const topic = await savedTopic(2);
  topic.with({ nextOffset: 6, compactedTo: 4, marksBefore: 4, blockFields: { cleanOffset: 3 } });
  assert.deepEqual(await upload(topic), [true, 1]);
  assert.partialDeepStrictEqual(await topic.head(), {
    parts: [{ first: 0, end: 6 }],
    marksBefore: 4,
    read: { cleanOffset: 3 },
    earlier: [{ nextOffset: 2 }],
  });
});

for (const [what, compactedTo, diskBytes, earlier, parts] of [
  ["is renewed", 2, 0, [], "0-4"],
  ["stays if its topic is not compacted", 0, 0, [], "0-2 2-4"],
  ["stays if its topic is large too", 2, GIB / 4, [], "0-2 2-4"],
  [
    "stays soon after a renewal",
    2,
    0,
    [{ parts: [], marksBefore: 0, nextOffset: 0, timeUs: 0, replacedUs: 0 }],
    "0-2 2-4",
  ],
] as const)
  test(`a large archive ${what}`, async () => {
    const topic = await (await savedTopic(2)).amend({ parts: [[0, 2, GIB, "hash"]], earlier });
    await topic.with({ compactedTo, captured: { diskBytes } }).save(4);
    assert.equal(rangesOf((await topic.head()).parts), parts);
  });

test("eight small parts are merged, but neither an outage nor damage holds up new records", async () => {
  const topic = await savedTopic(1, 2, 3, 4, 5, 6, 7);
  const pending = await topic.with({ nextOffset: 8 }).beginUpload();
  const { get } = topic.store;
  topic.store.get = () => Promise.reject(new ProglogError("ARCHIVE_UNAVAILABLE", "An outage"));
  assert.equal(await pending.run(), true);
  topic.store.get = get;
  topic.damage("parts", 0);
  assert.equal((await (await topic.save(9)).head()).parts.length, 9);
  assert.equal(rangesOf((await (await topic.save(10)).head()).parts), "0-10");
});

test("a backup gives up after ten conflicts", async () => {
  const topic = new ScriptedTopic().with({ nextOffset: 2 });
  topic.beforeRead = () => topic.amend();
  await assert.rejects(backUpTopic(topic.store, topic, DAY_MS), /every attempt conflicted/);
  assert.equal(topic.keys("heads").length, 11);
});

test("a backup saves new records although its verification cannot be written", async () => {
  const topic = (await savedTopic(2)).with({ nextOffset: 4 });
  topic.store.onWrite = (key) => {
    if (key.includes("verified")) throw new ProglogError("ARCHIVE_REFUSED", "Denied");
  };
  assert.partialDeepStrictEqual(await backUpTopic(topic.store, topic, DAY_MS), {
    nextOffset: 4,
    readBackFailure: "Denied",
  });
});

test("a renewal begins only once, and only in the life for which it was read", async () => {
  const archive = await (await savedTopic(2)).open();
  for (const [life, marksBefore] of [
    [1, 1],
    [0, 2],
    [0, 3],
  ] as const)
    await beginRenewal(archive, { ...noRecords(life), marksBefore });
  assert.equal(archive.head?.renewal?.marksBefore, 2);
});

test("a renewal of an incomplete first backup keeps no earlier generation", async () => {
  const topic = await (await savedTopic(2)).amend({
    state: undefined,
    renewal: { parts: [], marksBefore: 0 },
  });
  assert.deepEqual((await (await topic.save(4)).head()).earlier, []);
});

test("a backup renews compacted records, and reports the orphans of a lost head", async () => {
  const topic = await savedTopic(2);
  await backUpTopic(
    topic.store,
    topic.with({ compactedTo: 2, captured: { timeUs: 1_000 * DAY_MS } }),
    DAY_MS,
  );
  assert.equal((await topic.head()).read?.cleanOffset, 2);
  const { damage } = await backUpTopic(topic.store, topic.lose("heads"), DAY_MS);
  assert.deepEqual(
    damage.map(({ kind }) => kind),
    ["orphans"],
  );
});
