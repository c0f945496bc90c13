import assert from "node:assert/strict";
import { test } from "node:test";
import { archivedTopics } from "../../../src/archive/format/archived-topics.ts";
import { findList } from "../../../src/archive/format/cluster-archive.ts";
import { PartitionArchive } from "../../../src/archive/format/partition-archive.ts";
import { wholeTopics } from "../../../src/archive/format/partitioned-topics.ts";
import { TopicChoice } from "../../../src/archive/restoring/topic-choice.ts";
import { ownIdOf } from "../../../src/base/generations.ts";
import type { CapturedPartition } from "../../../src/storage/record-block.ts";
import { MemoryStore } from "../memory-store.ts";
import { ScriptedTopic, saveList } from "../scripted-topic.ts";

/** The time of the restore. */
const UNTIL_US = 50;

type Given = Partial<CapturedPartition> & { readonly topicId: number };
const old = (topicId: number, name = "t") => ({ topicId, name, createTimeUs: 1, timeUs: 10 });
const late = (topicId: number, name = "t") => ({ topicId, name, createTimeUs: 60 });
const undated = (topicId: number, name = "t") => ({ topicId, name });

/** Empty topics, saved at 100 unless they say otherwise. @param lists the IDs by name, by the time of each list */
async function choiceOf(topics: Given[], lists: Record<number, Record<string, number>> = {}) {
  const store = new MemoryStore();
  for (const given of topics)
    await new ScriptedTopic()
      .with({ store, topicId: given.topicId, captured: { timeUs: 100, ...given } })
      .save(0);
  for (const [timeUs, ids] of Object.entries(lists)) await saveList(store, Number(timeUs), ids);
  const { cluster } = await findList(store, "c", UNTIL_US);
  return new TopicChoice(store, wholeTopics(await archivedTopics(store, "c")), cluster, UNTIL_US);
}

const NAMED: [what: string, archive: Parameters<typeof choiceOf>, topicId: number | undefined][] = [
  ["the last topic that had been created", [[old(1), old(2), late(3)]], 2],
  ["the first topic if all are later", [[{ ...late(1), timeUs: 60 }, late(2)]], 1],
  ["a topic that has replaced the listed one", [[old(2)], { 5: { t: 1 } }], 2],
  ["nothing if the listed topic is missing", [[old(1)], { 5: { t: 2 } }], undefined],
  ["the listed topic whatever its creation time", [[late(1)], { 5: { t: 1 } }], 1],
  ["an undated topic that precedes an old one", [[undated(1), old(2, "u")]], 1],
  ["no undated topic that follows a later one", [[old(1), late(2, "u"), undated(3)]], 1],
  [
    "no topic beyond the count of a later backup",
    [[{ ...undated(1, "default"), topicsMade: 2 }, old(2), undated(3)]],
    2,
  ],
];

for (const [what, archive, topicId] of NAMED)
  test(`a name at a time means ${what}`, async () => {
    assert.equal((await (await choiceOf(...archive)).topicNamed("t", true))?.topicId, topicId);
  });

test("an undated topic is in doubt, unless it is the default topic or the only one that can be meant", async () => {
  const choice = await choiceOf([undated(1, "default"), undated(2)]);
  assert.equal((await choice.topicNamed("default", true))?.topicId, 1);
  assert.equal((await choice.topicNamed("t", false))?.topicId, 2);
  await assert.rejects(
    choice.topicNamed("t", true),
    /had been created by then\. It can be restored exactly/,
  );
  assert.match(
    `${(await choice.topicNamed("t", true, true))?.doubt}`,
    /ID 2 had been created by then$/,
  );
});

test("a restore of everything omits only topics that are proven to be deleted or later", async () => {
  const topics = [
    old(1, "passed"),
    old(2, "listed"),
    old(3, "dropped"),
    old(4, "new"),
    late(5, "later"),
  ];
  const choice = await choiceOf(topics, { 20: { dropped: 3 }, 30: { listed: 2 }, 70: { new: 4 } });
  const omitted = await choice.omitted(await choice.names());
  assert.deepEqual(
    omitted.map(({ name, why }) => `${name}: ${why}`),
    ["passed: deleted", "dropped: deleted", "later: created later"],
  );
});

for (const [what, grownUs, savedUs, partitionCount] of [
  ["that were added later are omitted", 60, 100, undefined],
  ["that were added by then are restored", 50, 100, 2],
  ["that were saved by then are restored, whatever the time of the growth", 60, 40, 2],
] as const)
  test(`partitions ${what}`, async () => {
    const generations = [
      { id: 1, partitionCount: 1, createTimeUs: 1 },
      { id: 5, partitionCount: 2, createTimeUs: grownUs },
    ];
    const grown = { generations, partitionCount: 2 };
    const added = { ...late(ownIdOf(1, generations, 1), "t~1"), ...grown, timeUs: savedUs };
    const choice = await choiceOf([{ ...old(1, "t~0"), ...grown }, added]);
    const topic = (await choice.topicNamed("t", false)) ?? assert.fail();
    assert.deepEqual(
      [topic.partitionCount, topic.partitions?.length],
      [partitionCount, partitionCount],
    );
  });

test("a topic is not later if any of its partitions was saved by then", async () => {
  const partition = (at: number, timeUs: number) => ({
    ...late(2 + at, `t~${at}`),
    partitionCount: 2,
    timeUs,
  });
  const namesOf = async (...topics: Given[]) => (await choiceOf(topics)).names();
  assert.deepEqual(await namesOf(partition(0, 100), partition(1, 40)), ["t"]);
  assert.deepEqual(await namesOf(partition(0, 100), partition(1, 70)), []);
});

test("a topic that is not partitioned has no partitions", async () => {
  assert.equal((await choiceOf([old(1)])).topicsNamed("t")[0]?.newestPartition, undefined);
});

test("the archive of a topic is read once, and not at all if only that topic can be meant", async (t) => {
  const choice = await choiceOf([old(1)]);
  const openings = t.mock.method(PartitionArchive, "openToRestore");
  for (const [isOneOfAll, count] of [
    [false, 0],
    [true, 1],
    [true, 1],
  ] as const) {
    await choice.topicNamed("t", isOneOfAll);
    assert.equal(openings.mock.callCount(), count);
  }
});
