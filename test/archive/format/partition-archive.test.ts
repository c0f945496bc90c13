import assert from "node:assert/strict";
import { test } from "node:test";
import { type ArchivedPart, hashOf } from "../../../src/archive/format/heads.ts";
import { encodeList, findEntries } from "../../../src/archive/format/part-lists.ts";
import { PartitionArchive } from "../../../src/archive/format/partition-archive.ts";
import { EMPTY_BYTES, encodeText } from "../../../src/base/bytes.ts";
import { DAY_MS } from "../../../src/base/units.ts";
import { rangesOf, type ScriptedTopic, savedTopic } from "../scripted-topic.ts";

test("a lost list fails a reader, and stands for its parts in a restore and for a writer", async () => {
  const topic = await savedTopic(2, 4);
  await topic.store.delete(await topic.moveToList());
  await assert.rejects(PartitionArchive.open(topic.store, "c", 1), { reason: "ARCHIVE_DAMAGED" });
  assert.equal(
    rangesOf((await PartitionArchive.openToRestore(topic.store, "c", 1)).head?.parts),
    "0-4",
  );
  const { earlier, parts } = await topic.head();
  assert.deepEqual([rangesOf(parts), earlier.length], ["0-4", 1]);
});

test("only a head with more than 256 parts has lists, which are written and read once", async (t) => {
  const topic = await savedTopic(2);
  const [archive, head] = [await topic.open(), await topic.head()];
  const parts = Array.from({ length: 257 }, (_, first) => ({
    first,
    end: first + 1,
    bytes: 1,
    sha256: first === 99 ? "00" : "ff",
  }));
  await archive.commit({ ...head, parts: parts.slice(1) });
  assert.equal(archive.heads.newest?.parts.length, 256);
  await archive.commit({ ...head, parts });
  assert.equal(archive.heads.newest?.parts.length, 157);
  const reads = t.mock.method(topic.store, "get");
  await archive.commit({ ...head, parts });
  assert.deepEqual((await archive.recordsOf(archive.heads.newest ?? assert.fail())).parts, parts);
  assert.equal(reads.mock.callCount(), 0);
});

test("the search for the entries of a lost list is bounded in length and in steps", () => {
  const chain = (length: number, sha256: string) =>
    Array.from({ length }, (_, first) => ({
      first,
      end: first + 1,
      bytes: 1,
      sha256: first === length - 1 ? "00" : sha256,
    }));
  const isFound = (length: number, others: ArchivedPart[] = []) => {
    const entries = chain(length, "aa");
    const list = { first: 0, end: length, bytes: 1, sha256: hashOf([encodeList(entries)]) };
    return findEntries(list, [...others, ...entries]) !== undefined;
  };
  assert.deepEqual([isFound(4_096), isFound(4_097)], [true, false]);
  assert.deepEqual([isFound(4, chain(4, "bb")), isFound(14, chain(14, "bb"))], [true, false]);
});

/** An old part and an old state object are named by no head. */
const CLEANUPS: [what: string, change: (topic: ScriptedTopic) => unknown, left: string][] = [
  ["deletes unused objects", () => {}, ""],
  ["keeps orphans", (topic) => topic.amend({ orphans: { first: 2, end: 4, foundUs: 0 } }), "part"],
  [
    "keeps everything while the newest head is damaged",
    async (topic) => (await topic.amend()).damage("heads"),
    "part state",
  ],
  [
    "keeps everything while a recent head is unreadable",
    (topic) => topic.store.failReads(topic.keys("heads").at(-2)),
    "part state",
  ],
  [
    "keeps a recent state object",
    (topic) => topic.store.put(topic.keys("states")[0] ?? "", EMPTY_BYTES),
    "state",
  ],
];

async function withUnusedObjects() {
  const topic = await savedTopic(2);
  await topic.putPart(2, 4);
  await topic.store.put(`c/topics/1/states/${hashOf([])}`, EMPTY_BYTES);
  topic.store.nowMs = 2 * DAY_MS;
  return await topic.amend();
}

for (const [what, change, left] of CLEANUPS)
  test(`a cleanup ${what}`, async () => {
    const topic = await withUnusedObjects();
    await change(topic);
    await (await topic.open()).tidy(2 * DAY_MS, DAY_MS);
    assert.deepEqual(
      [topic.keys("parts").length, topic.keys("states").length],
      [1 + Number(left.includes("part")), Number(left.includes("state"))],
    );
  });

test("a cleanup reports that a state object is locked", async () => {
  const topic = (await withUnusedObjects()).lose("parts", -1);
  topic.store.isLocked = true;
  await assert.rejects((await topic.open()).tidy(2 * DAY_MS, DAY_MS), {
    reason: "ARCHIVE_REFUSED",
  });
});

test("an old unlisted part that is uploaded again gets one copy, which outlasts a cleanup", async () => {
  const topic = await withUnusedObjects();
  for (const first of [0, 2, 2]) await topic.putPart(first, first + 2);
  await (await topic.open()).tidy(2 * DAY_MS, DAY_MS);
  assert.equal(topic.keys("parts").length, 3);
});

test("a cleanup reads no more heads for state objects than it must", async (t) => {
  const topic = await savedTopic(2, 4);
  const { heads, states } = await topic.open();
  const reads = t.mock.method(heads, "find");
  await states.tidy(heads, 1);
  await topic.moveStateToObject();
  await states.tidy(heads, 1);
  assert.equal(reads.mock.callCount(), 1);
});

test("a truncated part counts as missing, and an object of another kind as damaged", async () => {
  const topic = await savedTopic(2);
  const [archive, { parts }, body] = [await topic.open(), await topic.head(), encodeText("other")];
  await topic.store.put(topic.keys("parts")[0] ?? "", body);
  assert.deepEqual(await archive.findMissing(parts), parts);
  const other = { first: 2, end: 4, bytes: body.length, sha256: hashOf([body]) };
  await topic.store.put(archive.keyOf(other), body);
  await assert.rejects(archive.readPart(other), {
    reason: "ARCHIVE_DAMAGED",
    message: /not part of an archived topic/,
  });
});
