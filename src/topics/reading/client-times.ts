import type { Abortable } from "../../base/abortable.ts";
import { elementAt, hasReason } from "../../base/errors.ts";
import { KIB } from "../../base/units.ts";
import { RecordLayout } from "../../storage/record-layout.ts";
import type { RecordSource } from "../records/reads.ts";

/** The offsets that share an entry of the index. A search reads at most one such range again. */
const RANGE_OFFSETS = 8_192;

const SCAN_LIMITS = { recordsMax: RANGE_OFFSETS, bytesMax: 256 * KIB, givesBack: true };

export interface TimedOffset {
  readonly offset: number;
  /** See {@link RecordLayout.timeMs}. */
  readonly timeMs: number;
}

interface Range {
  /** The records below this offset have been read. */
  readonly endOffset: number;
  /** No record among them has a higher time. Compaction or retention may have removed the one that had this time. */
  readonly timeMsMax: number;
}

const UNREAD: Range = { endOffset: 0, timeMsMax: -1 };

/**
 * Finds records by the times that their producers gave them, which need not rise. It keeps the highest time of each
 * range of offsets in memory, and learns it when a search first passes the range. A search that is aborted keeps what
 * it has learned, so that its retry continues.
 */
export class ClientTimeIndex {
  readonly #topic: Pick<RecordSource, "readRun" | "status">;
  /** By `offset / RANGE_OFFSETS`. */
  readonly #ranges = new Map<number, Range>();

  constructor(topic: Pick<RecordSource, "readRun" | "status">) {
    this.#topic = topic;
  }

  /** The first record whose time is at least `timeMs`. */
  async firstFrom(timeMs: number, caller: Abortable): Promise<TimedOffset | undefined> {
    for (const number of this.#rangeNumbers()) {
      const known = this.#known(number);
      const first = await this.#scan(
        number,
        known.timeMsMax < timeMs ? known : UNREAD,
        timeMs,
        caller,
      );
      if (first !== undefined) return first;
    }
    return undefined;
  }

  /** The first of the records with the highest time. */
  async highest(caller: Abortable): Promise<TimedOffset | undefined> {
    for (;;) {
      let [best, timeMsMax] = [0, -1];
      for (const number of this.#rangeNumbers()) {
        await this.#scan(number, this.#known(number), Number.POSITIVE_INFINITY, caller);
        const range = this.#known(number);
        if (range.timeMsMax > timeMsMax) [best, timeMsMax] = [number, range.timeMsMax];
      }
      if (timeMsMax < 0) return undefined;
      // If that record is gone, the scan has corrected its range.
      const first = await this.#scan(best, UNREAD, timeMsMax, caller);
      if (first !== undefined) return first;
    }
  }

  *#rangeNumbers(): Generator<number> {
    const { firstOffset, nextOffset } = this.#topic.status();
    const first = Math.floor(firstOffset / RANGE_OFFSETS);
    for (const number of this.#ranges.keys()) if (number < first) this.#ranges.delete(number);
    for (let number = first; number * RANGE_OFFSETS < nextOffset; number += 1) yield number;
  }

  /**
   * Reads a range from the end of `known` on, and stores what it learns.
   * @returns the first record whose time is at least `timeMs`, at which it stops
   */
  async #scan(number: number, known: Range, timeMs: number, caller: Abortable) {
    const topic = this.#topic;
    if (known.endOffset === (number + 1) * RANGE_OFFSETS) return undefined;
    const endOffset = Math.min((number + 1) * RANGE_OFFSETS, topic.status().nextOffset);
    const layout = new RecordLayout();
    let { timeMsMax } = known;
    let first: TimedOffset | undefined;
    for (let next = Math.max(number * RANGE_OFFSETS, known.endOffset); ;) {
      next = Math.min(Math.max(next, topic.status().firstOffset), endOffset);
      if (next === endOffset || next > this.#known(number).endOffset)
        this.#ranges.set(number, { endOffset: next, timeMsMax });
      if (next === endOffset || first !== undefined) return first;
      if (caller.reason !== undefined) throw caller.reason;
      const run = await topic.readRun(next, { ...SCAN_LIMITS, endOffset }).catch((error) => {
        const isTrimmed = next < topic.status().firstOffset;
        if (!isTrimmed || !hasReason(error, "OFFSET_OUT_OF_RANGE")) throw error;
      });
      if (run === undefined) continue;
      for (let at = 0; at < run.count; at += 1) {
        layout.read(run, at);
        timeMsMax = Math.max(timeMsMax, layout.timeMs);
        if (layout.timeMs >= timeMs)
          first ??= { offset: elementAt(run.offsets, at), timeMs: layout.timeMs };
      }
      next = run.resumeOffset;
      run.giveBack?.();
    }
  }

  #known(number: number): Range {
    return this.#ranges.get(number) ?? UNREAD;
  }
}
