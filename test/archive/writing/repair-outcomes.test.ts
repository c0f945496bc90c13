import assert from "node:assert/strict";
import { test } from "node:test";
import { toStored } from "../../../src/archive/format/part-lists.ts";
import { repairParts } from "../../../src/archive/writing/repair.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import { KIB, MIB } from "../../../src/base/units.ts";
import { rangesOf, ScriptedTopic, savedTopic } from "../scripted-topic.ts";

/** Loses the part of the offsets 0 to 3, lets the topic change, and repairs the part. */
async function repair(
  changes: Partial<ScriptedTopic>,
  prepare?: (topic: ScriptedTopic) => unknown,
  bytesMax = MIB,
) {
  const topic = await savedTopic(4, 6);
  const lost = (await topic.head()).parts.slice(0, 1);
  await prepare?.(topic);
  const archive = await topic.lose("parts", 0, 1).with(changes).open();
  const { sequence } = archive.heads;
  await repairParts(archive, topic, lost, { bytesMax });
  const { compacted, earlier, parts, renewal } = archive.head ?? {};
  return {
    listed: rangesOf(parts),
    uploads: topic.keys("parts").length - 1,
    newHeads: archive.heads.sequence - sequence,
    generations: earlier?.length,
    compacted: compacted?.join(" "),
    isRenewed: renewal !== undefined,
    postponed: archive.postponed.size,
  };
}

/** Leaves the parts only to an earlier generation. */
const replacedIn = (life: number) => async (topic: ScriptedTopic) => {
  const parts = (await topic.head()).parts.map(toStored);
  await topic.amend({
    life,
    parts: [],
    earlier: [{ parts, marksBefore: 0, nextOffset: 6, timeUs: 55 }],
  });
};

const COMPACTED = { removed: [1], compactedTo: 5 };
const NOTHING = { uploads: 0, newHeads: 0 };

const CASES: [
  behaviour: string,
  given: Parameters<typeof repair>,
  expected: Partial<Awaited<ReturnType<typeof repair>>>,
][] = [
  ["changes no head if the topic has all records", [{}], { uploads: 1, newHeads: 0 }],
  [
    "leaves a gap for trimmed records",
    [{ startOffset: 2 }],
    { listed: "2-4 4-6", generations: 1, newHeads: 1, compacted: "" },
  ],
  [
    "notes compacted records",
    [COMPACTED],
    { listed: "0-4 4-6", generations: 1, compacted: "1,5", isRenewed: false },
  ],
  [
    "begins a renewal if a tombstone may be gone",
    [{ ...COMPACTED, marksBefore: 2 }],
    { listed: "4-6", isRenewed: true },
  ],
  [
    "follows a trim during its read",
    [{}, (topic) => topic.with({ beforeRead: () => topic.with({ startOffset: 2 }) })],
    { listed: "2-4 4-6" },
  ],
  ["is postponed beyond its limit", [{}, undefined, 0], { ...NOTHING, postponed: 1 }],
  ["skips a part that is no longer listed", [{}, (topic) => topic.amend({ parts: [] })], NOTHING],
  ["does nothing without a head", [{}, (topic) => topic.lose("heads")], NOTHING],
  [
    "of an earlier generation takes a whole replacement",
    [{ value: "other" }, replacedIn(0)],
    { uploads: 1, newHeads: 1 },
  ],
  [
    "of an earlier generation takes no trimmed replacement",
    [{ startOffset: 2 }, replacedIn(0)],
    NOTHING,
  ],
  ["of an earlier generation takes no compacted replacement", [COMPACTED, replacedIn(0)], NOTHING],
  [
    "of an earlier generation takes no replacement of several parts",
    [{ value: "x".repeat(8 * MIB) }, replacedIn(0)],
    NOTHING,
  ],
  ["of an earlier life takes the same bytes", [{}, replacedIn(1)], { uploads: 1, newHeads: 0 }],
  ["of an earlier life takes no other records", [{ value: "other" }, replacedIn(1)], NOTHING],
  [
    "divides a replacement that exceeds a part",
    [{ value: "x".repeat(8 * MIB) }],
    { listed: "0-2 2-4 4-6" },
  ],
];

for (const [behaviour, given, expected] of CASES)
  test(`a repair ${behaviour}`, async () => {
    assert.partialDeepStrictEqual(await repair(...given), expected);
  });

for (const [reason, startOffset] of [
  ["NOT_LEADER", 2],
  ["OFFSET_OUT_OF_RANGE", 0],
] as const)
  test(`a repair fails with ${reason} if no trim explains that error`, async () => {
    const failOnce = (topic: ScriptedTopic) => {
      topic.beforeRead = () => {
        topic.with({ startOffset, beforeRead() {} });
        throw new ProglogError(reason, "The read has failed");
      };
    };
    await assert.rejects(repair({}, failOnce), { reason });
  });

test("a part that was written uncompressed is rebuilt with the same bytes after compression began", async () => {
  const topic = await new ScriptedTopic().with({ value: "x".repeat(KIB) }).save(4);
  const { parts } = await (await topic.amend({ compressed: true })).head();
  const keys = topic.keys("");
  await repairParts(await topic.lose("parts").open(), topic, parts, { bytesMax: MIB });
  assert.deepEqual(topic.keys(""), keys);
});
