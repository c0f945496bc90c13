import assert from "node:assert/strict";
import { test } from "node:test";
import { KIB } from "../../../src/base/units.ts";
import { convertRecords } from "../../../src/storage/batches/from-kafka.ts";
import { BATCH, IS_CONTROL } from "../../../src/storage/batches/kafka-format.ts";
import { writeBatch, writeHeader, writeSelected } from "../../../src/storage/batches/to-kafka.ts";
import { batchOf, readBatches, type TestRecord } from "../../kafka/support/batches.ts";

const RECORDS: TestRecord[] = [
  { key: null, value: "a", timeMs: 50_000, headers: [] },
  { key: "", value: null, timeMs: 2 ** 40, headers: [["name", null]] },
  { key: "k", value: "x".repeat(64), timeMs: 7, headers: [["", "value"]] },
];

function runAt(offsets: number[]) {
  const body = batchOf(RECORDS).subarray(BATCH.recordsAt);
  const { records } = convertRecords({ baseTimeMs: 50_000, count: 3 }, body, KIB);
  return {
    ...records,
    offsets: Float64Array.from(offsets),
    appendTimesUs: Float64Array.of(1_000, 1_999, 2_000),
  };
}

/** The records that `write` writes, and the count, base time and latest time of each batch. */
function written(write: (target: Buffer) => number) {
  const target = Buffer.alloc(KIB);
  const end = write(target);
  const headers: number[][] = [];
  for (let at = 0; at < end; at += BATCH.leaderEpochAt + target.readInt32BE(at + BATCH.lengthAt)) {
    const times = [BATCH.baseTimeAt, BATCH.maxTimeAt].map((field) =>
      Number(target.readBigInt64BE(at + field)),
    );
    headers.push([target.readInt32BE(at + BATCH.countAt), ...times]);
  }
  return { ...readBatches(target.subarray(0, end)), headers };
}

test("a batch has its records, their first and latest time, and the position after it", () => {
  const offsets = [3, 4, 9];
  const run = runAt(offsets);
  const expected = {
    records: RECORDS.map((record, at) => ({ ...record, offset: offsets[at] })),
    position: 12,
    headers: [[3, 50_000, 2 ** 40]],
  };
  assert.deepEqual(
    written((target) => writeBatch(target, 0, run, 3, 12)),
    expected,
  );
  assert.deepEqual(
    written((target) => writeSelected(target, [{ run, first: 0, end: 3 }], false, 12)),
    expected,
  );
});

test("each millisecond of append time begins a batch", () => {
  const parts = [{ run: runAt([0, 1, 2]), first: 0, end: 3 }];
  assert.deepEqual(written((target) => writeSelected(target, parts, true)).headers, [
    [2, 1, 1],
    [1, 2, 2],
  ]);
});

test("an offset whose delta exceeds 31 bits begins a batch", () => {
  const parts = [{ run: runAt([0, 2 ** 31 - 1, 2 ** 31]), first: 0, end: 3 }];
  const { headers } = written((target) => writeSelected(target, parts, false));
  assert.deepEqual(
    headers.map(([count]) => count),
    [2, 1],
  );
});

test("only a control batch has a producer", () => {
  const producerOf = (attributes: number) => {
    const batch = Buffer.alloc(BATCH.recordsAt);
    writeHeader(
      batch,
      { baseOffset: 0, endOffset: 1, count: 0, baseTimeMs: 0, maxTimeMs: 0 },
      attributes,
    );
    return batch.readBigInt64BE(BATCH.producerIdAt);
  };
  assert.deepEqual([producerOf(0), producerOf(IS_CONTROL)], [-1n, 0n]);
});
