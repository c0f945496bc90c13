import { concat } from "../base/bytes.ts";
import { batchFrameOf } from "./batches/batch-frame.ts";
import { hasBatch, hasRecord } from "./frame.ts";
import type { StoredFrames } from "./frame-run.ts";
import { endOfFrames, expandFrames } from "./peer-frames.ts";
import type { QuarantinedRange } from "./quarantine.ts";
import { HEADER_BYTES } from "./scan.ts";

/** The offsets of a verified piece, from `from` on, that have no record. Only batches that have some are expanded. */
export async function gapsIn(
  piece: StoredFrames,
  from: number,
): Promise<readonly QuarantinedRange[]> {
  const gaps: { first: number; end: number }[] = [];
  const add = ({ first, end }: QuarantinedRange) => {
    const last = gaps.at(-1);
    if (last?.end === first) last.end = end;
    else gaps.push({ first, end });
  };
  let end = piece.firstOffset;
  for (const data of piece.frames) {
    const frame = { firstOffset: end, frames: [data] };
    end = endOfFrames(frame);
    if (end <= from || isComplete(data)) continue;
    if (hasBatch(data)) {
      for await (const part of expandFrames([frame])) (await gapsIn(part, from)).forEach(add);
    } else add({ first: Math.max(frame.firstOffset, from), end });
  }
  return gaps;
}

/** Whether the frame with this data has a record for each of its offsets. */
function isComplete(data: Uint8Array): boolean {
  if (!hasBatch(data)) return hasRecord(data);
  const frame = batchFrameOf(concat([new Uint8Array(HEADER_BYTES), data]), 0);
  return frame?.batch.recordCount === frame?.endOffset;
}
