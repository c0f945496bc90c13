import assert from "node:assert/strict";
import { test } from "node:test";
import { firstRemoved, withRange } from "../../../src/archive/format/compacted-ranges.ts";
import { decodeBlock } from "../../../src/storage/record-block.ts";
import { blockOf } from "../scripted-topic.ts";

test("overlapping ranges are joined, and adjacent ones stay apart", () => {
  assert.deepEqual(withRange([[0, 5]], [4, 9]), [[0, 9]]);
  assert.deepEqual(withRange([[0, 5]], [1, 2]), [[0, 5]]);
  assert.deepEqual(withRange([[0, 5]], [5, 9]), [
    [0, 5],
    [5, 9],
  ]);
});

test("beyond 1,024 ranges, the two oldest are joined", () => {
  const ranges = Array.from({ length: 1_024 }, (_, at) => [2 * at, 2 * at + 1] as const);
  assert.deepEqual(withRange(ranges, [5_000, 5_001]), [[0, 3], ...ranges.slice(2), [5_000, 5_001]]);
});

test("the first removed record is found from any offset on", () => {
  const block = decodeBlock(blockOf(2, 8, { removed: [4] }));
  assert.deepEqual(
    [0, 4, 5].map((from) => firstRemoved(block, from)),
    [4, 4, 8],
  );
});
