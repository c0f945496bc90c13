import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteWriter } from "../../../src/base/bytes.ts";
import { MIB, toOffset } from "../../../src/base/units.ts";
import { compressZstd } from "../../../src/platform/codecs/zstd.ts";
import { batchFrameOf, decodeBatchFrame } from "../../../src/storage/batches/batch-frame.ts";
import { convertRecords } from "../../../src/storage/batches/from-kafka.ts";
import { BATCH, ZSTD } from "../../../src/storage/batches/kafka-format.ts";
import { keepBatch } from "../../../src/storage/batches/kept-batch.ts";
import {
  DECLARED_BYTES_MAX,
  DECODED_RECORD_BYTES,
  KEPT_BYTES_MAX,
  KEPT_BYTES_MIN,
} from "../../../src/storage/batches/stored-batch.ts";
import { encodeBatchFrame } from "../../../src/storage/frame.ts";
import { batchOf } from "../../kafka/support/batches.ts";
import { keptBatch } from "../../support/stored-batches.ts";

const RECORDS = [
  { value: "a", timeMs: 0 },
  { value: "b", timeMs: 0 },
];
const KAFKA = batchOf(RECORDS);

/** Each record has 8 bytes in Kafka's format, and 5 in ours. */
const INTACT = {
  count: 2,
  recordBytes: 10,
  bodyBytes: 16,
  supplement: new Uint8Array() as Uint8Array,
  kafka: KAFKA,
};

/** Decodes a frame at offset 7 whose checksum is correct. */
function decode(changes: Partial<typeof INTACT>) {
  const { bodyBytes, count, kafka, recordBytes, supplement } = { ...INTACT, ...changes };
  const head = new ByteWriter()
    .varint(count)
    .varint(recordBytes)
    .varint(bodyBytes)
    .sized(supplement);
  const mark = { offset: toOffset(7), raftIndex: 1, appendTimeUs: 1, lastOfEntry: true };
  const { bytes } = encodeBatchFrame(mark, { bytes: Buffer.concat([head.bytes, kafka]) });
  return decodeBatchFrame(batchFrameOf(bytes, 7) ?? assert.fail("It is no batch frame"));
}

type Span = [count: number, flags: number, indexChange: number, timeChange: number];
const WHOLE: Span[] = [[2, 0, 1, 1]];

/** @param corrections for each record, the bytes to drop, the bytes to add, and those bytes */
function supplemented(spans: Span[], corrections = [0, 0, 0, 0]) {
  const writer = new ByteWriter();
  for (const number of [spans.length, ...spans.flat(), ...corrections]) writer.varint(number);
  return { supplement: Uint8Array.from(compressZstd(writer.bytes)) };
}

test("a batch has consecutive offsets, unless its supplement has removed records", () => {
  assert.deepEqual([...decode({}).offsets], [7, 8]);
  const { appendTimesUs, offsets } = decode({
    count: 5,
    ...supplemented([
      [1, 0, 1, 10],
      [3, 1, 0, 0],
      [1, 8, 1, 4],
    ]),
  });
  assert.deepEqual([...offsets], [7, 11]);
  assert.deepEqual([...appendTimesUs], [10, 6]);
});

const { MAX_SAFE_INTEGER } = Number;

/** By the cause that the error names. */
const DAMAGED: Record<string, Record<string, Partial<typeof INTACT>>> = {
  "A stored batch is truncated": {
    "an incomplete header": { kafka: KAFKA.subarray(0, BATCH.recordsAt - 1) },
  },
  "A stored batch has an impossible header": {
    "no records": { ...supplemented(WHOLE), kafka: batchOf([]) },
    "more offsets than records, but no supplement": { count: 3 },
    "more records than offsets": { ...supplemented(WHOLE), count: 1 },
    "too large a body": { bodyBytes: DECLARED_BYTES_MAX + 1 },
    "too large records": { recordBytes: DECLARED_BYTES_MAX },
    "an unknown codec": { kafka: batchOf(RECORDS, { attributes: 5 }) },
  },
  "A stored batch does not have the size that it declares": {
    "a shorter body than it declares": { bodyBytes: 17 },
    "a longer compressed body than it declares": {
      bodyBytes: 15,
      kafka: batchOf(RECORDS, { attributes: ZSTD, compress: compressZstd }),
    },
  },
  "Its records do not have the declared size": {
    "shorter records than it declares": { recordBytes: 11 },
  },
  "Its spans do not match its records": {
    "a record outside its spans": supplemented([
      [1, 0, 1, 1],
      [1, 1, 0, 0],
    ]),
    "a span outside its offsets": supplemented([...WHOLE, [1, 1, 0, 0]]),
  },
  "The supplement of a stored batch does not match its records": {
    "too large a supplement": {
      supplement: Uint8Array.from(compressZstd(new Uint8Array(DECLARED_BYTES_MAX + 1))),
    },
    "an empty span": supplemented([...WHOLE, [0, 0, 0, 0]]),
    "a negative Raft index": supplemented([[2, 4, 1, 1]]),
    "a negative append time": supplemented([[2, 8, 1, 1]]),
    "an unsafe Raft index": supplemented([
      [1, 0, MAX_SAFE_INTEGER, 1],
      [1, 0, 1, 1],
    ]),
    "an unsafe append time": supplemented([
      [1, 0, 1, MAX_SAFE_INTEGER],
      [1, 0, 1, 1],
    ]),
    "a correction that drops more than its record": {
      ...supplemented(WHOLE, [6, 1, 0, 0, 0]),
      recordBytes: 5,
    },
    "a correction that adds too much": supplemented(WHOLE, [0, 0, 0, 1, 0]),
    "a correction that leaves too little": supplemented(WHOLE, [0, 0, 1, 0]),
    "a byte after the corrections": supplemented(WHOLE, [0, 0, 0, 0, 0]),
  },
};

for (const [cause, cases] of Object.entries(DAMAGED))
  for (const [what, changes] of Object.entries(cases))
    test(`a stored batch with ${what} is corrupt`, () => {
      assert.throws(() => decode(changes), {
        reason: "STORE_CORRUPT",
        message: new RegExp(`batch at offset 7\\. ${cause}`),
      });
    });

const FITTING_BYTES = KEPT_BYTES_MAX - 2 * DECODED_RECORD_BYTES;
const USUAL = {
  isStandard: true,
  bodyBytes: KEPT_BYTES_MIN,
  sentBytes: 100,
  recordBytes: 16_000 - 2 * DECODED_RECORD_BYTES,
};
const PRODUCED: [what: string, changes: Partial<typeof USUAL>, isKept: boolean][] = [
  ["of the smallest size", {}, true],
  ["below the smallest size", { bodyBytes: KEPT_BYTES_MIN - 1 }, false],
  ["of the largest size", { recordBytes: FITTING_BYTES }, true],
  ["above the largest size", { recordBytes: FITTING_BYTES + 1 }, false],
  ["with a sixteenth of padding", { sentBytes: 17_000 }, true],
  ["with more padding", { sentBytes: 17_001 }, false],
  ["that is not standard", { isStandard: false }, false],
];

for (const [what, changes, isKept] of PRODUCED)
  test(`a producer's batch ${what} is ${isKept ? "kept" : "not kept"} as it was sent`, () => {
    const { bodyBytes, isStandard, recordBytes, sentBytes } = { ...USUAL, ...changes };
    const converted = convertRecords(
      { baseTimeMs: 0, count: 2 },
      KAFKA.subarray(BATCH.recordsAt),
      MIB,
    );
    const bytes = new Uint8Array(BATCH.recordsAt + sentBytes);
    const sent = { codec: ZSTD, baseTimeMs: 0, bytes, bodyBytes };
    assert.equal(keepBatch(sent, { ...converted, isStandard, recordBytes }) !== undefined, isKept);
  });

test("a kept batch decodes its records again after their memory was reused", () => {
  const { records } = keptBatch(["x".repeat(KEPT_BYTES_MIN)]);
  const [memory, expected] = [records.bytes, Buffer.from(records.bytes)];
  records.dropRecords();
  memory.fill(0);
  assert.deepEqual(Buffer.from(records.bytes), expected);
});
