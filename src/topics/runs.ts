// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds
/* Derives runs from other runs, for the views that hide some of a topic's records. */
import { spansOf } from "../base/bytes.ts";
import { NO_RECORDS } from "./batches.ts";
import type { RecordRun } from "./topics.ts";

export const HIDDEN = -1;

/** Returns where the visible part of the record in [start, end) begins, or {@link HIDDEN}. */
export type Select = (bytes: Uint8Array, start: number, end: number, offset: number) => number;

const NO_NUMBERS = new Float64Array(0);

export function emptyRun(resumeOffset: number): RecordRun {
  return { ...NO_RECORDS, offsets: NO_NUMBERS, appendTimesUs: NO_NUMBERS, resumeOffset };
}

export function select(run: RecordRun, startOf: Select): RecordRun {
  const [starts, ends] = [new Uint32Array(run.count), new Uint32Array(run.count)];
  const [offsets, appendTimesUs] = [new Float64Array(run.count), new Float64Array(run.count)];
  let count = 0;
  for (let at = 0; at < run.count; at += 1) {
    const end = run.ends[at]!;
    const start = startOf(run.bytes, run.starts[at]!, end, run.offsets[at]!);
    if (start === HIDDEN) continue;
    starts[count] = start;
    ends[count] = end;
    offsets[count] = run.offsets[at]!;
    appendTimesUs[count] = run.appendTimesUs[at]!;
    count += 1;
  }
  return { ...run, count, starts, ends, offsets, appendTimesUs };
}

/** Copies the records of a run into memory that has nothing else. */
export function packed(run: RecordRun): RecordRun {
  const { bytes, starts, ends, count: length } = run;
  const records = Array.from({ length }, (_, at) => bytes.subarray(starts[at], ends[at]));
  return { ...run, ...spansOf(records) };
}
