import assert from "node:assert/strict";
import { toOffset } from "../../../src/base/units.ts";
import { batchFrameOf } from "../../../src/storage/batches/batch-frame.ts";
import { encodeBatchFrame } from "../../../src/storage/frame.ts";
import { keptBatch } from "../../support/stored-batches.ts";

export const MARK = { raftIndex: 2, appendTimeUs: 1, lastOfEntry: true };

/** A batch frame with ten records. */
export function batchFrameAt(offset: number, valueBytes = 500) {
  const { stored } = keptBatch(Array(10).fill("x".repeat(valueBytes)));
  const { bytes } = encodeBatchFrame({ ...MARK, offset: toOffset(offset) }, stored);
  return batchFrameOf(bytes, offset) ?? assert.fail("It is no batch frame");
}
