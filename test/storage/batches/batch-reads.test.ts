import assert from "node:assert/strict";
import { test } from "node:test";
import { MIB, toOffset } from "../../../src/base/units.ts";
import { decodeBatchFrame, leadingBatchFrames } from "../../../src/storage/batches/batch-frame.ts";
import { runOfBatches, stretchesOf } from "../../../src/storage/batches/batch-reads.ts";
import { encodeRun } from "../../../src/storage/frame.ts";
import { splitFrames } from "../../../src/storage/stored-runs.ts";
import { batchFrameAt, MARK } from "./frames.ts";

/** The offsets 10 to 34: a batch, five removed records, and another batch. */
function storedFrames() {
  const removed = encodeRun({ ...MARK, offset: toOffset(20), count: 5 });
  return splitFrames(
    Buffer.concat([...batchFrameAt(10).parts, removed, ...batchFrameAt(25).parts]),
    10,
  );
}

test("the leading batch frames end at the first ordinary frame", () => {
  assert.deepEqual(
    leadingBatchFrames(storedFrames()).map(({ firstOffset }) => firstOffset),
    [10],
  );
});

test("a read continues with the later batches that fit completely, and decodes only those", (t) => {
  const read = (recordsMax: number) => {
    const decode = t.mock.fn(decodeBatchFrame);
    const later = stretchesOf(storedFrames(), decode);
    const { count, resumeOffset } = runOfBatches(
      decodeBatchFrame(batchFrameAt(0)),
      toOffset(8),
      { bytesMax: MIB, recordsMax },
      later,
    );
    return { count, resumeOffset, decoded: decode.mock.callCount() };
  };
  assert.deepEqual(read(21), { count: 12, resumeOffset: 25, decoded: 1 });
  assert.deepEqual(read(22), { count: 22, resumeOffset: 35, decoded: 2 });
});
