import assert from "node:assert/strict";
import { test } from "node:test";
import type { AnyRecord } from "proglog";
import { BatchWriter } from "../../src/sdk/append/batch-writer.ts";
import { encodeParts, partsOf } from "../../src/sdk/values/values.ts";

// Goal: records that are written straight into a batch are those that were given. Method: the same records by the other
// encoder, which makes each part by itself; lengths around those where a length takes another byte.

const LENGTHS = [
  0, 1, 31, 32, 33, 59, 60, 61, 62, 63, 64, 119, 120, 121, 122, 123, 124, 125, 126, 127, 128, 129,
  16_383,
];
const TEXTS = LENGTHS.flatMap((length) => ["a", "ü", "一", "💥"].map((one) => one.repeat(length)));
const bytes = (text: string) => new TextEncoder().encode(text);

const RECORDS: readonly AnyRecord[] = [
  ...TEXTS,
  ...TEXTS.map(bytes),
  ...TEXTS.map((value) => ({ value })),
  ...TEXTS.map((key) => ({ key, value: { total: 3, key } })),
  ...TEXTS.map((text) => ({ value: text, headers: { [`n${text}`]: text, bytes: bytes(text) } })),
  { key: "k", isDeletion: true, headers: { by: "me" } },
  { key: bytes("k").buffer as never, value: new DataView(bytes("value").buffer, 1, 3) },
  { value: null },
  { value: [1, "2"] },
];

test("each kind of record has the encoding that it has alone", () => {
  for (const record of RECORDS) {
    const writer = new BatchWriter();
    assert.ok(writer.add(record));
    assert.deepEqual(writer.take(), { bytes: encodeParts(partsOf(record)), recordCount: 1 });
  }
});

test("what is no record adds nothing, and a full batch takes no more", () => {
  const writer = new BatchWriter();
  assert.ok(writer.add("a"));
  const wrong = [undefined, null, {}, { value: undefined }, { value: "x", key: 17 }, "\ud800"];
  for (const record of wrong) assert.throws(() => writer.add(record as never), /^\w*Error: Cannot/);
  assert.ok(writer.add("x".repeat(2 ** 20 - 13)), "exactly full");
  assert.equal(writer.add("b"), false);
  assert.deepEqual([writer.recordCount, writer.take().bytes.length], [2, 2 ** 20]);
  assert.ok(writer.add("x".repeat(3 * 2 ** 20)), "a larger one is alone");
  assert.equal(writer.add("b"), false);
  assert.equal(writer.take().recordCount, 1);
});

test("a deletion mark stays one where the memory ends", () => {
  const key = bytes("k".repeat(60));
  const alone = new BatchWriter();
  alone.add({ key, isDeletion: true });
  const mark = alone.take().bytes;
  for (let room = 0; room < 40; room += 1) {
    const writer = new BatchWriter();
    assert.ok(writer.add(new Uint8Array(2 ** 20 - 8 - mark.length - room)));
    assert.ok(writer.add({ key, isDeletion: true }));
    assert.deepEqual(writer.take().bytes.subarray(-mark.length), mark);
  }
});
