import { concat } from "../base/bytes.ts";
import { batchFrameOf } from "./batches/batch-frame.ts";
import { hasBatch, hasRecord } from "./frame.ts";
import type { StoredFrames } from "./frame-run.ts";
import { endOfFrames, expandFrames } from "./peer-frames.ts";
import type { QuarantinedRange } from "./quarantine.ts";
import { HEADER_BYTES } from "./scan.ts";

/** The offsets of a verified piece, from `from` on, that have no record. Batches are decoded only if there are any. */
export async function gapsIn(
  piece: StoredFrames,
  from: number,
): Promise<readonly QuarantinedRange[]> {
  if (endOfFrames(piece) <= from || piece.frames.every(isComplete)) return [];
  const gaps: { first: number; end: number }[] = [];
  for await (const { firstOffset, frames } of expandFrames([piece])) {
    for (const [at, data] of frames.entries()) {
      const offset = firstOffset + at;
      if (offset < from || hasRecord(data)) continue;
      const last = gaps.at(-1);
      if (last?.end === offset) last.end += 1;
      else gaps.push({ first: offset, end: offset + 1 });
    }
  }
  return gaps;
}

/** Whether the frame with this data has a record for each of its offsets. */
function isComplete(data: Uint8Array): boolean {
  if (!hasBatch(data)) return hasRecord(data);
  const frame = batchFrameOf(concat([new Uint8Array(HEADER_BYTES), data]), 0);
  return frame?.batch.recordCount === frame?.endOffset;
}
