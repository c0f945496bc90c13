import assert from "node:assert/strict";
import { test } from "node:test";
import { emptyBlock, joinEmpty, type SlicedBlock } from "../../../src/archive/format/slices.ts";
import { compareAvailable, ExpectedRecords } from "../../../src/archive/restoring/restore-check.ts";
import { MIB } from "../../../src/base/units.ts";
import { decodeBlock } from "../../../src/storage/record-block.ts";
import { collect } from "../../support/collect.ts";
import { blockOf, rangesOf, ScriptedTopic } from "../scripted-topic.ts";

function sliced(bytes: Uint8Array, range = {}): SlicedBlock {
  const block = decodeBlock(bytes);
  return { bytes, block, first: block.firstOffset, end: block.endOffset, ...range };
}

test("consecutive blocks without records are joined", async () => {
  async function* blocks() {
    for (const bytes of [
      emptyBlock(0, 2),
      emptyBlock(2, 4),
      blockOf(4, 6),
      emptyBlock(6, 7),
      emptyBlock(8, 9),
    ])
      yield sliced(bytes);
  }
  assert.equal(rangesOf(await collect(joinEmpty(blocks()))), "0-4 4-6 6-7 8-9");
});

test("expected records count once, and only within their slices", () => {
  const expected = new ExpectedRecords(1, 0);
  for (const [first, end] of [
    [1, 3],
    [1, 2],
    [5, 6],
  ]) {
    expected.add(sliced(blockOf(0, 8), { first, end }));
    expected.close();
  }
  assert.deepEqual(
    expected.take().map(({ count, endOffset, firstOffset }) => [firstOffset, endOffset, count]),
    [[1, 3, 2]],
  );
});

test("a range of expected records ends after 4 MiB", () => {
  const expected = new ExpectedRecords(0, 0);
  expected.add(sliced(blockOf(0, 4, { value: "x".repeat(MIB) })));
  expected.add(sliced(blockOf(4, 5)));
  assert.deepEqual(
    expected.take().map(({ endOffset }) => endOffset),
    [4],
  );
});

test("gaps that an earlier run may have filled are ignored", () => {
  const expected = new ExpectedRecords(0, 4);
  expected.add(sliced(blockOf(0, 8, { removed: [2, 5] })));
  expected.close();
  assert.equal(expected.take()[0]?.ignored[0], 0b100);
});

function compareWith(fields: Partial<ScriptedTopic>) {
  async function* archived() {
    yield sliced(blockOf(0, 8), { first: 1, end: 6 });
  }
  return compareAvailable(
    "t",
    new ScriptedTopic().with({ nextOffset: 6, ...fields }),
    archived(),
    6,
  );
}

test("an available topic may lack only the records that it has trimmed or compacted", async () => {
  assert.partialDeepStrictEqual(
    await compareWith({ startOffset: 2, compactedTo: 4, removed: [3] }),
    { count: 3, removedCount: 2 },
  );
  await assert.rejects(
    compareWith({ compactedTo: 3, removed: [3] }),
    /lacks the record at offset 3/,
  );
  await assert.rejects(compareWith({ timesUs: { 4: 41 } }), /has another record at offset 4/);
  await assert.rejects(
    compareWith({ beforeRead: () => Promise.reject(new Error("No leader")) }),
    /No leader/,
  );
});
