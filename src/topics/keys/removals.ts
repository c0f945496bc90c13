import type { Clock } from "../../base/environment.ts";
import type { Log } from "../../storage/log.ts";
import { dividedEndOf } from "../reading/foreign-filter.ts";
import { splitCountOf, splitOffsetOf } from "../state/splits.ts";
import { ExactRanges } from "../transactions/ranges.ts";
import type { IndexedState } from "./last-record.ts";

/** What the log had removed when a part of the index was made. */
export interface Basis {
  /** The part lists no aborted record below this offset. */
  readonly decidedEnd: number;
  /** It rises with each compaction. */
  readonly compactionMark: number;
  /** `CompactedExtent.tombstonesMark`, and when the part had that. Both are absent before the first removal of tombstones. */
  readonly tombstonesMark?: number;
  readonly madeUs?: number;
  /** The part lists no record that the split with this `splitCountOf` has made foreign. It is absent before the first split. */
  readonly splitCount?: number;
}

/** A key file, or the keys in memory that will be one. */
export interface IndexedRange extends Basis {
  readonly first: number;
  readonly end: number;
  /** See `KeyLabel`. */
  readonly lastTimeUs?: number;
}

/** Tells which records the index of a replica should not list. */
export class Removals {
  readonly #state: IndexedState;
  readonly #log: Pick<Log, "compacted">;
  readonly #clock: Clock;

  constructor(state: IndexedState, log: Pick<Log, "compacted">, clock: Clock) {
    this.#clock = clock;
    this.#state = state;
    this.#log = log;
  }

  get startOffset(): number {
    return this.#state.startOffset;
  }

  get stableOffset(): number {
    return this.#state.stableOffset;
  }

  get deadlines(): IndexedState["deadlines"] {
    return this.#state.deadlines;
  }

  /** That of the records which are read or appended from now on. */
  get basis(): Basis {
    const { cleanOffset = 0, removedTombstonesEnd = 0 } = this.#log.compacted ?? {};
    const decidedEnd = this.#state.transactions.forgottenEnd;
    return {
      decidedEnd,
      compactionMark: cleanOffset + removedTombstonesEnd,
      ...this.#renewalOf([]),
      ...this.#splitOf([]),
    };
  }

  get tombstonesMark(): number {
    return this.#log.compacted?.tombstonesMark ?? 0;
  }

  /** Whether it may list removed tombstones, or the records that they have erased. */
  listsDeleted({ first, tombstonesMark = 0 }: IndexedRange): boolean {
    const removedEnd = this.#state.tombstoneRemoval?.removed.before ?? 0;
    return tombstonesMark < this.tombstonesMark && first < removedEnd;
  }

  /** What the basis of a file that is made of `parts` says about removed tombstones. */
  #renewalOf(parts: readonly IndexedRange[]): Pick<Basis, "tombstonesMark" | "madeUs"> {
    if (this.tombstonesMark === 0) return {};
    const stale = parts.filter((part) => this.listsDeleted(part));
    const marks = stale.map(({ tombstonesMark = 0 }) => tombstonesMark);
    const nowUs = Math.floor(this.#clock.wallUs());
    return {
      tombstonesMark: Math.min(this.tombstonesMark, ...marks),
      madeUs: Math.min(nowUs, ...stale.map((part) => madeUsOf(part) ?? nowUs)),
    };
  }

  /** Whether it may list records that a split has given to other partitions. */
  listsForeign({ first, splitCount = 0 }: IndexedRange): boolean {
    const { lineage } = this.#state;
    return first < splitOffsetOf(lineage) && splitCount < splitCountOf(lineage);
  }

  /** As {@link listsForeign}, if the cleaner has removed those records. The part is then read from the log at less cost. */
  listsDivided(part: IndexedRange): boolean {
    if (!this.listsForeign(part)) return false;
    const { lineage } = this.#state;
    return dividedEndOf(this.#log, lineage) >= Math.min(part.end, splitOffsetOf(lineage));
  }

  #splitOf(parts: readonly IndexedRange[]): Pick<Basis, "splitCount"> {
    const splitCount = splitCountOf(this.#state.lineage);
    return splitCount === 0 || parts.some((part) => this.listsForeign(part)) ? {} : { splitCount };
  }

  /** Whether it may list aborted records of which the state no longer knows. They would pass for committed ones. */
  listsForgotten({ first, end, decidedEnd }: IndexedRange): boolean {
    return decidedEnd < end && this.#state.transactions.forgottenEnd > Math.max(first, decidedEnd);
  }

  /** Whether it may list records that compaction has removed. */
  listsCompacted({ first, compactionMark }: IndexedRange): boolean {
    const cleanOffset = this.#log.compacted?.cleanOffset ?? 0;
    return first < cleanOffset && compactionMark < this.basis.compactionMark;
  }

  /** The aborted records that it may list, as of now. */
  abortedIn({ first, end, decidedEnd }: IndexedRange, result = new ExactRanges()): ExactRanges {
    const from = Math.max(first, decidedEnd);
    if (from < end)
      for (const range of this.#state.transactions.aborted.between(from, end))
        result.push(...range);
    return result;
  }

  /** Which offsets of `parts` belong in a new file, and the basis of that file. None of them may list forgotten records. */
  filterOf(parts: readonly IndexedRange[]): { keeps: (offset: number) => boolean; basis: Basis } {
    const { startOffset, stableOffset } = this.#state;
    const aborted = parts.reduce((all, part) => this.abortedIn(part, all), new ExactRanges());
    const isCurrent = !parts.some((part) => this.listsCompacted(part));
    const compactionMark = isCurrent ? this.basis.compactionMark : 0;
    const keeps = (offset: number) =>
      offset >= startOffset && (aborted.rangeCount === 0 || !aborted.has(offset));
    return {
      keeps,
      basis: {
        decidedEnd: stableOffset,
        compactionMark,
        ...this.#renewalOf(parts),
        ...this.#splitOf(parts),
      },
    };
  }
}

/** The part lists no tombstone that was removed before this time. */
export function madeUsOf({ madeUs, lastTimeUs }: IndexedRange): number | undefined {
  return madeUs ?? lastTimeUs;
}
