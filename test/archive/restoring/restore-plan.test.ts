import assert from "node:assert/strict";
import { test } from "node:test";
import { toStored } from "../../../src/archive/format/part-lists.ts";
import { PartitionArchive } from "../../../src/archive/format/partition-archive.ts";
import type { Creation } from "../../../src/archive/restoring/restore-plan.ts";
import { findFault } from "../../../src/archive/upload.ts";
import { NO_TRANSACTION_OPEN, rangesOf, ScriptedTopic, savedTopic } from "../scripted-topic.ts";

/** The offsets of the plan, followed by its flaw and its notes. */
async function planOf(topic: ScriptedTopic, untilUs?: number, passesDamage = false) {
  const { endOffset, flaw, notes, startOffset } = await (await topic.planner()).plan(
    untilUs,
    passesDamage,
  );
  return [`${startOffset}-${endOffset}`, flaw ?? "exact", ...notes].join("; ");
}

const topicWith = (fields: Partial<ScriptedTopic>) => new ScriptedTopic().with(fields);
/** The offsets 2 and 3 were trimmed before their upload. The backups are at 15, 55 and 75. */
const withGap = async () => (await savedTopic(2)).with({ startOffset: 4 }).save(6, 8);
const DAMAGED = { reason: "ARCHIVE_DAMAGED" };

test("a plan ends after the last record of its time", async () => {
  const topic = await savedTopic(2, 6, 8);
  for (let end = 1; end <= 8; end += 1)
    for (const untilUs of [10 * end - 10, 10 * end - 1])
      assert.equal(await planOf(topic, untilUs), `0-${end}; exact`);
});

test("the search for a time reads few of many parts", async (t) => {
  const topic = await savedTopic(32);
  const parts = [];
  for (let first = 0; first < 32; first += 1)
    parts.push(toStored(await topic.putPart(first, first + 1)));
  await topic.amend({ parts });
  const reads = t.mock.method(PartitionArchive.prototype, "readPart");
  assert.equal(await planOf(topic, 160), "0-17; exact");
  assert.equal(reads.mock.callCount(), 8);
});

test("a time in or after a gap is inexact, and the refusal offers the nearest backups", async () => {
  const topic = await withGap();
  assert.match(
    await planOf(topic, 25),
    /^0-2; the records at offsets 2 to 3 may have been appended/,
  );
  assert.match(await planOf(topic, 45), /^4-5; the archive lacks the records before offset 4/);
  const offer = async () => (await (await topic.planner()).refusal("a flaw", 25)).message;
  assert.match(await offer(), /exactly as it was at \S+015Z or \S+055Z$/);
  topic.lose("parts");
  assert.match(await offer(), /No backup in the archive can be restored exactly$/);
});

test("a lost state is a flaw, in addition to any other", async () => {
  const topic = (await (await savedTopic(2)).moveStateToObject()).lose("states");
  assert.match(await planOf(topic), /^0-2; its consumer groups/);
  assert.match(
    await planOf(await topic.amend({ parts: [] })),
    /^2-2; the archive lacks .*, and its consumer groups/,
  );
});

test("a damaged part matters only to the times that need it", async () => {
  const topic = await savedTopic(2, 4, 6);
  topic.damage("parts");
  assert.equal(await planOf(topic, 25), "0-3; exact");
  await assert.rejects(planOf(topic, 45), DAMAGED);
  assert.match(await planOf(topic, 45, true), /^0-4; the records at offsets 4 to 5/);
});

test("with a damaged newest head, only the time of the last intact one is exact", async () => {
  const topic = await savedTopic(2, 4);
  topic.damage("heads");
  await assert.rejects(planOf(topic), /The last intact backup of topic "t" is from/);
  assert.equal(await planOf(topic, 15), "0-2; exact");
});

test("a damaged head near the time is noted", async () => {
  const topic = await savedTopic(2, 4, 6);
  topic.damage("heads", -2);
  assert.match(
    await planOf(topic, 40),
    /^0-5; exact; has its first offset, .* a backup near that time is damaged/,
  );
});

test("a compacted record makes the times inexact at which it may have been the latest", async () => {
  const topic = await topicWith({ removed: [3], compactedTo: 6 }).save(8);
  await topic.amend({ compacted: [[0, 6]] });
  assert.equal(await planOf(topic, 10), "0-2; exact");
  assert.match(await planOf(topic, 40), /^0-5; .* compaction removed .* at offset 3$/);
  assert.equal(await planOf(topic, 50), "0-6; exact");
});

test("a gap at the end is exact only if its records were aborted", async () => {
  assert.match(
    await planOf(await topicWith({ removed: [2] }).save(4), 20),
    /^0-2; the records at offsets 2 to 2/,
  );
  assert.equal(
    await planOf(
      await topicWith({ removed: [2], captured: { transactions: NO_TRANSACTION_OPEN } }).save(4),
      20,
    ),
    "0-2; exact",
  );
});

test("records behind an open transaction are a note for the last backup, and a flaw for their time", async () => {
  const transactions = { ...NO_TRANSACTION_OPEN, heldCount: 1, heldSinceUs: 30 };
  const topic = await topicWith({ captured: { transactions } }).save(2);
  assert.match(await planOf(topic), /^0-2; exact; lacks 1 acknowledged record,/);
  assert.equal(await planOf(topic, 29), "0-2; exact");
  assert.match(await planOf(topic, 30), /^0-2; the archive lacks 1 acknowledged record,/);
});

test("records of a clock that was ahead are restored with those that follow them", async () => {
  const topic = await topicWith({ timesUs: { 2: 45 }, timeResets: [3] }).save(8);
  assert.equal(await planOf(topic, 25), "0-2; exact");
  assert.match(
    await planOf(topic, 30),
    /^0-4; exact; has records before offset 3 whose append times are after/,
  );
  assert.equal(await planOf(topic, 50), "0-6; exact");
});

test("a time is inexact if the record at a later reset is missing", async () => {
  const topic = await topicWith({ timesUs: { 2: 45 }, timeResets: [3], removed: [3] }).save(8);
  assert.match(
    await planOf(topic, 25),
    /^0-2; the records from offset 3 on, where append times were set back/,
  );
});

test("a reset that a trim has removed from the state is found by the times", async () => {
  const topic = await topicWith({ timesUs: { 2: 45 } }).save(3);
  await topic.with({ startOffset: 3 }).save(8);
  assert.match(await planOf(topic, 30), /^0-4; exact; has records before offset 3/);
});

test("the time between two lives of a topic is inexact", async () => {
  const topic = await savedTopic(2, 4);
  await findFault(await topic.open(), topic.with({ value: "other" }));
  await topic.save(6, 8);
  assert.equal(await planOf(topic, 20), "0-3; exact");
  assert.match(await planOf(topic, 40), /lost its newest records shortly before or after/);
  assert.equal(await planOf(topic.lose("heads", -2, -1), 60), "0-7; exact");
});

test("a partition falls back to its own snapshot only at the time of a whole backup", async () => {
  const [planner, last] = [
    await (await withGap()).planner(),
    await (await savedTopic(3, 7)).planner(),
  ];
  const plans = [];
  for (const untilUs of [25, 26, 65]) plans.push(await planner.planPartition(untilUs, last));
  assert.deepEqual(
    plans.map(({ endOffset, isEarlier }) => [endOffset, isEarlier]),
    [
      [2, true],
      [2, undefined],
      [7, undefined],
    ],
  );
});

const CREATIONS: [evidence: string, topic: Partial<ScriptedTopic>, creation: Creation][] = [
  ["its creation time", { captured: { createTimeUs: 20 } }, "earlier"],
  ["a backup", { captured: { createTimeUs: 30, timeUs: 20 } }, "earlier"],
  ["a record", { startOffset: 2, captured: { createTimeUs: 30 } }, "earlier"],
  ["its creation time", { captured: { createTimeUs: 21 } }, "later"],
  ["a creation time long after its backup", { captured: { createTimeUs: 1e9 } }, "unknown"],
];

for (const [evidence, fields, creation] of CREATIONS)
  test(`a topic's creation is ${creation} by ${evidence}`, async () => {
    const topic = await topicWith({ startOffset: 4, ...fields }).save(6);
    assert.equal(await (await topic.planner()).creationAt(20), creation);
  });

test("all records of a backup are restored if its last one is of that time, even if that was removed", async () => {
  assert.equal(await planOf(await topicWith({ removed: [3] }).save(4), 32), "0-4; exact");
});

test("records that were never compacted come from the present parts, and not from replaced ones", async () => {
  const topic = await savedTopic(2, 4);
  const earlier = [
    {
      parts: [toStored(await topic.putPart(0, 4))],
      marksBefore: 0,
      compacted: [],
      nextOffset: 4,
      timeUs: 35,
    },
  ];
  const { slices } = await (await (await topic.amend({ earlier })).planner()).plan(20);
  assert.equal(rangesOf(slices), "0-2 2-4");
});

test("the plan of the last backup reads no object", async () => {
  const topic = await savedTopic(2, 4);
  const planner = await topic.planner();
  topic.store.get = (key) => assert.fail(`${key} was read`);
  for (const untilUs of [undefined, 99]) assert.equal((await planner.plan(untilUs)).endOffset, 4);
});

test("a time after the last backup has its records, also if a clock was ahead", async () => {
  assert.match(
    await planOf(await topicWith({ timesUs: { 1: 999 }, timeResets: [2] }).save(4), 99),
    /^0-4; exact; has records before offset 2/,
  );
});
