import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteReader, ByteWriter } from "../../../src/base/bytes.ts";
import { SeededRandom } from "../../../src/testing/random.ts";
import { ExactRanges } from "../../../src/topics/transactions/ranges.ts";
import { seedsFromEnv } from "../../support/prng.ts";

const SIZE = 3_000;

/** Compares every query with the answer of a list, which has an item for each offset from `base` on. */
function compare(ranges: ExactRanges, list: boolean[], base: number, pick: () => number): void {
  const runsIn = (first: number, end: number) => {
    const runs: [number, number][] = [];
    for (let at = list.indexOf(true, first); at >= 0 && at < end;) {
      const runEnd = Math.min(end, list.indexOf(false, at));
      runs.push([base + at, base + runEnd]);
      at = list.indexOf(true, runEnd);
    }
    return runs;
  };
  const all = runsIn(0, SIZE);
  const released = new ByteWriter().varint(all.length);
  for (const [at, [first, end]] of all.entries()) {
    released.varint(first - (all[at - 1]?.[1] ?? 0)).varint(end - first);
    assert.equal(ranges.endOf(at), end);
  }
  const writer = new ByteWriter();
  ranges.encode(writer);
  assert.deepEqual(writer.finish(), released.finish());
  assert.equal(ExactRanges.decode(new ByteReader(writer.bytes)).memoryBytes, ranges.memoryBytes);
  for (let at = 0; at < SIZE; at += 1) assert.equal(ranges.has(base + at), list[at]);
  for (let round = 0; round < 30; round += 1) {
    const [first, end] = [pick(), pick()];
    assert.equal(ranges.nextFrom(base + first), runsIn(first, SIZE)[0]?.[0] ?? Infinity);
    assert.equal(ranges.skip(base + first), base + list.indexOf(false, first));
    assert.equal(ranges.skipBack(base + end + 1), base + list.lastIndexOf(false, end) + 1);
    assert.equal(`${[...ranges.between(base + first, base + end)]}`, `${runsIn(first, end)}`);
    const count = list.slice(first, end).filter(Boolean).length;
    assert.equal(ranges.countBetween(base + first, base + end), count);
  }
}

for (const seed of seedsFromEnv(8)) {
  test(`ranges that are merged and dropped equal a list of their offsets (seed ${seed})`, () => {
    const random = new SeededRandom(seed);
    const pick = () => random.safeInteger() % SIZE;
    const base = seed % 2 === 0 ? 0 : 2 ** 52;
    const ranges = new ExactRanges();
    const list = Array<boolean>(SIZE + 1).fill(false);
    for (let round = 0; round < 12; round += 1) {
      compare(ranges, list, base, pick);
      const added = new ExactRanges();
      const [density, end] = [pick(), Math.max(pick(), pick())];
      for (let at = round % 3 === 0 ? 0 : pick(); at < end; at += 1) {
        if (list[at] || pick() > density) continue;
        added.push(base + at, base + at + 1);
        list[at] = true;
      }
      ranges.addAll(added);
      if (round % 4 !== 2) continue;
      const before = pick();
      ranges.dropBefore(base + before);
      list.fill(false, 0, list.lastIndexOf(false, before) + 1);
    }
  });
}

test("an interleaved batch takes less than four bytes, and none when its neighbors are added", () => {
  const [even, odd] = [new ExactRanges(), new ExactRanges()];
  for (let at = 0; at < 20_000; at += 1) (at % 2 === 0 ? even : odd).push(10 * at, 10 * at + 10);
  assert.ok(even.memoryBytes < 4 * even.rangeCount);
  even.addAll(odd);
  assert.deepEqual([[...even.between()], even.memoryBytes], [[[0, 200_000]], 5]);
});
