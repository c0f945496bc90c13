// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { TurnLength } from "../../../src/client-core/append/partition-chooser.ts";

/** Returns the lengths of the turns of `count` records that are appended at once. */
function turnsOf(length: TurnLength, count: number, partitionCount: number, nowMs = 0): number[] {
  const turns: number[] = [];
  for (let left = count; left > 0;) {
    length.begin({ partitionCount, mayHaveGroups: true }, nowMs);
    const before = left;
    do length.countRecord();
    while (--left > 0 && !length.isOver);
    turns.push(before - left);
  }
  return turns;
}

test("a bulk of any size gives no partition much more than its part", () => {
  for (const count of [4, 9, 200, 5_000, 25_000, 300_000]) {
    const sums = [0, 0, 0, 0];
    for (const [at, turn] of turnsOf(new TurnLength(), count, 4).entries())
      sums[at % 4] = (sums[at % 4] ?? 0) + turn;
    assert.ok(Math.max(...sums) <= Math.ceil((1.07 * count) / 4), `${count}: ${sums}`);
  }
});

test("a fast producer sends whole batches, and spreads again after a pause", () => {
  const length = new TurnLength();
  for (let nowMs = 0; nowMs < 1_000; nowMs += 10) turnsOf(length, 200, 4, nowMs);
  assert.deepEqual(turnsOf(length, 200, 4, 1_000), [200]);
  assert.deepEqual(turnsOf(length, 4, 4, 20_000), [1, 1, 1, 1]);
});

test("a small bulk stays in one partition of a topic with very many", () => {
  assert.deepEqual(turnsOf(new TurnLength(), 1_000, 33), [1_000]);
});
