import assert from "node:assert/strict";
import { test } from "node:test";
import { PartitionArchive } from "../../../src/archive/format/partition-archive.ts";
import { findUnlisted } from "../../../src/archive/writing/unlisted-parts.ts";
import { MIB } from "../../../src/base/units.ts";
import {
  NO_TRANSACTION_OPEN,
  rangesOf,
  type ScriptedTopic,
  savedTopic,
} from "../scripted-topic.ts";

/** The listed parts end at offset 2. Unless `topic` differs, it has the offsets 6 to 9. */
interface Case {
  readonly parts: Parameters<ScriptedTopic["putPart"]>[];
  readonly topic?: Partial<ScriptedTopic>;
  readonly relisted?: string;
  readonly orphaned?: string;
}

const CASES: Record<string, Case> = {
  "trimmed records are listed again": {
    parts: [
      [2, 4],
      [4, 6],
      [6, 8],
    ],
    relisted: "2-4 4-6",
  },
  "a merged part replaces its pieces": {
    parts: [
      [2, 3],
      [2, 4],
      [3, 4],
    ],
    relisted: "2-4",
  },
  "a part beyond the topic's end is an orphan": { parts: [[2, 12]], orphaned: "2-12" },
  "no gap is left where the topic has records": {
    parts: [[4, 6]],
    topic: { startOffset: 0, compactedTo: 6 },
    orphaned: "4-6",
  },
  "parts that contradict each other are orphans": {
    parts: [
      [2, 4],
      [2, 6, { timesUs: { 3: 31 } }],
    ],
    orphaned: "2-6 2-4",
  },
  "a compacted part is an orphan, and contradicts none": {
    parts: [
      [2, 4],
      [2, 6, { removed: [3] }],
    ],
    relisted: "2-4",
    orphaned: "2-6",
  },
  "a part with aborted records is listed again": {
    parts: [
      [2, 4, { removed: [2] }],
      [4, 6],
    ],
    topic: { captured: { transactions: NO_TRANSACTION_OPEN } },
    relisted: "2-4 4-6",
  },
};

async function find(topic: ScriptedTopic) {
  const { orphaned, relisted } = await findUnlisted(
    await topic.open(),
    await topic.head(),
    await topic.capture(),
    [],
    { bytesMax: MIB },
  );
  return [rangesOf(relisted), rangesOf(orphaned)];
}

for (const [behaviour, { orphaned = "", parts, relisted = "", topic: fields }] of Object.entries(
  CASES,
))
  test(`after the loss of a head, ${behaviour}`, async () => {
    const topic = await (await savedTopic(2)).amend();
    topic.with({ startOffset: 6, nextOffset: 10, ...fields }).damage("heads");
    for (const part of parts) await topic.putPart(...part);
    assert.deepEqual(await find(topic), [relisted, orphaned]);
  });

test("of the parts of an interrupted upload, an unreadable one is kept, and a corrupt one is not", async () => {
  const topic = (await savedTopic(2, 4, 6)).lose("heads", -2).with({ startOffset: 6 });
  topic.store.failReads(topic.keys("parts")[1]);
  topic.damage("parts");
  assert.deepEqual(await find(topic), ["", "2-4"]);
});

test("parts are not listed while the topic has all records after the head", async (t) => {
  const topic = await savedTopic(2);
  t.mock.method(PartitionArchive.prototype, "listParts", () =>
    assert.fail("The parts were listed"),
  );
  assert.deepEqual(await find(topic), ["", ""]);
});
