import assert from "node:assert/strict";
import { test } from "node:test";
import { KIB, toOffset } from "../../../src/base/units.ts";
import { BatchBuilder } from "../../../src/storage/batches/batch-builder.ts";
import {
  batchFrameOf,
  decodeBatchFrame,
  expandBatch,
} from "../../../src/storage/batches/batch-frame.ts";
import { KEPT_BYTES_MAX } from "../../../src/storage/batches/stored-batch.ts";
import {
  encodeBatch,
  encodeRun,
  type FrameBatch,
  singleFrame,
} from "../../../src/storage/frame.ts";
import { encodeRecords } from "../../../src/topics/records/record.ts";
import { batchFrameAt, MARK } from "./frames.ts";

/** Encodes a frame at an offset. */
type Frame = (offset: number) => Uint8Array;

function record(valueBytes = KIB, isContinued = false): Frame {
  const records = encodeRecords([{ value: new Uint8Array(valueBytes) }]);
  return (offset) =>
    encodeBatch({ ...MARK, firstOffset: toOffset(offset), records, isContinued }).bytes;
}

function removed(count: number): Frame {
  return (offset) => encodeRun({ ...MARK, offset: toOffset(offset), count });
}

function build(frames: Frame[]): FrameBatch[] {
  const emitted: FrameBatch[] = [];
  const builder = new BatchBuilder((frame) => emitted.push(frame));
  let offset = 0;
  for (const encode of frames) {
    const frame = singleFrame(encode(offset), offset);
    builder.add(frame);
    offset += frame.count;
  }
  builder.flush();
  return emitted;
}

const CASES: [behaviour: string, frames: Frame[], emitted: string][] = [
  [
    "a batch covers the removed records between its own",
    [record(), removed(5), record()],
    "batch 7",
  ],
  [
    "a batch begins and ends with a record",
    [removed(2), record(), removed(3)],
    "frame 2, batch 1, frame 3",
  ],
  [
    "records stay as they are if a batch would be larger",
    [record(1), record(1)],
    "frame 1, frame 1",
  ],
  ["a batch takes 64 KiB of frames", Array(3).fill(record(30 * KIB)), "batch 2, batch 1"],
  [
    "a batch covers 65,536 offsets",
    [record(), removed(65_534), record(), record()],
    "batch 65536, batch 1",
  ],
  ["a large record gets its own batch", [record(), record(300 * KIB)], "batch 1, batch 1"],
  ["a record that exceeds the largest batch stays as it is", [record(KEPT_BYTES_MAX)], "frame 1"],
  [
    "an existing batch stays as it is",
    [record(), (at) => Buffer.concat(batchFrameAt(at).parts), record()],
    "batch 1, batch 10, batch 1",
  ],
];

for (const [behaviour, frames, expected] of CASES)
  test(behaviour, () => {
    const emitted = build(frames).map(
      ({ count, isBatch }) => `${isBatch ? "batch" : "frame"} ${count}`,
    );
    assert.equal(emitted.join(", "), expected);
  });

test("the records of one entry share a span", () => {
  const [{ bytes } = assert.fail()] = build([record(KIB, true), record(), record()]);
  const { spans } = decodeBatchFrame(batchFrameOf(bytes, 0) ?? assert.fail());
  assert.deepEqual(
    spans.map(({ count }) => count),
    [2, 1],
  );
});

test("a batch expands to the frames from which it was built", () => {
  const [{ bytes } = assert.fail()] = build([record(), removed(5), record(2 * KIB)]);
  const expanded = expandBatch(decodeBatchFrame(batchFrameOf(bytes, 0) ?? assert.fail()));
  assert.deepEqual(
    Buffer.from(expanded.bytes),
    Buffer.concat([record()(0), removed(5)(1), record(2 * KIB)(6)]),
  );
});
