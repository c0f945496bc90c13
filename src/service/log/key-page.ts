import { spansOf } from "../../base/bytes.ts";
import { elementAt } from "../../base/errors.ts";
import { partOf } from "../../platform/copy-bytes.ts";
import { SEARCH_MS_MAX } from "../../topics/keys/keyed-records.ts";
import { findKey } from "../../topics/records/key-hash.ts";
import type { KeySelector, RecordRun } from "../../topics/records/reads.ts";
import { withoutValue } from "../../topics/records/record.ts";
import { emptyRun, singleRun } from "../../topics/records/runs.ts";
import { findStreamRecords, namesStates } from "../../topics/records/stream-records.ts";
import type { Partition } from "../../topics/topics.ts";
import type { RequestContext } from "../context.ts";
import { STREAM_RESERVE_BYTES } from "../limits.ts";
import type { MeasuredRun, RecordSlice, SliceLimits } from "./slices.ts";

/** The reservation of a page covers its records, and those that it is reading. */
export const PAGE_BYTES_MAX = STREAM_RESERVE_BYTES / 2;

const NO_RECORD = emptyRun(0);

export interface ListPart {
  readonly selector: KeySelector;
  /** Returns what the page has of the records that were found, which include those of streams. */
  readonly refine?: (run: RecordRun) => RecordRun | Promise<RecordRun>;
}

export interface PageOptions extends ListPart, Pick<SliceLimits, "measure"> {
  readonly omitsValues: boolean;
  /** The offset as of which the keys are listed. */
  readonly readOffset: number;
  /** The page begins below this offset. */
  readonly before: number;
  readonly keysMax: number;
}

export interface KeyPage extends RecordSlice {
  /** For each record, the `before` of a page that begins with it. A closed stream is listed in the place of its closing mark. */
  readonly befores: readonly number[];
}

/** Reads one page of a list of keys. The `resumeOffset` of the result is the `before` of the next page, or 0 if there is none. */
export async function readKeyPage(
  topic: Partition,
  context: RequestContext,
  options: PageOptions,
): Promise<KeyPage> {
  const { selector, readOffset, keysMax, omitsValues, refine } = options;
  const { clock } = context.server;
  const dueMs = clock.monotonicMs() + SEARCH_MS_MAX;
  const latestBefore = Math.min(readOffset, topic.status().nextOffset);
  const records = topic.select(
    selector.isOfCopies ? selector : { ...selector, latestBefore, showsStreamRecords: true },
  );
  const hidesStreamRecords = refine === undefined && !namesStates(selector.key);
  const runs: MeasuredRun[] = [];
  const befores: number[] = [];
  let [before, byteLength] = [Math.min(options.before, latestBefore), 0];
  // Each record that is left out widens the next search, so that many of them need few searches.
  let skippedCount = 0;
  for (let isLast = before === 0; !isLast;) {
    if (context.reason !== undefined) throw context.reason;
    // One more record shows whether another page is needed.
    const read = await records.readBack(before, {
      recordsMax: keysMax - runs.length + 1 + skippedCount,
      bytesMax: PAGE_BYTES_MAX,
      waiter: runs.length === 0 ? context : "none",
      dueMs,
    });
    const run = (await refine?.(read)) ?? (omitsValues ? withoutValues(read) : read);
    skippedCount += read.count - run.count;
    const places = hidesStreamRecords ? findStreamRecords(read) : undefined;
    const hidden = places && new Set(places);
    let count = 0;
    for (; count < run.count && runs.length < keysMax; count += 1) {
      // Responses are encoded from runs with rising offsets.
      let one = singleRun(run, count);
      if (hidden?.has(count)) {
        const data = await listedInstead(topic, one);
        if (data === undefined) break;
        skippedCount += 1 - data.count;
        if (data.count === 0) continue;
        one = omitsValues ? withoutValues(data) : data;
      }
      const measure = options.measure(one, Number.POSITIVE_INFINITY);
      if (runs.length > 0 && byteLength + measure.byteLength > PAGE_BYTES_MAX) break;
      runs.push({ run: one, measure });
      befores.push(elementAt(run.offsets, count) + 1);
      byteLength += measure.byteLength;
    }
    const isFull = count < run.count;
    const next = isFull ? elementAt(run.offsets, count) + 1 : run.resumeOffset;
    isLast = isFull || next === 0 || next === before || clock.monotonicMs() >= dueMs;
    before = next;
  }
  return {
    runs,
    befores,
    recordCount: runs.length,
    byteLength,
    resumeOffset: before,
    highWatermark: readOffset,
  };
}

/**
 * What a list has in the place of a stream's own record: nothing for a state, and the last data for a closing mark.
 * @returns undefined if the earlier records of the key are not indexed yet
 */
export async function listedInstead(
  topic: Partition,
  hidden: RecordRun,
): Promise<RecordRun | undefined> {
  const key = keyOfFirst(hidden);
  if (namesStates(key.bytes)) return NO_RECORD;
  const limits = { recordsMax: 1, bytesMax: PAGE_BYTES_MAX };
  const run = await topic.ofKey(key.bytes).readBack(elementAt(hidden.offsets, 0), limits);
  if (run.count === 0) return run.resumeOffset === 0 ? NO_RECORD : undefined;
  return keyOfFirst(run).isDeletion ? NO_RECORD : singleRun(run, 0);
}

export function keyOfFirst({ bytes, starts, ends }: RecordRun) {
  const key = { start: 0, end: 0, isDeletion: false };
  findKey(bytes, elementAt(starts, 0), elementAt(ends, 0), key);
  return { bytes: partOf(bytes, key.start, key.end), isDeletion: key.isDeletion };
}

export function withoutValues(run: RecordRun): RecordRun {
  const { bytes, starts, ends, count: length } = run;
  const bodies = Array.from({ length }, (_, at) => bytes.subarray(starts[at], ends[at]));
  return { ...run, ...spansOf(bodies.map(withoutValue)) };
}
