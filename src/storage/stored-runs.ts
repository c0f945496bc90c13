// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds
import { concat, readU64, viewOf } from "../base/bytes.ts";
import { type Offset, toOffset } from "../base/units.ts";
import {
  encodeRemoved,
  encodeRun,
  type FrameBatch,
  newEnvelope,
  readEnvelope,
  readHead,
  singleFrame,
} from "./frame.ts";
import type { FrameLimits, FrameRange } from "./read-types.ts";
import { HEADER_BYTES, RECORD_BYTES_MAX } from "./scan.ts";

/** Whole frames as a sparse segment has them: one may cover a run of removed records, or a batch. */
export interface StoredRuns {
  readonly bytes: Uint8Array;
  /** Of each frame: the first offset that it stands for. One more at the end: the offset after the last. */
  readonly offsets: readonly number[];
  /** Where each frame ends in `bytes`. */
  readonly ends: FrameBatch["ends"];
}

/** The same with the byte in the store where the first one begins. */
export interface PlacedRuns extends StoredRuns {
  readonly position: number;
}

/** Where a frame begins, and the first offset that it stands for. */
export interface Place {
  readonly offset: number;
  readonly position: number;
}

/** Shared by all calls, which are synchronous. */
const envelope = newEnvelope();
const frame = { start: 0, end: 0, offset: 0 };

/** The sound frames at the front of `bytes`, of which the first stands for `first`. */
export function splitFrames(bytes: Uint8Array, first: number): StoredRuns {
  const view = viewOf(bytes);
  const offsets = [first];
  const ends: number[] = [];
  for (let at = 0, offset = first; at + HEADER_BYTES <= bytes.length; at = frame.end) {
    const length = readU64(view, at);
    frame.start = at + HEADER_BYTES;
    frame.end = frame.start + length;
    frame.offset = offset;
    if (length > RECORD_BYTES_MAX || frame.end > bytes.length) break;
    if (readEnvelope(bytes, frame, envelope) !== "valid") break;
    offset += envelope.count;
    offsets.push(offset);
    ends.push(frame.end);
  }
  return { bytes, offsets, ends };
}

/** One frame for each offset from `from` on, as far as `limits` allow, and up to the first batch frame. */
export function framePerOffset(stored: StoredRuns, from: Offset, limits: FrameLimits): FrameRange {
  const end = Math.min(from + limits.recordsMax, limits.end ?? Number.POSITIVE_INFINITY);
  const parts: Uint8Array[] = [];
  const ends: number[] = [];
  let bytes = 0;
  let start = 0;
  for (const [at, frameEnd] of stored.ends.entries()) {
    const first = stored.offsets[at]!;
    const last = Math.min(stored.offsets[at + 1]!, end);
    readHead(stored.bytes, start + HEADER_BYTES, frameEnd, envelope);
    if (envelope.isBatch) break;
    const { count, raftIndex, appendTimeUs, isLastOfEntry: lastOfEntry, isRun } = envelope;
    for (let offset = Math.max(first, from); offset < last; offset += 1) {
      const part = isRun
        ? encodeRemoved({ offset: toOffset(offset), raftIndex, appendTimeUs, lastOfEntry })
        : stored.bytes.subarray(start, frameEnd);
      if (part === undefined || (ends.length > 0 && bytes + part.length > limits.bytesMax)) break;
      parts.push(part);
      bytes += part.length;
      ends.push(bytes);
    }
    if (first + count > from + ends.length) break;
    start = frameEnd;
  }
  return { bytes: concat(parts), first: from, ends };
}

/** The frames of the offsets [from, end), up to the first batch frame. A run that crosses either bound is shortened. */
export function framesBetween(
  stored: StoredRuns,
  from: number,
  end = Number.POSITIVE_INFINITY,
): StoredRuns & FrameRange {
  const parts: Uint8Array[] = [];
  const [offsets, ends]: [number[], number[]] = [[from], []];
  for (let at = 0; at < stored.ends.length && stored.offsets[at]! < end; at += 1) {
    const offset = toOffset(Math.max(from, stored.offsets[at]!));
    const count = Math.min(end, stored.offsets[at + 1]!) - offset;
    if (count <= 0) continue;
    const bytes = stored.bytes.subarray(at === 0 ? 0 : stored.ends[at - 1]!, stored.ends[at]);
    readHead(bytes, HEADER_BYTES, bytes.length, envelope);
    if (envelope.isBatch) break;
    const part =
      count === envelope.count
        ? bytes
        : encodeRun({ ...envelope, lastOfEntry: envelope.isLastOfEntry, offset, count });
    parts.push(part);
    offsets.push(offset + count);
    ends.push((ends.at(-1) ?? 0) + part.length);
  }
  return { bytes: concat(parts), first: toOffset(from), offsets, ends };
}

/** The frames of `stored` from `from` on, as `Log.readFrames` returns them. */
export function framesFrom(stored: StoredRuns, from: Offset, limits: FrameLimits): FrameRange {
  if (limits.keepsRuns !== true) return framePerOffset(stored, from, limits);
  const end = Math.min(from + limits.recordsMax, limits.end ?? Number.POSITIVE_INFINITY);
  return framesBetween(stored, from, end);
}

/** @param stored has no batch frame */
export function batchOfRuns({ bytes, ends, offsets }: StoredRuns): FrameBatch {
  const firstOffset = toOffset(offsets[0]!);
  return { bytes, ends, offsets, firstOffset, count: offsets.at(-1)! - firstOffset };
}

/** The frames of a batch that has runs; undefined for any other batch. */
export function runsOf({ bytes, ends, offsets }: FrameBatch): StoredRuns | undefined {
  return offsets && { bytes, ends, offsets };
}

export function eachFrame({ bytes, ends, offsets }: StoredRuns): FrameBatch[] {
  return Array.from(ends, (end, at) =>
    singleFrame(bytes.subarray(at === 0 ? 0 : ends[at - 1]!, end), offsets[at]!),
  );
}
