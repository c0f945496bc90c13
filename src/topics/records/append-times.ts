import { elementAt } from "../../base/errors.ts";
import { firstNotBefore } from "../../base/search.ts";
import type { RecordRun } from "./reads.ts";

/** Nothing was appended before: a clock that shows less was never set. */
const FIRST_RELEASE_US = Date.UTC(2026, 0) * 1000;

/** By how much an append time may be ahead of the clock of its topic's leader, in microseconds. */
export const TIME_AHEAD_US_MAX = 60_000_000;

/** False when the clock was certainly never set. */
export function isClockSet(nowUs: number): boolean {
  return nowUs >= FIRST_RELEASE_US;
}

/**
 * Tells which append times say when records were appended, and which a wrong clock gave: those in the
 * future, and those before an earlier record's. They are to be shown in the order of their records.
 */
export class TrustedTimes {
  /** The latest time that can be trusted. */
  readonly newestUs: number;
  #oldestUs: number;

  constructor(nowUs: number) {
    this.newestUs = nowUs + TIME_AHEAD_US_MAX;
    this.#oldestUs = isClockSet(nowUs) ? FIRST_RELEASE_US : 0;
  }

  /** True when `timeUs` can be trusted: then no later record may have an earlier one. */
  take(timeUs: number): boolean {
    if (timeUs < this.#oldestUs || timeUs > this.newestUs) return false;
    this.#oldestUs = timeUs;
    return true;
  }
}

interface TimeRange {
  /** Offsets that are looked at: [first, next). */
  readonly first: number;
  readonly next: number;
  /** Offsets at which append times began anew, rising: see `PartitionState.timeResets`. */
  readonly resets: readonly number[];
  /** What is looked for. */
  readonly timeUs: number;
  readonly nowUs: number;
  /** The append time of the last record. It only decides where the search begins. */
  readonly lastUs?: number | undefined;
}

type AppendTimes = Pick<RecordRun, "count" | "offsets" | "appendTimesUs">;

/** Reads the few records that are left at the end of a search together. */
export interface NearRecords {
  readonly countMax: number;
  /** Returns the first records of [first, end). It may return none. */
  read(first: number, end: number): Promise<AppendTimes>;
}

/**
 * The first offset behind all records that were appended before `timeUs`; `next` when all were.
 * Records whose time a wrong clock gave are no reason to skip them.
 *
 * Between two resets append times never go back, so this halves the range: at most 30 reads for a
 * billion records, and one if the time is after the last record.
 *
 * @param appendTimeOf gives the append time of the record at an offset, or of the first one between that and `end`;
 *   undefined when there is none
 */
export async function findTime(
  { first, next, resets, timeUs, nowUs, lastUs = timeUs }: TimeRange,
  appendTimeOf: (offset: number, end: number) => Promise<number | undefined>,
  near?: NearRecords,
): Promise<number> {
  const trusted = new TrustedTimes(nowUs);
  const starts = [first, ...resets.filter((offset) => offset > first && offset < next)];
  let found = first;
  for (const [at, start] of starts.entries()) {
    const end = starts[at + 1] ?? next;
    let low = start;
    let high = end;
    let lastEarlierUs: number | undefined;
    let firstLaterUs: number | undefined;
    let known: AppendTimes | undefined;
    while (low < high) {
      const triesLast = lastUs < timeUs && high === next;
      if (!triesLast && near !== undefined && high - low <= near.countMax)
        known ??= await near.read(low, high);
      const middle = triesLast ? high - 1 : low + Math.floor((high - low) / 2);
      const middleUs = timeIn(known, middle, high) ?? (await appendTimeOf(middle, high));
      if (middleUs === undefined) high = middle;
      else if (middleUs < timeUs && middleUs <= trusted.newestUs) {
        lastEarlierUs = middleUs;
        low = middle + 1;
      } else {
        firstLaterUs = middleUs;
        high = middle;
      }
    }
    if (lastEarlierUs !== undefined && trusted.take(lastEarlierUs)) found = low;
    // What comes later with an earlier time has it from a wrong clock.
    if (firstLaterUs !== undefined && trusted.take(firstLaterUs)) break;
  }
  return found;
}

/** The append time of the first known record of [first, end). */
function timeIn(known: AppendTimes | undefined, first: number, end: number): number | undefined {
  if (known === undefined) return undefined;
  const { appendTimesUs, count, offsets } = known;
  const at = firstNotBefore(0, count, (one) => elementAt(offsets, one) < first);
  return at < count && elementAt(offsets, at) < end ? appendTimesUs[at] : undefined;
}

/** A restore can bring any number, and `Schedule` stores twice the difference of two times. */
export const DUE_MS_MAX = 2 ** 43;
