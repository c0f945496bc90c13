import assert from "node:assert/strict";
import { test } from "node:test";
import { toStored } from "../../../src/archive/format/part-lists.ts";
import { findFault } from "../../../src/archive/upload.ts";
import type { Damage } from "../../../src/archive/verifying/verify.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import { rangesOf, ScriptedTopic, savedTopic } from "../scripted-topic.ts";

async function faultOf(topic: ScriptedTopic, found?: Damage[]) {
  return (await findFault(await topic.open(), topic, found)) ?? "none";
}

/** The archive has the parts 0-2 and 2-8. */
const ENDS: [what: string, change: (topic: ScriptedTopic) => unknown, lostOffset?: number][] = [
  ["is unchanged", () => {}],
  ["has trimmed everything", (topic) => topic.with({ startOffset: 8 })],
  ["has compacted its last record", (topic) => topic.with({ removed: [7] })],
  ["is shorter", (topic) => topic.with({ nextOffset: 7 }), 7],
  ["has another last value", (topic) => topic.with({ value: "other" }), 7],
  ["has another last time", (topic) => topic.with({ timesUs: { 7: 71 } }), 7],
  [
    "has an aborted record in place of the last",
    (topic) => topic.with({ removed: [7], blockFields: { abortedCount: 1 } }),
    7,
  ],
  ["differs before a compacted record", (topic) => topic.with({ removed: [7], value: "other" }), 6],
  [
    "differs before a compacted part",
    (topic) => topic.with({ removed: [2, 3, 4, 5, 6, 7], value: "other" }),
    1,
  ],
  [
    "differs in the intact blocks of a damaged part",
    (topic) => topic.with({ timesUs: { 5: 51 } }).damage("parts"),
    5,
  ],
  [
    "has a later record in place of a damaged one",
    (topic) => topic.with({ timesUs: { 7: 99 } }).damage("parts"),
    7,
  ],
  [
    "is shorter than a backup without parts",
    (topic) => topic.with({ nextOffset: 7 }).amend({ parts: [] }),
    7,
  ],
];

for (const [what, change, lostOffset] of ENDS)
  test(`a topic that ${what} ${lostOffset ? "begins a new life" : "fits its archive"}`, async () => {
    const topic = await savedTopic(2, 8);
    await change(topic);
    assert.match(
      await faultOf(topic),
      new RegExp(lostOffset ? `has lost, .* offset ${lostOffset}$` : "^none$"),
    );
    assert.equal((await topic.head()).renewal?.life, lostOffset && 1);
  });

test("records that are ahead of their backup's clock are no lost end", async () => {
  assert.equal(
    await faultOf(await new ScriptedTopic().with({ captured: { timeUs: 1 } }).save(4)),
    "none",
  );
});

test("missing heads are a fault only if the parts have records that the topic lacks", async () => {
  const topic = (await savedTopic(2)).lose("heads");
  assert.equal(await faultOf(topic), "none");
  assert.match(await faultOf(topic.with({ startOffset: 2 })), /heads\/" is corrupt: it is empty$/);
  assert.equal(rangesOf((await topic.head()).parts), "0-2");
});

test("a missing part is reported until its repair succeeds", async () => {
  const topic = (await savedTopic(2, 4)).lose("parts", 0, 1);
  topic.beforeRead = (first) =>
    first === 0 && Promise.reject(new ProglogError("NOT_LEADER", "No leader"));
  assert.match(await faultOf(topic), /missing or truncated\. Its repair failed: No leader$/);
  assert.match(await faultOf(topic.with({ beforeRead() {} })), /missing or truncated$/);
  assert.equal(await faultOf(topic), "none");
});

test("damage that a verification has found is reported", async () => {
  assert.match(
    await faultOf(await savedTopic(2), [
      { kind: "state", key: "k", why: "it is missing", isCurrent: true },
    ]),
    /"k" is corrupt/,
  );
});

test("a renewal with a missing part begins again", async () => {
  const topic = await savedTopic(4);
  await topic.amend({ renewal: { parts: [toStored(await topic.putPart(0, 2))], marksBefore: 0 } });
  await faultOf(topic.lose("parts", 0, 1));
  assert.deepEqual((await topic.head()).renewal?.parts, []);
});

test("a lost end is left to a writer that was faster", async () => {
  const topic = await savedTopic(4);
  const slow = await topic.open();
  await faultOf(topic.with({ nextOffset: 2 }));
  assert.equal(await findFault(slow, topic), undefined);
});

test("an archive that fits its topic gets no new head", async () => {
  const topic = await savedTopic(2);
  await faultOf(topic);
  assert.equal(topic.keys("heads").length, 2);
});
