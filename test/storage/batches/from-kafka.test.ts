import assert from "node:assert/strict";
import { test } from "node:test";
import { MIB } from "../../../src/base/units.ts";
import { convertRecords } from "../../../src/storage/batches/from-kafka.ts";

/*
 * A record is written here as its bytes: attributes, time delta, offset delta, key, value and
 * headers. The numbers are zigzag varints, so 1 stands for -1 (null), 2 for 1, and 3 for -2.
 */
const record = (...fields: number[]) => [2 * fields.length, ...fields];
const EMPTY = record(0, 0, 0, 1, 0, 0);
const TIME_MS_MAX = 9_007_199_254_740;

type Header = Partial<Parameters<typeof convertRecords>[0]>;

function convert(body: number[], header: Header = {}, bytesMax = MIB) {
  return convertRecords({ baseTimeMs: 1, count: 1, ...header }, Uint8Array.from(body), bytesMax);
}

const MALFORMED: [what: string, body: number[], why: string][] = [
  ["too few bytes", EMPTY.slice(0, -1), "it has fewer records than it declares"],
  ["a surplus record", [...EMPTY, ...EMPTY], "it has more records than it declares"],
  ["a null record", EMPTY.with(0, 1), "a record has a negative length"],
  ["a record that ends after it", EMPTY.with(0, 14), "a record is truncated"],
  ["a record that ends before its fields", EMPTY.with(0, 10), "a record is truncated"],
  ["a key that ends after its record", record(0, 0, 0, 6, 0, 0), "a record is truncated"],
  [
    "a number of 11 bytes",
    record(0, ...Array(10).fill(128), 0, 0, 1, 0, 0),
    "a record is truncated",
  ],
  [
    "a byte after a record's fields",
    record(0, 0, 0, 1, 0, 0, 0),
    "the length of a record does not match its fields",
  ],
  ["null headers", record(0, 0, 0, 1, 0, 1), "a record has a negative header count"],
  ["a header without a name", record(0, 0, 0, 1, 0, 2, 1, 0), "the name of a header is null"],
];

for (const [what, body, why] of MALFORMED)
  test(`a batch with ${what} is refused`, () => {
    assert.throws(() => convert(body), {
      code: "INVALID_RECORD",
      message: `Cannot append the batch: ${why}`,
    });
  });

test("a timestamp must be a safe number of microseconds", () => {
  for (const baseTimeMs of [0, TIME_MS_MAX])
    assert.equal(convert(EMPTY, { baseTimeMs }).maxTimeMs, baseTimeMs);
  for (const baseTimeMs of [-2, TIME_MS_MAX + 1])
    assert.throws(() => convert(EMPTY, { baseTimeMs }), { code: "INVALID_TIMESTAMP" });
});

test("converted records may fill their limit, but not exceed it", () => {
  assert.equal(convert(EMPTY, {}, 3).records.bytes.length, 3);
  assert.throws(() => convert(EMPTY, {}, 2), { reason: "BATCH_TOO_LARGE" });
});

test("headers that cannot fit are refused before they are read", () => {
  assert.throws(() => convert(record(0, 0, 0, 1, 0, 4, 1, 1), {}, 3), {
    reason: "BATCH_TOO_LARGE",
  });
});

const UNUSUAL: [what: string, body: number[], header?: Header][] = [
  ["attributes", record(1, 0, 0, 1, 0, 0)],
  ["an offset delta that is not its position", record(0, 0, 2, 1, 0, 0)],
  ["no timestamp", record(0, 3, 0, 1, 0, 0)],
  ["a timestamp that the topic drops", EMPTY, { dropsTimes: true }],
  ["a length of -2", record(0, 0, 0, 3, 0, 0)],
  ["a padded number", record(0, 128, 0, 0, 1, 0, 0)],
  ["a negative base time", record(0, 4, 0, 1, 0, 0), { baseTimeMs: -2 }],
  ["a base time that is too late", record(0, 1, 0, 1, 0, 0), { baseTimeMs: TIME_MS_MAX + 1 }],
];

for (const [what, body, header] of UNUSUAL)
  test(`a record with ${what} is accepted, but is not standard`, () => {
    assert.equal(convert(body, header).isStandard, false);
  });

test("a conversion reports null keys and the latest timestamp", () => {
  const keyed = [...record(0, 10, 0, 0, 0, 0), ...record(0, 2, 2, 0, 0, 0)];
  assert.partialDeepStrictEqual(convert(keyed, { count: 2 }), {
    hasNullKey: false,
    isStandard: true,
    maxTimeMs: 6,
  });
  assert.equal(convert(EMPTY).hasNullKey, true);
});

// Stored batches are decoded by this conversion, so these bytes must never change.
const STORED: [what: string, body: number[], hex: string][] = [
  ["an empty key", record(0, 0, 0, 0, 0, 0), "0a00"],
  ["a key and a value", record(0, 0, 0, 2, 0x61, 2, 0x62, 0), "0a0161120162"],
  ["a null value", record(0, 0, 0, 1, 1, 0), "2801"],
  ["a header", record(0, 0, 0, 1, 0, 2, 2, 0x61, 2, 0x62), "1a060a0161120162"],
  ["an empty header", record(0, 0, 0, 1, 0, 2, 0, 0), "1a00"],
  ["a null header", record(0, 0, 0, 1, 0, 2, 0, 1), "1a021801"],
];

for (const [what, body, hex] of STORED)
  test(`a record with ${what} has one stored form`, () => {
    assert.equal(Buffer.from(convert(body, { baseTimeMs: -1 }).records.bytes).toString("hex"), hex);
  });

test("records that fit are converted into the given memory", () => {
  const memory = new Uint8Array(100);
  const { records } = convertRecords(
    { baseTimeMs: 1, count: 1 },
    Uint8Array.from(EMPTY),
    MIB,
    () => memory,
  );
  assert.equal(records.bytes.buffer, memory.buffer);
});
