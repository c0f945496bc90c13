/* The frames that take the place of others when records are removed from a segment without rewriting it (ADR 107). */
import { elementAt } from "../base/errors.ts";
import { KIB, toOffset } from "../base/units.ts";
import { buildBatchFrame } from "./batches/batch-builder.ts";
import {
  type BatchFrame,
  batchFrameOf,
  decodeBatchFrame,
  expandBatch,
} from "./batches/batch-frame.ts";
import {
  encodeBatchFrame,
  encodeRemoved,
  encodeRun,
  type FrameBatch,
  isOverwritten,
  newEnvelope,
  overwriteFrame,
  readHead,
  singleFrame,
} from "./frame.ts";
import { HEADER_BYTES } from "./scan.ts";
import { eachFrame, type StoredRuns } from "./stored-runs.ts";

export type IsRemoved = (offset: number) => boolean;

/**
 * The levels of zstd at which a batch is encoded until it fits, each for batches up to a decoded size. A producer may have
 * compressed better than the server does, and a small record may free less than its gap takes in the supplement.
 */
const ATTEMPTS = [
  { level: 1, bytesMax: Number.POSITIVE_INFINITY },
  { level: 6, bytesMax: Number.POSITIVE_INFINITY },
  { level: 13, bytesMax: 512 * KIB },
  { level: 18, bytesMax: 128 * KIB },
];

/** Shared by all calls, which are synchronous. */
const envelope = newEnvelope();

/** The share of a frame's records that are removed. It is 0 for a frame without records. @throws STORE_CORRUPT */
export function removedShareOf({ bytes, firstOffset }: FrameBatch, isRemoved: IsRemoved): number {
  const frame = batchFrameOf(bytes, firstOffset);
  if (frame === undefined) {
    readHead(bytes, HEADER_BYTES, bytes.length, envelope);
    return envelope.isRecord && isRemoved(firstOffset) ? 1 : 0;
  }
  const { count, recordCount } = frame.batch;
  const offsets = recordCount < count ? decodeBatchFrame(frame).offsets : undefined;
  let removedCount = 0;
  for (let at = 0; at < recordCount; at += 1)
    if (isRemoved(offsets?.[at] ?? firstOffset + at)) removedCount += 1;
  return removedCount / recordCount;
}

/**
 * A frame of the same size without the removed records, of which `old` must have one.
 * @returns undefined if the other records do not fit
 * @throws STORE_CORRUPT
 */
export function replacementOf(old: FrameBatch, isRemoved: IsRemoved): Uint8Array | undefined {
  const { bytes, firstOffset } = old;
  const frame = batchFrameOf(bytes, firstOffset);
  if (frame === undefined) return overwriteFrame(bytes, firstOffset);
  const parts = partsWithout(frame, isRemoved);
  if (parts.every(({ offsets }) => offsets !== undefined))
    return overwriteFrame(bytes, firstOffset);
  const partBytes = parts.reduce((sum, part) => sum + part.bytes.length, 0);
  for (const { level, bytesMax } of ATTEMPTS) {
    if (partBytes > bytesMax) break;
    const built = buildBatchFrame(parts, partBytes, level).bytes;
    readHead(built, HEADER_BYTES, built.length, envelope);
    const replacement = overwriteFrame(bytes, firstOffset, built.subarray(envelope.bodyAt));
    if (replacement !== undefined) return replacement;
  }
  return undefined;
}

/** The ordinary frames of a batch, with a run in the place of each removed record. */
function partsWithout(frame: BatchFrame, isRemoved: IsRemoved): FrameBatch[] {
  return eachFrame(expandBatch(decodeBatchFrame(frame))).map((part) => {
    const { bytes, firstOffset: offset } = part;
    readHead(bytes, HEADER_BYTES, bytes.length, envelope);
    if (!envelope.isRecord || !isRemoved(offset)) return part;
    const run = { ...envelope, lastOfEntry: envelope.isLastOfEntry, offset, count: 1 };
    return singleFrame(encodeRun(run), offset);
  });
}

/** The frame as it would be if its records had been removed by a rewrite. @param bytes one sound frame */
export function withoutPadding(bytes: Uint8Array, firstOffset: number): Uint8Array {
  if (!isOverwritten(bytes, HEADER_BYTES)) return bytes;
  const offset = toOffset(firstOffset);
  const frame = batchFrameOf(bytes, firstOffset);
  if (frame !== undefined) return encodeBatchFrame({ ...frame, offset }, frame.batch).bytes;
  readHead(bytes, HEADER_BYTES, bytes.length, envelope);
  const run = { ...envelope, lastOfEntry: envelope.isLastOfEntry, offset };
  return (envelope.isRun ? undefined : encodeRemoved(run)) ?? encodeRun(run);
}

/** What overwriting has left unused in a frame: the padding of a batch, and all of any other. */
export function deadBytesOf(bytes: Uint8Array, firstOffset: number): number {
  if (!isOverwritten(bytes, HEADER_BYTES)) return 0;
  const frame = batchFrameOf(bytes, firstOffset);
  if (frame === undefined) return bytes.length;
  readHead(bytes, HEADER_BYTES, bytes.length, envelope);
  return bytes.length - envelope.bodyAt - frame.batch.bytes.length;
}

/** The sum of {@link deadBytesOf}. */
export function deadBytesIn({ bytes, ends, offsets }: StoredRuns): number {
  let [sum, start] = [0, 0];
  for (const [at, end] of ends.entries()) {
    if (isOverwritten(bytes, start + HEADER_BYTES))
      sum += deadBytesOf(bytes.subarray(start, end), elementAt(offsets, at));
    start = end;
  }
  return sum;
}
