export interface OffsetRange {
  readonly from: number;
  readonly before: number;
}

export interface LastQuery extends OffsetRange {
  /** The records of open transactions count like committed ones. */
  readonly countsOpen?: boolean;
}

/** Which offsets are wanted: the first `max` of the range, in this direction. */
export interface KeyQuery extends OffsetRange {
  readonly max: number;
  readonly newestFirst: boolean;
  /**
   * If it is set, only the latest committed record of each key below this offset is wanted, unless it is a tombstone. No
   * transaction below this offset may be open.
   */
  readonly latestBefore?: number | undefined;
  /** With `latestBefore`: tombstones are wanted too. */
  readonly withTombstones?: boolean | undefined;
  /** The search has waited for `KeyMatches.indexing`. It uses that result first, before other parts can displace it. */
  readonly hasWaited?: boolean;
}

/** Offsets of records that may have a key. */
export interface KeyMatches {
  readonly offsets: readonly number[];
  /** Where to continue: none is missing between the start and here. */
  readonly resumeOffset: number;
  /** Set if the search has stopped at work that continues in the background. It can continue when this has resolved. */
  readonly indexing?: Promise<void> | undefined;
  /** What {@link indexing} does. A search may need each of these at one offset. */
  readonly work?: "repair" | "keys" | "search" | undefined;
}

/** The search has stopped, because the records are not indexed yet. */
export const UNKNOWN = "unknown";

/** Called with work that a search needs. @returns false to give the search up */
export type WaitForIndex = (indexing: Promise<void>) => Promise<boolean>;

export const ALWAYS_WAIT: WaitForIndex = (indexing) => indexing.then(() => true);
export const NEVER_WAIT: WaitForIndex = async () => false;
