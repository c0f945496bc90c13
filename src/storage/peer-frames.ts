/*
 * Frames as one replica sends them to another. A piece has either batch frames or other frames. Batches stay compressed
 * and consecutive removed records share a frame, so a copy costs what the original does.
 */
import { elementAt } from "../base/errors.ts";
import { MIB, toOffset } from "../base/units.ts";
import { decodeBatchFrame, leadingBatchFrames } from "./batches/batch-frame.ts";
import { framesOfBatch } from "./batches/batch-reads.ts";
import {
  encodeRun,
  type FrameBatch,
  hasBatch,
  hasRecord,
  hasRun,
  isOverwritten,
  newEnvelope,
  type RemovedRun,
  readHead,
} from "./frame.ts";
import { copiedBatch, notSound, type StoredFrames, withHeaders } from "./frame-run.ts";
import type { FrameRange } from "./read-types.ts";
import { HEADER_BYTES } from "./scan.ts";
import {
  batchOfRuns,
  eachFrame,
  framePerOffset,
  type StoredRuns,
  splitFrames,
} from "./stored-runs.ts";

type Pieces = AsyncIterable<StoredFrames> | Iterable<StoredFrames>;

const EXPANDED_LIMITS = { bytesMax: MIB, recordsMax: 16_384 };

/** Shared by all calls, which are synchronous. */
const envelope = newEnvelope();

/** The first `count` frames of `range`, without their headers. */
export function toPeerFrames(
  { bytes, ends, first }: Pick<FrameRange, "first"> & Pick<StoredRuns, "bytes" | "ends">,
  count = ends.length,
): StoredFrames {
  const frames = Array.from({ length: count }, (_, at) =>
    bytes.subarray((at === 0 ? 0 : elementAt(ends, at - 1)) + HEADER_BYTES, ends[at]),
  );
  return { firstOffset: first, frames };
}

/** Turns removed records that have a frame each into runs. The placeholders of an offline repair stay. */
export function joinRemoved(piece: StoredFrames): StoredFrames {
  if (piece.frames.every(hasRecord)) return piece;
  const parts: (Uint8Array | RemovedRun)[] = [];
  let offset = toOffset(piece.firstOffset);
  for (const data of piece.frames) {
    readHead(data, 0, data.length, envelope);
    const { appendTimeUs, bodyAt, count, isLastOfEntry: lastOfEntry, raftIndex } = envelope;
    const mark = { appendTimeUs, lastOfEntry, raftIndex };
    const last = parts.at(-1);
    if (envelope.isRecord || (bodyAt < data.length && !isOverwritten(data))) parts.push(data);
    else if (last === undefined || last instanceof Uint8Array)
      parts.push({ ...mark, offset, count });
    else parts[parts.length - 1] = { ...mark, offset: last.offset, count: last.count + count };
    offset = toOffset(offset + count);
  }
  const frames = parts.map((part) =>
    part instanceof Uint8Array ? part : encodeRun(part).subarray(HEADER_BYTES),
  );
  return { ...piece, frames };
}

function hasBatches({ frames: [first] }: StoredFrames): boolean {
  return first !== undefined && hasBatch(first);
}

export function hasRuns({ frames }: StoredFrames): boolean {
  return frames.some(hasRun);
}

/** The offset after a piece whose frames are sound. */
export function endOfFrames(piece: StoredFrames): number {
  return piece.frames.reduce((offset, data) => {
    if (!hasRun(data) && !hasBatch(data)) return offset + 1;
    readHead(data, 0, data.length, envelope);
    return offset + envelope.count;
  }, piece.firstOffset);
}

/** Verifies a piece, and returns it as a log takes it. @throws MESSAGE_INVALID, also unless it begins at `wantedFirst` */
export function copiedBatches(piece: StoredFrames, wantedFirst: number): FrameBatch[] {
  if (piece.firstOffset !== wantedFirst)
    throw notSound(piece.firstOffset, `expected offset ${wantedFirst}`);
  if (hasBatches(piece)) return eachFrame(verified(piece));
  return [hasRuns(piece) ? batchOfRuns(verified(piece)) : copiedBatch(piece)];
}

/** The same pieces with one frame for each removed record. @throws MESSAGE_INVALID */
export async function* expandRuns(pieces: Pieces): AsyncGenerator<StoredFrames, void, void> {
  for await (const piece of pieces) {
    if (!hasRuns(piece)) {
      yield piece;
      continue;
    }
    const stored = verified(piece);
    for (let [next, end] = [piece.firstOffset, endOfFrames(piece)]; next < end;) {
      const range = framePerOffset(stored, toOffset(next), EXPANDED_LIMITS);
      yield toPeerFrames(range);
      next += range.ends.length;
    }
  }
}

/** The same pieces with one frame for each offset. @throws MESSAGE_INVALID, STORE_CORRUPT */
export function expandFrames(pieces: Pieces): AsyncGenerator<StoredFrames, void, void> {
  return expandBatches(expandRuns(pieces));
}

/** The same pieces with one frame for each offset of a batch. @throws as {@link expandFrames} */
export async function* expandBatches(pieces: Pieces): AsyncGenerator<StoredFrames, void, void> {
  for await (const piece of pieces) {
    if (!hasBatches(piece)) {
      yield piece;
      continue;
    }
    for (const frame of leadingBatchFrames(verified(piece))) {
      const batch = decodeBatchFrame(frame);
      for (let next = batch.firstOffset; next < batch.endOffset;) {
        const range = framesOfBatch(batch, toOffset(next), EXPANDED_LIMITS);
        yield toPeerFrames(range);
        next += range.ends.length;
      }
    }
  }
}

/** @throws MESSAGE_INVALID */
function verified(piece: StoredFrames): StoredRuns {
  const stored = splitFrames(withHeaders(piece).bytes, piece.firstOffset);
  const end = elementAt(stored.offsets, stored.ends.length);
  if (stored.ends.length < piece.frames.length) throw notSound(end, "checksum mismatch");
  if (!Number.isSafeInteger(end)) throw notSound(piece.firstOffset, "the offset is out of range");
  if (piece.frames.some((data) => hasBatch(data) !== hasBatches(piece)))
    throw notSound(piece.firstOffset, "batch frames are mixed with other frames");
  return stored;
}
