/*
 * Selects the first records of several partitions by append time, and of equal times by partition. A newest-first read has the
 * reverse order. Each partition keeps its own order, even if its leader's clock was set back.
 */
import { elementAt } from "../../../base/errors.ts";
import { KIB } from "../../../base/units.ts";
import { packed, singleRun } from "../../../topics/records/runs.ts";
import { type Bound, hasReached, isPast, stopOf } from "../bounds.ts";
import {
  type MeasuredRun,
  PARTITION_FIELD_BYTES,
  type RecordSlice,
  type SliceLimits,
} from "../slices.ts";

/** A place in the order of a read. Both numbers are negated for a newest-first read. */
interface Rank {
  readonly time: number;
  readonly partition: number;
}

/** What a page knows of one partition. */
export interface Feed {
  readonly partition: number;
  readonly bound: Bound | undefined;
  /** The position after the records that the page has. */
  position: number;
  /** No record after that position has a lower rank. */
  next: Rank;
  /** The append time of the record after that position, if it was read and left out. */
  headUs: number | undefined;
  isAtEnd: boolean;
}

interface Candidate extends Rank {
  readonly feed: Feed;
  readonly record: MeasuredRun;
}

/** The candidates may exceed the limits of the page by this factor before they are sorted. */
export const CANDIDATES_FACTOR = 1.5;

const LARGE_RECORD_BYTES = 16 * KIB;

export class MergedPage {
  readonly #limits: SliceLimits;
  readonly #isNewestFirst: boolean;
  readonly #sign: number;
  readonly #candidates: Candidate[] = [];
  #byteLength = 0;
  /** The page is full, and ends before this rank. */
  #cutoff: Rank | undefined;

  constructor(limits: SliceLimits, isNewestFirst: boolean) {
    this.#limits = limits;
    this.#isNewestFirst = isNewestFirst;
    this.#sign = isNewestFirst ? -1 : 1;
  }

  /** The rank of a record. Without a time, it precedes all records. */
  rankOf(partition: number, timeUs?: number): Rank {
    const time = timeUs === undefined ? Number.NEGATIVE_INFINITY : this.#sign * timeUs;
    return { time, partition: this.#sign * partition };
  }

  /** The partitions that may have more records for the page, with the earliest first. */
  needed<Some extends Feed>(feeds: readonly Some[]): Some[] {
    this.#trim();
    return feeds
      .filter((feed) => !feed.isAtEnd && this.#hasRoomFor(feed.next))
      .sort((one, other) => compare(one.next, other.next));
  }

  /**
   * The time at which a read from the end of a partition can stop. An idle partition is then not read at all, but its next record
   * stays unknown. The page's own end is therefore used only if its records are large.
   */
  endTimeOf({ bound }: Feed): number {
    const isLarge = this.#byteLength > this.#candidates.length * LARGE_RECORD_BYTES;
    const cutoffUs = isLarge && this.#cutoff !== undefined ? -this.#cutoff.time : 0;
    return Math.max(bound?.timeUs ?? 0, cutoffUs);
  }

  /**
   * Adds the slice that begins at the position of a feed. It copies what it keeps, so that the slice's memory is free.
   * @param endUs the {@link endTimeOf} with which a newest-first slice was read
   */
  add(feed: Feed, slice: RecordSlice, endUs: number | undefined): void {
    const { bound } = feed;
    const isNewestFirst = this.#isNewestFirst;
    const from = feed.position;
    if (this.#addRecords(feed, slice)) {
      const { highWatermark, resumeOffset } = slice;
      const isReached = bound !== undefined && hasReached(bound, resumeOffset, isNewestFirst);
      feed.position = isReached ? stopOf(bound, from, from, isNewestFirst) : resumeOffset;
      feed.isAtEnd =
        isReached || (isNewestFirst ? resumeOffset === 0 : resumeOffset >= highWatermark);
      if (endUs !== undefined && slice.isAtEnd === true) {
        feed.next = this.rankOf(feed.partition, endUs - 1);
        feed.isAtEnd ||= endUs === bound?.timeUs;
      }
    }
    const { bytesMax, recordsMax } = this.#limits;
    const fullness = Math.max(this.#byteLength / bytesMax, this.#candidates.length / recordsMax);
    if (fullness > CANDIDATES_FACTOR) this.#trim();
  }

  /** Returns the records of the page, and moves each feed back behind its last one. @param unread the first needed feed */
  finish(unread: Feed | undefined): Pick<RecordSlice, "runs" | "recordCount" | "byteLength"> {
    this.#trim();
    const candidates = this.#candidates;
    if (unread !== undefined)
      this.#keep(candidates.findLastIndex((one) => compare(one, unread.next) <= 0) + 1);
    const runs = candidates.map(({ record }) => record);
    const byteLength = this.#byteLength - runs.length * PARTITION_FIELD_BYTES;
    return { runs, recordCount: runs.length, byteLength };
  }

  /** @returns false if the feed has stopped before one of the records */
  #addRecords(feed: Feed, { runs }: RecordSlice): boolean {
    const { bound, partition } = feed;
    const isNewestFirst = this.#isNewestFirst;
    for (const { run, measure } of runs) {
      for (let at = 0; at < measure.count; at += 1) {
        const [offset, timeUs] = [elementAt(run.offsets, at), elementAt(run.appendTimesUs, at)];
        const rank = this.rankOf(partition, timeUs);
        if (rank.time > feed.next.time) feed.next = rank;
        const hasEnded = bound !== undefined && isPast(bound, offset, timeUs, isNewestFirst);
        if (hasEnded || !this.#hasRoomFor(feed.next)) {
          const before = offset + Number(isNewestFirst);
          feed.position = hasEnded ? stopOf(bound, before, feed.position, isNewestFirst) : before;
          feed.headUs = timeUs;
          feed.isAtEnd = hasEnded;
          return false;
        }
        const own = packed(singleRun(run, at));
        const record = { run: own, measure: this.#limits.measure(own, 0), partition };
        this.#candidates.push({ ...feed.next, feed, record });
        this.#byteLength += sizeOf(record);
      }
    }
    return true;
  }

  #hasRoomFor(rank: Rank): boolean {
    return this.#cutoff === undefined || compare(rank, this.#cutoff) < 0;
  }

  /** Sorts the candidates, and drops those that exceed the limits. */
  #trim(): void {
    const { bytesMax, recordsMax } = this.#limits;
    let bytes = 0;
    const count = this.#candidates.sort(compare).findIndex(({ record }, at) => {
      bytes += sizeOf(record);
      return at >= recordsMax || (at > 0 && bytes > bytesMax);
    });
    if (count >= 0) this.#keep(count);
  }

  #keep(count: number): void {
    for (const { feed, record, partition, time } of this.#candidates.splice(count).reverse()) {
      this.#byteLength -= sizeOf(record);
      this.#cutoff = { time, partition };
      feed.position = elementAt(record.run.offsets, 0) + Number(this.#isNewestFirst);
      feed.next = this.#cutoff;
      feed.headUs = elementAt(record.run.appendTimesUs, 0);
      feed.isAtEnd = false;
    }
  }
}

function sizeOf({ measure }: MeasuredRun): number {
  return measure.byteLength + PARTITION_FIELD_BYTES;
}

function compare(one: Rank, other: Rank): number {
  return one.time === other.time ? one.partition - other.partition : one.time - other.time;
}
