// @runtimes bun node

import assert from "node:assert/strict";
import { randomFillSync } from "node:crypto";
import { test } from "node:test";
import { poisoningPool } from "../../src/base/buffer-pool.ts";
import { concat, MalformedBytesError, spansOf } from "../../src/base/bytes.ts";
import { toOffset } from "../../src/base/units.ts";
import { compressZstd } from "../../src/platform/codecs/zstd.ts";
import { crc32 } from "../../src/platform/crc32.ts";
import { decodeRecord, encodeBatch, encodeRemoved, encodeRun } from "../../src/storage/frame.ts";
import {
  blockRecordCount,
  COMPRESSED_CONTENT_BYTES_MAX,
  compressBlock,
  decodeBlock,
  decompressBlock,
  encodeBlock,
  framesOfBlock,
} from "../../src/storage/record-block.ts";
import { HEADER_BYTES } from "../../src/storage/scan.ts";
import { compressedBy } from "../support/compressed-blocks.ts";
import fc from "../support/fast-check.ts";

interface Row {
  /** Removed records before it. */
  readonly gap: number;
  readonly timeUs: number;
  readonly body: Uint8Array;
}

const rows: fc.Arbitrary<Row[]> = fc.array(
  fc.record({
    gap: fc.oneof(fc.constant(0), fc.nat({ max: 3 })),
    timeUs: fc.oneof(fc.constant(5), fc.nat({ max: 2 ** 50 })),
    body: fc.uint8Array({ maxLength: 20 }),
  }),
  { maxLength: 20 },
);

function blockOf(firstOffset: number, all: readonly Row[], gapAfter: number) {
  let next = firstOffset;
  const offsets = all.map(({ gap }) => {
    next += gap + 1;
    return next - 1;
  });
  return {
    ...spansOf(all.map(({ body }) => body)),
    offsets: Float64Array.from(offsets),
    appendTimesUs: Float64Array.from(all, ({ timeUs }) => timeUs),
    firstOffset,
    endOffset: next + gapAfter,
  };
}

test("a block gives back what was put in, and its frames are those of a log", () => {
  fc.assert(
    fc.property(fc.nat({ max: 2 ** 40 }), rows, fc.nat({ max: 3 }), (first, all, gapAfter) => {
      const block = blockOf(first, all, gapAfter);
      const found = decodeBlock(encodeBlock(block));
      assert.deepEqual([found.firstOffset, found.endOffset], [first, block.endOffset]);
      const { bytes, ends, count } = framesOfBlock(found, 7);
      assert.equal(count, block.endOffset - first);
      let start = 0;
      let at = 0;
      for (const [place, end] of ends.entries()) {
        const offset = toOffset(first + place);
        const record = decodeRecord(bytes.subarray(start + HEADER_BYTES, end), offset);
        start = end;
        assert.deepEqual([record.raftIndex, record.lastOfEntry], [7, place === count - 1]);
        if (record.kind === "removed") continue;
        const { timeUs, body } = all[at] ?? { timeUs: -1, body: undefined };
        assert.deepEqual([offset, record.appendTimeUs], [block.offsets[at], timeUs]);
        assert.deepEqual(Uint8Array.from(record.body), body);
        at += 1;
      }
      assert.equal(at, all.length);
    }),
  );
});

test("frames in a reused buffer are those that an append or a compaction would write", () => {
  const buffers = poisoningPool();
  fc.assert(
    fc.property(rows, fc.nat({ max: 300 }), fc.boolean(), (all, gapAfter, usesRuns) => {
      const block = blockOf(5, all, gapAfter);
      const expected: Uint8Array[] = [];
      const offsets = [5];
      const removeTo = (end: number, appendTimeUs: number) => {
        for (let next = offsets.at(-1) ?? 0; next < end; next = offsets.at(-1) ?? 0) {
          const count = usesRuns ? end - next : 1;
          const lastOfEntry = next + count === block.endOffset;
          const mark = { offset: toOffset(next), raftIndex: 300, appendTimeUs, lastOfEntry };
          const frame = usesRuns ? encodeRun({ ...mark, count }) : encodeRemoved(mark);
          expected.push(frame ?? assert.fail());
          offsets.push(next + count);
        }
      };
      for (const [at, { timeUs: appendTimeUs, body }] of all.entries()) {
        const firstOffset = toOffset(block.offsets[at] ?? -1);
        removeTo(firstOffset, appendTimeUs);
        const isContinued = firstOffset + 1 < block.endOffset;
        const batch = { firstOffset, raftIndex: 300, appendTimeUs, isContinued };
        expected.push(encodeBatch({ ...batch, records: spansOf([body]) }).bytes);
        offsets.push(firstOffset + 1);
      }
      removeTo(block.endOffset, all.at(-1)?.timeUs ?? 0);
      const frames = framesOfBlock(decodeBlock(encodeBlock(block)), 300, usesRuns, buffers);
      assert.deepEqual(frames.bytes, concat(expected));
      const hasRuns = usesRuns && all.length < frames.count;
      assert.deepEqual(frames.offsets, hasRuns ? offsets : undefined);
      frames.buffer?.release();
    }),
  );
});

test("damaged bytes are refused, also when their checksum was made to fit", () => {
  fc.assert(
    fc.property(rows, fc.nat(), fc.integer({ min: 1, max: 255 }), (all, place, change) => {
      const bytes = encodeBlock(blockOf(3, all, 0));
      const at = place % bytes.length;
      const changed = Uint8Array.from(bytes);
      changed[at] = (changed[at] ?? 0) ^ change;
      assert.throws(() => decodeBlock(changed), MalformedBytesError);
      const rest = changed.subarray(4);
      const crc = new Uint8Array(4);
      new DataView(crc.buffer).setUint32(0, crc32(rest), true);
      try {
        const { offsets, count, endOffset } = decodeBlock(concat([crc, rest]));
        assert.ok(count === 0 || (offsets[count - 1] ?? 0) < endOffset);
      } catch (error) {
        assert.ok(error instanceof MalformedBytesError, `${error}`);
      }
    }),
    { numRuns: 2_000 },
  );
});

function filled(count: number, bodyBytes: number, byte = 0): Uint8Array {
  const row = { gap: 0, timeUs: 5, body: new Uint8Array(bodyBytes).fill(byte) };
  return encodeBlock(blockOf(0, Array(count).fill(row), 0));
}

test("a compressed block has the same records, which outlast the next decompression", () => {
  const other = compressBlock(filled(1, 2_000, 9));
  fc.assert(
    fc.property(fc.nat({ max: 2 ** 40 }), rows, (first, some) => {
      const all = [...some, { gap: 0, timeUs: 5, body: new Uint8Array(500) }];
      const plain = encodeBlock(blockOf(first, all, 1));
      const compressed = compressBlock(plain);
      const found = decodeBlock(compressed);
      decodeBlock(other);
      assert.deepEqual(found, { ...decodeBlock(plain), isCompressed: true });
      assert.deepEqual(decompressBlock(compressed), plain);
    }),
  );
  assert.equal(blockRecordCount(compressBlock(filled(8_000, 1))), 8_000);
});

test("a block stays uncompressed if it would not shrink, or exceeds the limit of compressed ones", () => {
  for (const plain of [filled(0, 0), filled(1, 5), filled(1, COMPRESSED_CONTENT_BYTES_MAX)])
    assert.equal(compressBlock(plain), plain);
  // The record's three numbers take five bytes.
  const largest = compressBlock(filled(1, COMPRESSED_CONTENT_BYTES_MAX - 5));
  assert.ok(decodeBlock(largest).isCompressed);
  const body = new Uint8Array(COMPRESSED_CONTENT_BYTES_MAX - 5);
  randomFillSync(body, 10_000);
  const dense = compressBlock(encodeBlock(blockOf(0, [{ gap: 0, timeUs: 5, body }], 0)));
  assert.ok(
    decodeBlock(dense).isCompressed,
    "the decoder has room for the largest input and output",
  );
});

test("a compressed block is refused if it is too large, or differs from its header", () => {
  const plain = filled(1, 1_000);
  assert.equal(decodeBlock(compressedBy(plain, compressZstd)).count, 1);
  for (const bytes of [
    compressedBy(filled(1, COMPRESSED_CONTENT_BYTES_MAX), compressZstd),
    compressedBy(filled(8_193, 0), compressZstd),
    compressedBy(plain, compressZstd, { contentBytes: 1_003 }),
    compressedBy(plain, compressZstd, { contentBytes: 1_005 }),
    compressedBy(plain, compressZstd, { contentBytes: 0, count: 0 }),
    compressedBy(plain, (content) => compressZstd(content).subarray(0, -1)),
    compressedBy(plain, (content) => content),
  ])
    assert.throws(() => decodeBlock(bytes), MalformedBytesError);
});
