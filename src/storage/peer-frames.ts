/* Frames as one replica sends them to another. Whole batch frames are among them, so a copy stays compressed. */
import { writeU32 } from "../base/bytes.ts";
import { elementAt } from "../base/errors.ts";
import { MIB, toOffset } from "../base/units.ts";
import { type BatchFrame, decodeBatchFrame, leadingBatchFrames } from "./batches/batch-frame.ts";
import { framesOfBatch } from "./batches/batch-reads.ts";
import { type FrameBatch, hasBatch, newEnvelope, readHead, singleFrame } from "./frame.ts";
import { copiedBatch, notSound, type StoredFrames } from "./frame-run.ts";
import type { FrameRange } from "./read-types.ts";
import { HEADER_BYTES } from "./scan.ts";
import { splitFrames } from "./stored-runs.ts";

const EXPANDED_LIMITS = { bytesMax: MIB, recordsMax: 16_384 };

/** Shared by all calls, which are synchronous. */
const envelope = newEnvelope();

/** The first `count` frames of `range`, without their headers. */
export function toPeerFrames(
  { bytes, ends, first }: FrameRange,
  count = ends.length,
): StoredFrames {
  const frames = Array.from({ length: count }, (_, at) =>
    bytes.subarray((at === 0 ? 0 : elementAt(ends, at - 1)) + HEADER_BYTES, ends[at]),
  );
  return { firstOffset: first, frames };
}

function hasBatches({ frames: [first] }: StoredFrames): boolean {
  return first !== undefined && hasBatch(first);
}

/** The offset after a piece whose frames are sound. */
export function endOfFrames(piece: StoredFrames): number {
  if (!hasBatches(piece)) return piece.firstOffset + piece.frames.length;
  return piece.frames.reduce((offset, data) => {
    readHead(data, 0, data.length, envelope);
    return offset + envelope.count;
  }, piece.firstOffset);
}

/** Verifies a piece, and returns it as a log takes it. @throws MESSAGE_INVALID, also unless it begins at `wantedFirst` */
export function copiedBatches(piece: StoredFrames, wantedFirst: number): FrameBatch[] {
  if (!hasBatches(piece) || piece.firstOffset !== wantedFirst)
    return [copiedBatch(piece, wantedFirst)];
  return verifiedBatchFrames(piece).map(({ bytes, firstOffset }) =>
    singleFrame(bytes, firstOffset),
  );
}

/** The same pieces with one frame for each offset. @throws MESSAGE_INVALID, STORE_CORRUPT */
export async function* expandFrames(
  pieces: AsyncIterable<StoredFrames> | Iterable<StoredFrames>,
): AsyncGenerator<StoredFrames, void, void> {
  for await (const piece of pieces) {
    if (!hasBatches(piece)) {
      yield piece;
      continue;
    }
    for (const frame of verifiedBatchFrames(piece)) {
      const batch = decodeBatchFrame(frame);
      for (let next = batch.firstOffset; next < batch.endOffset; ) {
        const range = framesOfBatch(batch, toOffset(next), EXPANDED_LIMITS);
        yield toPeerFrames(range);
        next += range.ends.length;
      }
    }
  }
}

function verifiedBatchFrames({ firstOffset, frames }: StoredFrames): BatchFrame[] {
  let offset = firstOffset;
  return frames.map((data) => {
    const bytes = new Uint8Array(HEADER_BYTES + data.length);
    writeU32(bytes, 0, data.length);
    bytes.set(data, HEADER_BYTES);
    const [frame] = leadingBatchFrames(splitFrames(bytes, offset));
    if (frame === undefined) throw notSound(offset, "checksum mismatch");
    offset = frame.endOffset;
    return frame;
  });
}
