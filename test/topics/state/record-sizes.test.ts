// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { MalformedBytesError } from "../../../src/base/bytes.ts";
import { MIB } from "../../../src/base/units.ts";
import { trimBySize } from "../../../src/topics/cleanup/retention.ts";
import {
  decodeSizes,
  differsMuch,
  encodeSizes,
  mergeRanges,
  type RecordSizes,
  sizesWithin,
  totalBytesOf,
} from "../../../src/topics/state/record-sizes.ts";
import fc from "../../support/fast-check.ts";

function sizesOf(...all: number[]): RecordSizes {
  return all.map((bytes, at) => ({ first: 10 * at, end: 10 * at + 10, bytes }));
}

test("merged ranges never remove more than the original ones, and keep at most one 64th of the limit more", () => {
  const someBytes = fc.array(fc.nat({ max: 1_000 }), { minLength: 200, maxLength: 600 });
  fc.assert(
    fc.property(someBytes, fc.integer({ min: 1, max: 150_000 }), (bytes, limit) => {
      const sizes = sizesOf(...bytes);
      const merged = mergeRanges(sizes, () => false);
      assert.equal(totalBytesOf(merged), totalBytesOf(sizes));
      assert.deepEqual(decodeSizes(encodeSizes(merged)), merged);
      const [coarse, exact] = [trimBySize(merged, limit), trimBySize(sizes, limit)];
      assert.ok(coarse <= exact);
      assert.ok(totalBytesOf(sizesWithin(sizes, coarse, exact)) <= limit / 64);
    }),
    { numRuns: 100, seed: 5 },
  );
});

test("the sizes of a terabyte take a few kilobytes", () => {
  const sizes = sizesOf(...Array.from({ length: 16_384 }, () => 64 * MIB));
  assert.ok(encodeSizes(mergeRanges(sizes, () => false)).length < 4_000);
});

test("ranges that await compaction do not count, but are removed when the later ones reach the limit", () => {
  const sizes = sizesOf(100, 100, 30, 30);
  assert.deepEqual(
    [trimBySize(sizes, 61), trimBySize(sizes, 61, 20), trimBySize(sizes, 60, 20)],
    [10, 0, 20],
  );
});

test("a trim or a little growth of the last range is not recorded, but any other change is", () => {
  const recorded = sizesOf(500, 500, 100);
  const differs = (measured: RecordSizes) => differsMuch(recorded, measured, 6_400);
  for (const same of [recorded, recorded.slice(1), sizesOf(500, 500, 200), []])
    assert.equal(differs(same), false);
  for (const other of [sizesOf(500, 500, 201), sizesOf(499, 500, 100), sizesOf(500, 500, 100, 1)])
    assert.equal(differs(other), true);
});

test("malformed sizes are refused", () => {
  const whole = encodeSizes(sizesOf(1, 2));
  for (const bytes of [
    whole.subarray(0, -1),
    Uint8Array.of(...whole, 0),
    encodeSizes([{ first: 1, end: 1, bytes: 1 }]),
    encodeSizes(sizesOf(...Array.from({ length: 8_193 }, () => 1))),
  ])
    assert.throws(() => decodeSizes(bytes), MalformedBytesError);
});
