/* Where a read of records ends. Records are compared with an end time as they are read, because a search for it costs more. */
import { elementAt } from "../../base/errors.ts";
import type { PartitionStatus } from "../../topics/records/reads.ts";
import type { RequestContext } from "../context.ts";
import {
  CONSUME_RECORDS_DEFAULT,
  CONSUME_RECORDS_MAX,
  CONSUME_WAIT_MS_MAX,
  toCount,
} from "../limits.ts";
import type { Selection } from "./selection.ts";
import type { MeasuredRun, RecordSlice } from "./slices.ts";

/** The end of a read in one partition. */
export type Bound =
  | { readonly offset: number; readonly timeUs?: undefined }
  | { readonly timeUs: number; readonly offset?: undefined };

/** Whether a read ends before it reaches this record. */
export function isPast(bound: Bound, offset: number, timeUs: number, isNewestFirst: boolean) {
  const isAbove = bound.offset === undefined ? timeUs >= bound.timeUs : offset >= bound.offset;
  return isAbove !== isNewestFirst;
}

/** Whether a reader at this position has no offsets left before its end. */
export function hasReached(bound: Bound | undefined, position: number, isNewestFirst: boolean) {
  if (bound?.offset === undefined) return false;
  return isNewestFirst ? position <= bound.offset : position >= bound.offset;
}

/** Whether a newest-first read from `offset` is known to end before its first record, which then need not be read. */
export function isIdleSince(bound: Bound | undefined, offset: number, status: PartitionStatus) {
  const { lastAppendTimeUs = Number.POSITIVE_INFINITY, logEndOffset } = status;
  return offset >= logEndOffset && lastAppendTimeUs < (bound?.timeUs ?? 0);
}

/** Returns the part of a slice that precedes the end, and whether the end has been reached. @param from where the slice began */
export function cutAt(
  bound: Bound | undefined,
  slice: RecordSlice,
  from: number,
  { isNewestFirst, sizes }: Pick<Selection, "isNewestFirst" | "sizes">,
): [slice: RecordSlice, isAtEnd: boolean] {
  if (bound === undefined) return [slice, false];
  const runs: MeasuredRun[] = [];
  let [recordCount, byteLength] = [0, 0];
  let pastOffset: number | undefined;
  for (const measured of slice.runs) {
    const { run } = measured;
    const count = run.offsets
      .subarray(0, measured.measure.count)
      .findIndex((offset, at) =>
        isPast(bound, offset, elementAt(run.appendTimesUs, at), isNewestFirst),
      );
    const measure =
      count < 0 ? measured.measure : sizes.measure({ ...run, count }, Number.POSITIVE_INFINITY);
    if (measure.count > 0) runs.push({ run, measure });
    recordCount += measure.count;
    byteLength += measure.byteLength;
    if (count < 0) continue;
    pastOffset = elementAt(run.offsets, count) + Number(isNewestFirst);
    break;
  }
  const isReached = hasReached(bound, pastOffset ?? slice.resumeOffset, isNewestFirst);
  if (pastOffset === undefined && !isReached) return [slice, false];
  const resumeOffset = stopOf(bound, pastOffset ?? from, from, isNewestFirst);
  return [{ ...slice, runs, recordCount, byteLength, resumeOffset }, true];
}

/** The position of a reader that has reached its end. It never lies behind `from`. @param found where the end time was found */
export function stopOf(bound: Bound, found: number, from: number, isNewestFirst: boolean): number {
  return (isNewestFirst ? Math.min : Math.max)(bound.offset ?? found, from);
}

/** The number of records after which a newest-first read of the last records ends. Undefined for any other read. */
export function lastCountOf({ start, isNewestFirst }: Selection): number | undefined {
  return isNewestFirst && start?.at === "last" && start.count > 0 ? start.count : undefined;
}

/** The most records of one response. */
export function recordsMaxOf(request: Selection & { readonly recordsMax: number }): number {
  const lastCount = lastCountOf(request);
  const max = Math.min(lastCount ?? CONSUME_RECORDS_MAX, CONSUME_RECORDS_MAX);
  const fallback = lastCount === undefined ? CONSUME_RECORDS_DEFAULT : max;
  return toCount(request.recordsMax, { fallback, max });
}

/** How long an oldest-first read may wait for a record. None that it would return is appended after its end time. */
export function waitMsOf(
  { end, waitMs }: Selection & { readonly waitMs: number },
  { server }: RequestContext,
): number {
  const leftMs = end?.at === "time" ? (end.timeUs - server.clock.wallUs()) / 1_000 : waitMs;
  return Math.min(waitMs, Math.max(0, Math.ceil(leftMs)), CONSUME_WAIT_MS_MAX);
}
