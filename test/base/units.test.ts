import assert from "node:assert/strict";
import { test } from "node:test";
import {
  GIB,
  KIB,
  MIB,
  parseDuration,
  parseSize,
  printDuration,
  printSize,
  toOffset,
  toPosition,
} from "../../src/base/units.ts";
import fc from "../support/fast-check.ts";

test("toOffset() and toPosition() refuse what is no safe integer of 0 or more", () => {
  const wrong = [-1, -0.5, 0.5, 2 ** 53, Number.NaN, Number.POSITIVE_INFINITY];
  for (const value of wrong) {
    assert.throws(() => toOffset(value), new RangeError(message(value, "an offset")));
    assert.throws(() => toPosition(value), new RangeError(message(value, "a position")));
  }
  assert.throws(() => toOffset("1" as never), RangeError);
});

test("toOffset() and toPosition() give safe integers back as they are", () => {
  fc.assert(
    fc.property(fc.maxSafeNat(), (value) => {
      assert.equal(toOffset(value), value);
      assert.equal(toPosition(value), value);
    }),
  );
  assert.equal(toOffset(0), 0);
  assert.equal(toOffset(Number.MAX_SAFE_INTEGER), Number.MAX_SAFE_INTEGER);
  assert.equal(toPosition(Number.MAX_SAFE_INTEGER), Number.MAX_SAFE_INTEGER);
});

test("sizes are powers of two", () => {
  assert.deepEqual([KIB, MIB, GIB], [1024, 1024 ** 2, 1024 ** 3]);
});

function message(value: number, what: string): string {
  return `Cannot use ${value} as ${what}: must be an integer from 0 to 2^53-1`;
}

test("a size is read with every unit that has one meaning", () => {
  for (const [text, bytes] of [
    ["0", 0],
    ["1048576", MIB],
    ["64MiB", 64 * MIB],
    ["10 GiB", 10 * GIB],
    ["64Mi", 64 * MIB],
    ["1tib", 1024 * GIB],
    [" 8 KIB\r", 8 * KIB],
    ["512B", 512],
  ] as const) {
    assert.equal(parseSize(text), bytes, text);
  }
  assert.throws(
    () => parseSize("10GB"),
    new RangeError('"10GB" is ambiguous: it could mean GB or GiB; use 10GiB or a number of bytes'),
  );
  for (const text of ["64k", "1 m", "2T", "5kb"])
    assert.throws(() => parseSize(text), /is ambiguous/);
  for (const text of ["", "GiB", "-1", "1.5GiB", "1,000", "10 XiB", "10 GiBs", "1GiB 5MiB"]) {
    assert.throws(
      () => parseSize(text),
      /is not a size; use a value such as 1048576, 64MiB or 1GiB$/,
      text,
    );
  }
});

test("a duration is read with its units, from the largest to the smallest", () => {
  for (const [text, ms] of [
    ["0", 0],
    ["500ms", 500],
    ["1w", 7 * 86_400_000],
    ["1h30m", 5_400_000],
    ["1 day 12 hours", 36 * 3_600_000],
    ["24H \r", 24 * 3_600_000],
    ["5min", 300_000],
    ["168h", 7 * 86_400_000],
  ] as const) {
    assert.equal(parseDuration(text), ms, text);
  }
  assert.throws(() => parseDuration("30"), new RangeError('"30" has no unit; use 30s or 30ms'));
  for (const text of ["5M", "5mo"]) assert.throws(() => parseDuration(text), /no fixed length/);
  for (const text of ["", "h", "30m1h", "1h1h", "1.5h", "-1h", "1h30", "5 parsecs"]) {
    assert.throws(
      () => parseDuration(text),
      /is not a duration; use a value such as 500ms, 30s, /,
      text,
    );
  }
});

test("sizes and durations are printed so that they are read again", () => {
  assert.deepEqual(
    [printSize(2 ** 40), printSize(64 * MIB), printSize(1_000)],
    ["1TiB", "64MiB", "1000"],
  );
  assert.deepEqual([printDuration(7 * 86_400_000), printDuration(90_000)], ["7d", "90s"]);
  fc.assert(
    fc.property(fc.maxSafeNat(), (value) => {
      assert.equal(parseSize(printSize(value)), value);
      assert.equal(parseDuration(printDuration(value)), value);
    }),
  );
});
