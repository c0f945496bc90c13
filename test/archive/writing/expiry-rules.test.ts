import assert from "node:assert/strict";
import { test } from "node:test";
import { PartitionArchive } from "../../../src/archive/format/partition-archive.ts";
import { needsRenewal } from "../../../src/archive/writing/expiry.ts";
import { DAY_MS } from "../../../src/base/units.ts";
import { decodeBlock } from "../../../src/storage/record-block.ts";
import { rangesOf, ScriptedTopic, savedTopic } from "../scripted-topic.ts";

/** The parts that are left on a day, if the offsets below `startOffset` were trimmed on day 0. */
async function partsOn(day: number, startOffset: number, isDamaged = false) {
  const topic = await savedTopic(2, 8);
  if (isDamaged) topic.damage("parts");
  await topic.with({ startOffset }).save(8);
  topic.store.nowMs = day * DAY_MS;
  await topic.with({ captured: { timeUs: day * DAY_MS * 1_000 } }).amend();
  return { archive: await (await topic.save(8)).open(), parts: (await topic.head()).parts };
}

test("trimmed records expire after the retention, also within a block", async () => {
  assert.equal(rangesOf((await partsOn(1, 5)).parts), "0-2 2-8");
  const { archive, parts } = await partsOn(2, 5);
  const blocks = await archive.readPart(parts[0] ?? assert.fail());
  assert.deepEqual(
    blocks.map((block) => [...decodeBlock(block).offsets]),
    [[5], [6, 7]],
  );
});

test("a damaged part expires only as a whole", async () => {
  assert.equal(rangesOf((await partsOn(2, 5, true)).parts), "2-8");
});

const READ = { timeUs: 0, cleanOffset: 2 };
const RENEWALS: [what: string, head: Parameters<ScriptedTopic["amend"]>[0], isNeeded: boolean][] = [
  ["nothing was compacted since the records were read", {}, false],
  ["records were compacted", { read: { ...READ, cleanOffset: 1 } }, true],
  ["tombstones were removed", { marksBefore: 1 }, true],
  ["the last erasure is another one", { read: { ...READ, erasureId: 1 } }, true],
  ["one is in progress", { marksBefore: 1, renewal: { parts: [], marksBefore: 0 } }, false],
  ["there are no parts", { marksBefore: 1, parts: [] }, false],
  ["there is no backup", { state: undefined }, false],
];

for (const [what, head, isNeeded] of RENEWALS)
  test(`${isNeeded ? "a" : "no"} renewal is needed if ${what}`, async () => {
    const topic = await new ScriptedTopic().with({ compactedTo: 2, marksBefore: 2 }).save(4);
    await topic.amend(head);
    assert.equal(needsRenewal(await topic.open(), 0), isNeeded);
  });

test("a trim does not renew a topic that is not compacted", async () => {
  const topic = await (await savedTopic(2)).with({ startOffset: 1 }).save(4);
  assert.equal(needsRenewal(await topic.open(), 0), false);
});

test("an upload reads no part unless some of its records expire", async (t) => {
  const topic = await savedTopic(2);
  const reads = t.mock.method(PartitionArchive.prototype, "readPart");
  await topic.save(4);
  assert.equal(reads.mock.callCount(), 0);
});
