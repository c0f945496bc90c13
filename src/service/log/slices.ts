// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each record, and their indexes are below the count of records
import type { ReadLimits, RecordRun } from "../../topics/records/reads.ts";
import { partOfRun } from "../../topics/records/runs.ts";

/** The size of a part of a run in a response. */
export interface Measure {
  /** Records from the start of the run. */
  readonly count: number;
  /** Bytes of these in the encoding of the response. */
  readonly byteLength: number;
  /**
   * How far a record's body moves towards the end, at most, when the records in `run.bytes` become a response that
   * begins at 0. Below 0: every body moves towards the front. Binary responses only.
   */
  readonly shiftMax: number;
}

/** How a front end's encoding sizes the records of a response. */
export interface ResponseSizes extends Pick<SliceLimits, "measure"> {
  /** The most that the records of one response may take by that measure, unless there is only one. */
  readonly answerBytesMax: number;
}

/** How much one response may hold, and how that is measured. */
export interface SliceLimits extends ReadLimits {
  /** As many records of `run` as take `bytesMax` bytes, or one that takes more. */
  readonly measure: (run: RecordRun, bytesMax: number) => Measure;
}

export interface RecordSlice {
  readonly runs: readonly MeasuredRun[];
  readonly recordCount: number;
  readonly byteLength: number;
  /** Where to read next; past removed records, so also when there are no records. */
  readonly resumeOffset: number;
  /** Offset after the last record that can be read now. */
  readonly highWatermark: number;
  /** Set for a read that continues a list, whose value changes with each slice. See `live-list.ts`. */
  readonly cleanOffset?: number | undefined;
  /** These three are the fields of `ConsumeResponse`. */
  readonly cursor?: string | undefined;
  readonly isAtEnd?: boolean | undefined;
  readonly startCursor?: string | undefined;
}

export interface MeasuredRun {
  readonly run: RecordRun;
  readonly measure: Measure;
  /** Set for all runs of a slice that covers several partitions. Each record then takes {@link PARTITION_FIELD_BYTES} more. */
  readonly partition?: number | undefined;
}

/** The most by which its partition enlarges a record in a response. No `Measure` includes it. */
export const PARTITION_FIELD_BYTES = 4;

/** The records of `run` that fit into one response. */
export function sliceOf(run: RecordRun, limits: SliceLimits, highWatermark: number): RecordSlice {
  const measure = limits.measure(run, limits.bytesMax);
  const isWhole = measure.count === run.count;
  return {
    runs: measure.count === 0 ? [] : [{ run, measure }],
    recordCount: measure.count,
    byteLength: measure.byteLength,
    resumeOffset: isWhole ? run.resumeOffset : (run.offsets[measure.count] ?? run.resumeOffset),
    highWatermark,
  };
}

export function emptySlice(resumeOffset: number, highWatermark: number): RecordSlice {
  return { runs: [], recordCount: 0, byteLength: 0, resumeOffset, highWatermark };
}

export function joinSlices(first: RecordSlice, second: RecordSlice): RecordSlice {
  return {
    runs: [...first.runs, ...second.runs],
    recordCount: first.recordCount + second.recordCount,
    byteLength: first.byteLength + second.byteLength,
    resumeOffset: second.resumeOffset,
    highWatermark: second.highWatermark,
  };
}

/** Measures records as they are stored, for a front end that copies their values. */
export function measureStored(
  { count: total, starts, ends }: RecordRun,
  bytesMax: number,
): Measure {
  let byteLength = 0;
  let count = 0;
  for (; count < total; count += 1) {
    const next = byteLength + ends[count]! - starts[count]!;
    if (next > bytesMax && count > 0) break;
    byteLength = next;
  }
  return { count, byteLength, shiftMax: 0 };
}

/** Splits another server's merged records into runs of one partition. @param partitions of each record */
export function splitByPartition(whole: RecordRun, partitions: readonly number[]): MeasuredRun[] {
  const runs: MeasuredRun[] = [];
  for (let from = 0, to = 1; to <= whole.count; to += 1) {
    if (to < whole.count && partitions[to] === partitions[from]) continue;
    const run = partOfRun(whole, from, to);
    runs.push({
      run,
      measure: measureStored(run, whole.bytes.length),
      partition: partitions[from],
    });
    from = to;
  }
  return runs;
}
