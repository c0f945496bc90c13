// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds
/* Derives runs from other runs, for the views that hide some of a topic's records. */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { firstNotBefore } from "../../base/search.ts";
import { copyBytes } from "../../platform/copy-bytes.ts";
import { newRunArrays } from "../../storage/frame-run.ts";
import type { RecordRun } from "./reads.ts";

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

/** As {@link select}, but it gives `run` back. Budgets count only the visible records, so the result is a copy that holds no others. */
export function without(run: RecordRun, startOf: Select): RecordRun {
  const copy = { ...packed(select(run, startOf)), isOwn: false, giveBack: undefined };
  run.giveBack?.();
  return copy;
}

/** The record at index `at` as a run of its own, which shares the bytes. */
export function singleRun(run: RecordRun, at: number): RecordRun {
  const offset = run.offsets[at]!;
  const one = newRunArrays(1);
  one.starts[0] = run.starts[at]!;
  one.ends[0] = run.ends[at]!;
  one.offsets[0] = offset;
  one.appendTimesUs[0] = run.appendTimesUs[at]!;
  const { starts, ends, offsets, appendTimesUs } = one;
  return {
    count: 1,
    bytes: run.bytes,
    starts,
    ends,
    offsets,
    appendTimesUs,
    resumeOffset: offset + 1,
  };
}

/** The records at the indexes from `from` to before `to`, as a run that shares all memory. */
export function partOfRun(run: RecordRun, from: number, to: number): RecordRun {
  const { bytes, starts, ends, offsets, appendTimesUs } = run;
  const resumeOffset = to < run.count ? offsets[to]! : run.resumeOffset;
  // A run's arrays may be longer than its count, so a part from the beginning needs no views.
  if (from === 0) return { count: to, bytes, starts, ends, offsets, appendTimesUs, resumeOffset };
  return {
    count: to - from,
    bytes,
    starts: starts.subarray(from, to),
    ends: ends.subarray(from, to),
    offsets: offsets.subarray(from, to),
    appendTimesUs: appendTimesUs.subarray(from, to),
    resumeOffset,
  };
}

/** The same records in the opposite order. */
export function reversed(run: RecordRun): RecordRun {
  const { count } = run;
  return {
    ...run,
    starts: run.starts.slice(0, count).reverse(),
    ends: run.ends.slice(0, count).reverse(),
    offsets: run.offsets.slice(0, count).reverse(),
    appendTimesUs: run.appendTimesUs.slice(0, count).reverse(),
  };
}

/** Copies the records of a run into memory that has nothing else. */
export function packed(run: RecordRun): RecordRun {
  const { count } = run;
  const [starts, ends] = [new Uint32Array(count), new Uint32Array(count)];
  for (let at = 0, end = 0; at < count; at += 1) {
    starts[at] = end;
    end += run.ends[at]! - run.starts[at]!;
    ends[at] = end;
  }
  const bytes = new Uint8Array(ends[count - 1] ?? 0);
  for (let at = 0; at < count; at += 1)
    copyBytes(run.bytes, run.starts[at]!, run.ends[at]!, bytes, starts[at]!);
  return { ...run, bytes, starts, ends };
}

/**
 * Returns a run with at least those records of `run` that have the rising offsets `wanted`, in at most twice their memory.
 * It stays valid after `run.giveBack`. A run that readers share is returned unchanged, because its cache counts it.
 */
export function narrowed(run: RecordRun, wanted: ArrayLike<number>): RecordRun {
  if (run.isOwn !== true) return run;
  const { appendTimesUs, ends, offsets, resumeOffset, starts } = run;
  const places: number[] = [];
  let byteCount = 0;
  let next = firstNotBefore(0, wanted.length, (at) => wanted[at]! < offsets[0]!);
  const first = firstNotBefore(0, run.count, (at) => offsets[at]! < wanted[next]!);
  for (let at = first; at < run.count && next < wanted.length; at += 1) {
    while (next < wanted.length && wanted[next]! < offsets[at]!) next += 1;
    if (wanted[next] !== offsets[at]) continue;
    places.push(at);
    byteCount += ends[at]! - starts[at]!;
  }
  if (run.giveBack === undefined && 2 * byteCount >= run.bytes.length) return run;
  const count = places.length;
  const from = starts[places[0] ?? 0] ?? 0;
  const to = count === 0 ? from : ends[places[count - 1]!]!;
  // Mostly the records follow each other, and one copy takes all of them.
  const isDense = to - from <= 2 * byteCount;
  const bytes = isDense ? new Uint8Array(run.bytes.subarray(from, to)) : new Uint8Array(byteCount);
  const copy = newRunArrays(count);
  for (let at = 0, end = 0; at < count; at += 1) {
    const place = places[at]!;
    const start = isDense ? starts[place]! - from : end;
    if (!isDense) copyBytes(run.bytes, starts[place]!, ends[place]!, bytes, start);
    end = start + ends[place]! - starts[place]!;
    copy.starts[at] = start;
    copy.ends[at] = end;
    copy.offsets[at] = offsets[place]!;
    copy.appendTimesUs[at] = appendTimesUs[place]!;
  }
  return { ...copy, bytes, count, resumeOffset };
}

export const NO_PLACES = new Uint32Array(0);
export const NO_RECORDS = { bytes: EMPTY_BYTES, starts: NO_PLACES, ends: NO_PLACES, count: 0 };
