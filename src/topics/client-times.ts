import type { Abortable } from "../base/abortable.ts";
import { hasReason } from "../base/errors.ts";
import { KIB } from "../base/units.ts";
import { RecordLayout } from "./record-layout.ts";
import type { RecordSource } from "./topics.ts";

/** The offsets that share an entry of the index. A search reads one such range. */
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
      if ((await this.#complete(number, caller)).timeMsMax < timeMs) continue;
      const { first } = await this.#scan(number, UNREAD, timeMs, caller);
      if (first !== undefined) return first;
    }
    return undefined;
  }

  /** The first of the records with the highest time. */
  async highest(caller: Abortable): Promise<TimedOffset | undefined> {
    for (;;) {
      let [best, timeMsMax] = [0, -1];
      for (const number of this.#rangeNumbers()) {
        const range = await this.#complete(number, caller);
        if (range.timeMsMax > timeMsMax) [best, timeMsMax] = [number, range.timeMsMax];
      }
      if (timeMsMax < 0) return undefined;
      // If that record is gone, the scan has corrected its range.
      const { first } = await this.#scan(best, UNREAD, timeMsMax, caller);
      if (first !== undefined) return first;
    }
  }

  *#rangeNumbers(): Generator<number> {
    const { firstOffset, nextOffset } = this.#topic.status();
    const first = Math.floor(firstOffset / RANGE_OFFSETS);
    for (const number of this.#ranges.keys()) if (number < first) this.#ranges.delete(number);
    for (let number = first; number * RANGE_OFFSETS < nextOffset; number += 1) yield number;
  }

  async #complete(number: number, caller: Abortable): Promise<Range> {
    const known = this.#ranges.get(number) ?? UNREAD;
    if (known.endOffset === (number + 1) * RANGE_OFFSETS) return known;
    return await this.#scan(number, known, Number.POSITIVE_INFINITY, caller);
  }

  /** Reads the rest of a range and stores the result. `first` is the first record read whose time is at least `timeMs`. */
  async #scan(number: number, known: Range, timeMs: number, caller: Abortable) {
    const topic = this.#topic;
    const endOffset = Math.min((number + 1) * RANGE_OFFSETS, topic.status().nextOffset);
    const layout = new RecordLayout();
    let { timeMsMax } = known;
    let first: TimedOffset | undefined;
    for (let next = Math.max(number * RANGE_OFFSETS, known.endOffset); ; ) {
      if (caller.reason !== undefined) throw caller.reason;
      next = Math.max(next, topic.status().firstOffset);
      if (next >= endOffset) break;
      const run = await topic.readRun(next, { ...SCAN_LIMITS, endOffset }).catch((error) => {
        const isTrimmed = next < topic.status().firstOffset;
        if (!isTrimmed || !hasReason(error, "OFFSET_OUT_OF_RANGE")) throw error;
      });
      if (run === undefined) continue;
      for (let at = 0; at < run.count; at += 1) {
        layout.read(run, at);
        timeMsMax = Math.max(timeMsMax, layout.timeMs);
        if (layout.timeMs >= timeMs)
          first ??= { offset: run.offsets[at] ?? 0, timeMs: layout.timeMs };
      }
      next = run.resumeOffset;
      run.giveBack?.();
    }
    this.#ranges.set(number, { endOffset, timeMsMax });
    return { endOffset, timeMsMax, first };
  }
}
