// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync, zstdCompressSync } from "node:zlib";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { type RecordSpans, spansOf } from "../../src/base/bytes.ts";
import { RecordSchema } from "../../src/gen/proglog/v1/record_pb.ts";
import { readBatch } from "../../src/kafka/records/decode-batch.ts";
import { Decompressor } from "../../src/kafka/records/decompress.ts";
import { encodeBatches, encodeGap, measureBatch } from "../../src/kafka/records/encode-batch.ts";
import type { Decompressed } from "../../src/platform/codecs/decompress.ts";
import { sliceOf } from "../../src/service/log/slices.ts";
import { convertRecords } from "../../src/storage/batches/from-kafka.ts";
import { findRecordFault } from "../../src/topics/records/record.ts";
import fc from "../support/fast-check.ts";
import { batchOf, readBatches } from "./support/batches.ts";

const APPEND_TIME_MS = 1_234_567;
const [GZIP, SNAPPY, LZ4, ZSTD] = [1, 2, 3, 4];

const bytes = fc
  .oneof(fc.uint8Array(), fc.uint8Array({ minLength: 60, maxLength: 300 }))
  .map((array) => Buffer.from(array).toString("latin1"));
const records = fc.array(
  fc.record({
    key: fc.option(bytes),
    value: fc.option(bytes),
    timeMs: fc.integer({ min: 0, max: 9_007_199_254_740 }),
    headers: fc.array(fc.tuple(fc.string(), fc.option(bytes)), { maxLength: 4 }),
  }),
  { minLength: 1 },
);

function convert(batch: Uint8Array) {
  const header = readBatch(batch);
  return convertRecords(header, header.body, 1 << 20).records;
}

function fetched(
  spans: RecordSpans<Uint32Array>,
  offsets: readonly number[],
  bytesMax = 1 << 20,
  highWatermark = 2 ** 50,
) {
  const run = {
    ...spans,
    offsets: Float64Array.from(offsets),
    appendTimesUs: Float64Array.from(offsets, () => APPEND_TIME_MS * 1_000 + 999),
    resumeOffset: (offsets.at(-1) ?? 0) + 5,
  };
  const limits = { bytesMax, measure: measureBatch, recordsMax: 1_000 };
  return readBatches(encodeBatches(sliceOf(run, limits, highWatermark)));
}

test("a record returns unchanged, and is the same record for protobuf", () => {
  const property = fc.property(records, (sent) => {
    const spans = convert(batchOf(sent));
    const offsets = sent.map((_, at) => 2 ** 40 + 3 * at);
    const expected = sent.map((record, at) => ({ ...record, offset: offsets[at] }));
    assert.deepEqual(fetched(spans, offsets), {
      records: expected,
      position: (offsets.at(-1) ?? 0) + 5,
    });
    for (const [at, { headers, key, timeMs, value }] of sent.entries()) {
      const stored = spans.bytes.subarray(spans.starts[at], spans.ends[at]);
      assert.equal(findRecordFault(stored, 0, stored.length), undefined);
      const native = fromBinary(RecordSchema, stored);
      const text = (field: Uint8Array) => Buffer.from(field).toString("latin1");
      assert.deepEqual(
        [text(native.key), text(native.value), native.deletion, native.clientTimeUnixUs],
        [key ?? "", value ?? "", value === null, BigInt(timeMs) * 1_000n],
      );
      const pairs = native.headers.map((one) => [one.name, one.isNull ? null : text(one.value)]);
      assert.deepEqual(pairs, headers);
    }
  });
  fc.assert(property, { numRuns: 150 });
});

test("a native record has its append time unless its client time is a valid timestamp", () => {
  const times = [undefined, -1n, 2n ** 62n, 0n, 7_999n];
  const stored = times.map((clientTimeUnixUs) => {
    const record = create(RecordSchema, clientTimeUnixUs === undefined ? {} : { clientTimeUnixUs });
    // Unknown fields of each wire type follow.
    const unknown = [0x50, 200, 1, 0x59, ...Array(8).fill(18), 0x62, 1, 18, 0x6d, 18, 18, 18, 18];
    return Buffer.concat([toBinary(RecordSchema, record), Buffer.from(unknown)]);
  });
  const found = fetched(spansOf(stored), [0, 1, 2, 3, 4]).records;
  assert.deepEqual(
    found.map(({ key, timeMs, value }) => [key, value, timeMs]),
    [APPEND_TIME_MS, APPEND_TIME_MS, APPEND_TIME_MS, 0, 7].map((time) => [null, "", time]),
  );
});

test("a batch ends at its limit or at a gap of 2^31 offsets, and skips no record", () => {
  const spans = convert(batchOf(["a".repeat(100), "b", "c"]));
  const firstOnly = (found: ReturnType<typeof fetched>) => [found.records.length, found.position];
  assert.deepEqual(firstOnly(fetched(spans, [10, 20, 30], 1)), [1, 20]);
  assert.deepEqual(firstOnly(fetched(spans, [0, 2 ** 32, 2 ** 32 + 1])), [1, 2 ** 31]);
});

test("a gap at the end of the partition is left to a marker", () => {
  const spans = convert(batchOf(["a"]));
  assert.equal(fetched(spans, [10], 1_000, 16).position, 15);
  assert.equal(fetched(spans, [10], 1_000, 15).position, 11);
});

test("a client that does not hide markers gets them only below the offset that it asked for", () => {
  const gap = { offset: 74, endOffset: 77, version: 10, isFirst: true, bytesMax: 1 << 20 };
  const markersOf = (changes: Partial<typeof gap>) => {
    const batches = encodeGap({ ...gap, ...changes });
    assert.deepEqual(readBatches(batches).records, []);
    const { position, records } = readBatches(batches, { showsMarkers: true });
    return { offsets: records.map(({ offset }) => offset), position };
  };
  assert.deepEqual(markersOf({ version: 11 }), { offsets: [76], position: 77 });
  assert.deepEqual(markersOf({ version: 11, isFirst: false }), { offsets: [76], position: 77 });
  assert.deepEqual(markersOf({}), { offsets: [73, 73, 73], position: 77 });
  assert.deepEqual(markersOf({ isFirst: false }), { offsets: [], position: undefined });
  assert.deepEqual(markersOf({ offset: 0, bytesMax: 1 }), { offsets: [-1], position: 77 });
  assert.equal(markersOf({ endOffset: 2 ** 40 }).offsets.length, 1_024);
});

type Step = string | readonly [distance: number, length: number];

/** Literals and matches that a compressor could have chosen, and the text that they stand for. */
const programs = fc
  .array(fc.tuple(bytes, fc.nat(), fc.integer({ min: 4, max: 600 })), { minLength: 1 })
  .map((parts) => {
    let text = "";
    const steps: Step[] = [];
    for (const [literal, choice, length] of parts) {
      text += `${literal}.`;
      const distance = 1 + (choice % text.length);
      steps.push(`${literal}.`, [distance, length]);
      for (let left = length; left > 0; left -= 1) text += text.at(-distance);
    }
    return { steps, text: Buffer.from(text, "latin1") };
  });

function little(value: number, size: number): number[] {
  return Array.from({ length: size }, (_, at) => (value >>> (8 * at)) & 255);
}

function snappyOf(steps: readonly Step[], size: number): Buffer {
  const out = [(size & 127) | 128, ((size >> 7) & 127) | 128, size >> 14];
  for (const step of steps) {
    if (typeof step === "string") {
      const last = step.length - 1;
      out.push(...(last < 60 ? [last << 2] : [61 << 2, ...little(last, 2)]));
      out.push(...Buffer.from(step, "latin1"));
      continue;
    }
    for (let [distance, left] = step; left > 0; left -= 64) {
      const length = Math.min(left, 64);
      if (length >= 4 && length < 12 && distance < 2_048)
        out.push(1 | ((length - 4) << 2) | ((distance >> 8) << 5), distance & 255);
      else
        out.push(
          (2 + (distance & 1)) | ((length - 1) << 2),
          ...little(distance, 2 + 2 * (distance & 1)),
        );
    }
  }
  return Buffer.from(out);
}

function lz4Of(steps: readonly Step[], flags: number): Buffer {
  const rest = (length: number) =>
    length < 15 ? [] : [...Array(Math.floor((length - 15) / 255)).fill(255), (length - 15) % 255];
  const block: number[] = [];
  for (let at = 0; at < steps.length; at += 2) {
    const [literal, [distance, length]] = steps.slice(at) as [string, [number, number]];
    block.push((Math.min(literal.length, 15) << 4) | Math.min(length - 4, 15));
    block.push(...rest(literal.length), ...Buffer.from(literal, "latin1"));
    block.push(...little(distance, 2), ...rest(length - 4));
  }
  const optional = (flag: number, size: number) => Array(flags & flag ? size : 0).fill(9);
  return Buffer.from([
    ...[...little(0x184d2204, 4), 0x60 | flags, 0x70, ...optional(8, 8), 0],
    ...[...little(block.length + 1, 4), ...block, 0, ...optional(16, 4)],
    ...[...little(2 ** 31, 4), ...optional(16, 4), 0, 0, 0, 0, ...optional(4, 4)],
  ]);
}

const copy = ({ bytes }: Decompressed) => Buffer.from(bytes);

test("every codec gives the original bytes, and stops exactly at its limit", async () => {
  const decompressor = new Decompressor();
  const property = fc.asyncProperty(programs, fc.nat(7), async ({ steps, text }, flags) => {
    const raw = snappyOf(steps, text.length);
    const length = Buffer.from(little(raw.length, 4).reverse());
    const xerial = Buffer.from("\x82SNAPPY\0\0\0\0\x01\0\0\0\x01", "latin1");
    for (const [codec, compressed, copies] of [
      [GZIP, gzipSync(text), 1],
      [ZSTD, zstdCompressSync(text), 1],
      [SNAPPY, raw, 1],
      [SNAPPY, Buffer.concat([xerial, length, raw, length, raw]), 2],
      [LZ4, lz4Of(steps, flags << 2), 1],
    ] as const) {
      const expected = Buffer.concat(Array(copies).fill(text));
      const whole = await decompressor.decompress(codec, compressed, expected.length, copy);
      assert.ok(expected.equals(whole ?? assert.fail(`${codec} exceeded its limit`)));
      assert.equal(
        await decompressor.decompress(codec, compressed, expected.length - 1, copy),
        undefined,
      );
    }
  });
  await fc.assert(property, { numRuns: 40 });
});

test("gzip and zstd are bounded on the thread pool too", async () => {
  const large = Buffer.alloc(11 << 20, "abc");
  for (const [codec, compress] of [
    [GZIP, gzipSync],
    [ZSTD, zstdCompressSync],
  ] as const) {
    const decompress = (max: number) =>
      new Decompressor().decompress(codec, compress(large), max, copy);
    assert.ok(large.equals((await decompress(large.length)) ?? Buffer.alloc(0)));
    assert.equal(await decompress(1 << 20), undefined);
  }
});

test("concurrent batches do not overwrite each other's output", async () => {
  const decompressor = new Decompressor();
  const texts = ["first", "other"];
  const outputs = texts.map((text) =>
    decompressor.decompress(ZSTD, zstdCompressSync(text), 99, copy),
  );
  assert.deepEqual((await Promise.all(outputs)).map(String), texts);
});
