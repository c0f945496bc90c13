// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds
/* Gives the readers of a log the same results from batch frames as from ordinary ones. Their limits count decoded sizes. */

import type { Offset } from "../../base/units.ts";
import { toOffset } from "../../base/units.ts";
import { countAllocation } from "../../platform/allocations.ts";
import { copyBytes } from "../../platform/copy-bytes.ts";
import type { FrameBatch } from "../frame.ts";
import { hasBatch } from "../frame.ts";
import { decodeFrames, type FrameRun, newRunArrays } from "../frame-run.ts";
import { giveBackReadBuffer, takeReadBuffer } from "../read-buffers.ts";
import type { FrameLimits, FrameRange } from "../read-types.ts";
import { HEADER_BYTES } from "../scan.ts";
import type { StoredRuns } from "../stored-runs.ts";
import { framesFrom } from "../stored-runs.ts";
import type { RecordRange } from "./batch-frame.ts";
import {
  type BatchFrame,
  type BatchPart,
  batchFrameOf,
  type DecodedBatch,
  decodeBatchFrame,
  expandBatch,
  partOfBatch,
} from "./batch-frame.ts";
import { decodedBytesOf } from "./stored-batch.ts";

/** The ordinary frames of `batch` from `from` on, as far as `limits` allow; at least one. */
export function framesOfBatch(batch: DecodedBatch, from: Offset, limits: FrameLimits): FrameRange {
  const { resumeOffset } = partOfBatch(batch, from, limits);
  const expanded = expandBatch(batch, from, resumeOffset);
  countAllocation(expanded.bytes.length);
  return framesFrom(expanded, from, limits);
}

/** One batch frame, or the ordinary frames between two of them. */
interface Stretch {
  readonly firstOffset: number;
  readonly endOffset: number;
  readonly recordCount: number;
  readonly recordBytes: number;
  /** The result is valid until the next batch is decoded. */
  decode(): RecordRange;
}

/** Divides frames into stretches. It decompresses nothing. */
export function stretchesOf(
  { bytes, ends, offsets }: StoredRuns,
  decode: (frame: BatchFrame) => DecodedBatch,
): Stretch[] {
  const stretches: Stretch[] = [];
  const startOf = (at: number) => (at === 0 ? 0 : ends[at - 1]!);
  for (let first = 0, after = 1; first < ends.length; first = after, after += 1) {
    const firstOffset = offsets[first]!;
    const frame = batchFrameOf(bytes.subarray(startOf(first), ends[first]), firstOffset);
    if (frame !== undefined) {
      const { recordBytes, recordCount } = frame.batch;
      stretches.push({
        firstOffset,
        endOffset: frame.endOffset,
        recordCount,
        recordBytes,
        decode: () => decode(frame),
      });
      continue;
    }
    while (after < ends.length && !hasBatch(bytes, startOf(after) + HEADER_BYTES)) after += 1;
    const run = decodeFrames({
      bytes: bytes.subarray(startOf(first), startOf(after)),
      first: toOffset(firstOffset),
    });
    const range = { ...run, firstOffset, endOffset: run.resumeOffset };
    const recordBytes = bytesOf(range, { first: 0, after: run.count });
    stretches.push({
      firstOffset,
      endOffset: range.endOffset,
      recordCount: run.count,
      recordBytes,
      decode: () => range,
    });
  }
  return stretches;
}

/** Copies the records of `batch` from `from` on, and those of the later stretches that fit completely. */
export function runOfBatches(
  batch: RecordRange,
  from: Offset,
  limits: FrameLimits,
  later: readonly Stretch[] = [],
): FrameRun {
  const part = partOfBatch(batch, from, limits);
  let total = { recordCount: part.after - part.first, recordBytes: bytesOf(batch, part) };
  let { resumeOffset } = part;
  const whole: Stretch[] = [];
  for (const stretch of later) {
    const { endOffset, firstOffset } = stretch;
    const recordCount = total.recordCount + stretch.recordCount;
    const next = { recordCount, recordBytes: total.recordBytes + stretch.recordBytes };
    const isWanted = firstOffset === resumeOffset && endOffset <= (limits.end ?? endOffset);
    if (!isWanted || recordCount > limits.recordsMax || decodedBytesOf(next) > limits.bytesMax)
      break;
    whole.push(stretch);
    total = next;
    resumeOffset = endOffset;
  }

  const { recordBytes, recordCount: count } = total;
  const buffer = limits.givesBack === true ? takeReadBuffer(recordBytes) : undefined;
  if (buffer === undefined) countAllocation(recordBytes);
  const bytes = buffer?.bytes.subarray(0, recordBytes) ?? new Uint8Array(recordBytes);
  const arrays =
    buffer !== undefined && count <= buffer.arrays.starts.length
      ? buffer.arrays
      : newRunArrays(count);
  const giveBack = buffer && (() => giveBackReadBuffer(buffer));
  const decoded = { first: batch.firstOffset, end: batch.endOffset };
  const run = { ...arrays, bytes, count, resumeOffset, endAt: recordBytes, decoded, giveBack };
  let copiedCount = copyPart(batch, part, run, 0);
  for (const stretch of whole) {
    const next = stretch.decode();
    copiedCount = copyPart(next, { first: 0, after: next.count }, run, copiedCount);
  }
  return run;
}

type Indexes = Pick<BatchPart, "first" | "after">;

function bytesOf({ ends, starts }: RecordRange, { after, first }: Indexes): number {
  return first === after ? 0 : ends[after - 1]! - starts[first]!;
}

/** Adds records to the `count` records that `run` has. @returns the new count */
function copyPart(
  batch: RecordRange,
  { after, first }: Indexes,
  run: FrameRun,
  count: number,
): number {
  if (first === after) return count;
  const position = count === 0 ? 0 : run.ends[count - 1]!;
  const shift = position - batch.starts[first]!;
  copyBytes(batch.bytes, batch.starts[first]!, batch.ends[after - 1]!, run.bytes, position);
  let at = count;
  for (let source = first; source < after; source += 1, at += 1) {
    run.starts[at] = batch.starts[source]! + shift;
    run.ends[at] = batch.ends[source]! + shift;
    run.offsets[at] = batch.offsets[source]!;
    run.appendTimesUs[at] = batch.appendTimesUs[source]!;
  }
  return at;
}

/** The frames of `batch` from the offset `from` on, one for each offset. The offset must be within it, and it has no runs. */
export function ordinaryFramesFrom(batch: FrameBatch, from: Offset): FrameBatch {
  const { buffer, bytes, ends, firstOffset, isBatch } = batch;
  const count = firstOffset + batch.count - from;
  const frame = isBatch ? batchFrameOf(bytes, firstOffset, batch.body) : undefined;
  if (frame !== undefined) {
    const all = framesOfBatch(decodeBatchFrame(frame), from, {
      bytesMax: Number.POSITIVE_INFINITY,
      recordsMax: count,
    });
    return { bytes: all.bytes, ends: all.ends, count, firstOffset: from };
  }
  const start = from === firstOffset ? 0 : ends[from - firstOffset - 1]!;
  const rest = ends.slice(from - firstOffset).map((end) => end - start);
  return { bytes: bytes.subarray(start), ends: rest, count, firstOffset: from, buffer };
}
