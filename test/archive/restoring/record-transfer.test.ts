import assert from "node:assert/strict";
import { test } from "node:test";
import { archivedTopics } from "../../../src/archive/format/archived-topics.ts";
import { wholeTopics } from "../../../src/archive/format/partitioned-topics.ts";
import {
  type RestoreOptions,
  type RestoreTarget,
  restoreTopic,
} from "../../../src/archive/restore.ts";
import { restorePartitions } from "../../../src/archive/restore-partitions.ts";
import type { RestoreSteps } from "../../../src/archive/restoring/record-transfer.ts";
import type { ExpectedRange } from "../../../src/archive/restoring/restore-check.ts";
import { blockHeader } from "../../../src/storage/record-block.ts";
import { rangesOf, ScriptedTopic, savedTopic } from "../scripted-topic.ts";

const VERDICT = {
  isDone: false,
  isEqual: true,
  startOffset: 0,
  hasExactEnd: true,
  takesWideBlocks: false,
};

/** Takes the next block, and confirms every range. */
class Target implements RestoreTarget {
  nextOffset = 0;
  isDone = false;
  verdict: Partial<typeof VERDICT> = {};
  /** The numbers of the calls whose blocks are not taken. */
  dropped: number[] = [];
  readonly calls: string[] = [];
  checkCount = 0;

  async begin() {}

  async restore(_source: string, block: Uint8Array) {
    const { endOffset, firstOffset } = blockHeader(block);
    const isDropped =
      firstOffset < endOffset &&
      this.dropped.includes(this.calls.push(`${firstOffset}-${endOffset}`));
    if (firstOffset === this.nextOffset && !isDropped) this.nextOffset = endOffset;
    return { nextOffset: this.nextOffset, isDone: this.isDone };
  }

  async check(_source: string, { count = 0 }: Partial<ExpectedRange>) {
    this.checkCount += 1;
    return { ...VERDICT, recordCount: count, ...this.verdict };
  }

  async end() {
    this.calls.push("end");
    return undefined;
  }
}

async function restore(
  topic: ScriptedTopic,
  fields: Partial<Target & RestoreSteps> = {},
  options: RestoreOptions = {},
) {
  const target = Object.assign(new Target(), fields);
  const restored = await restoreTopic(topic.store, topic, target, options);
  return { ...restored, calls: target.calls.join(" "), checkCount: target.checkCount };
}

const MISMATCHES: [target: Partial<Target>, difference: string][] = [
  [{ nextOffset: 5 }, "it ends at offset 5 instead of 4"],
  [{ verdict: { startOffset: 1 } }, "it begins at offset 1 instead of 0"],
  [{ verdict: { isEqual: false } }, "its records at offsets 0 to 3 have another checksum"],
  [{ dropped: [1] }, "it lacks the records at offsets 0 to 3, and the archive no longer has those"],
  [
    { nextOffset: 2, isDone: true },
    "it lacks the records at offsets 2 to 3, which were archived after",
  ],
];

for (const [target, difference] of MISMATCHES)
  test(`a restore fails before its last step with "${difference}"`, async () => {
    const end = () => assert.fail("The topic was made available");
    await assert.rejects(restore(await savedTopic(4), { ...target, end }), {
      reason: "RESTORE_MISMATCH",
      message: new RegExp(difference),
    });
  });

test("four blocks are in flight, and are sent again from the one that was not taken", async () => {
  assert.partialDeepStrictEqual(await restore(await savedTopic(12), { dropped: [2] }), {
    calls: "0-2 2-4 4-6 6-8 8-10 2-4 4-6 6-8 8-10 10-12 end",
    restoredRecords: 12,
    check: { count: 12 },
  });
});

test("a topic that another run has made available is compared by reading it", async () => {
  const topic = await savedTopic(4);
  assert.partialDeepStrictEqual(
    await restore(topic, { verdict: { isDone: true }, open: async () => topic }),
    { checkCount: 1, check: { count: 4 } },
  );
});

test("a damaged part is skipped and reported only if an inexact restore is allowed", async () => {
  const topic = await savedTopic(2, 4, 6);
  topic.damage("parts", 1);
  await assert.rejects(restore(topic), { reason: "ARCHIVE_DAMAGED" });
  const { lost, restoredRecords } = await restore(topic, {}, { mayBeInexact: true });
  assert.deepEqual([rangesOf(lost), restoredRecords], ["2-4", 4]);
});

test("a topic without a complete backup is refused, as damaged if its head is", async () => {
  const topic = await savedTopic(2);
  topic.damage("heads");
  await assert.rejects(restore(topic), { reason: "ARCHIVE_DAMAGED" });
  await assert.rejects(restore(topic.lose("heads", -1)), { reason: "ARCHIVE_INCOMPLETE" });
});

test("a partitioned topic without any backup is refused, even if partitions may be missing", async () => {
  const topic = await new ScriptedTopic()
    .with({ name: "t~0", topicId: 2, captured: { partitionCount: 2 } })
    .save(2);
  topic.damage("heads");
  const [whole = assert.fail()] = wholeTopics(await archivedTopics(topic.store, "c"));
  const target = { begin: () => assert.fail("The topic was created") };
  await assert.rejects(restorePartitions(topic.store, whole, target), {
    reason: "ARCHIVE_DAMAGED",
  });
  await assert.rejects(
    restorePartitions(topic.store, whole, target, { allowsMissing: true }),
    /no complete backup of partitions 0-1 /,
  );
});
