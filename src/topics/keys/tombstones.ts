import { bytesEqual, EMPTY_BYTES, type RecordSpans } from "../../base/bytes.ts";
import { elementAt } from "../../base/errors.ts";
import { KIB } from "../../base/units.ts";
import { ifSound } from "../../storage/errors.ts";
import { NONE } from "../../storage/sorted-runs/selection.ts";
import type { PartitionReader } from "../reading/reader.ts";
import { findKey, type RecordKey } from "../records/key-hash.ts";
import { mayHaveDeadlines } from "../state/deadlines.ts";
import {
  isOfKind,
  isPostponed,
  type TombstoneKinds,
  type TombstoneRange,
} from "../state/erasure-point.ts";
import type { PartitionState } from "../state/partition-state.ts";
import {
  EVERY_TOMBSTONE,
  MARKED_TOMBSTONE,
  REQUESTED_TOMBSTONE,
  type TombstoneListing,
  tombstonesOfKey,
  tombstonesOfKeys,
} from "./key-format.ts";
import type { KeyIndex } from "./key-index.ts";
import {
  ALWAYS_WAIT,
  NEVER_WAIT,
  type OffsetRange,
  UNKNOWN,
  type WaitForIndex,
} from "./key-query.ts";

/** The offsets that one search returns while they must be verified. */
const CANDIDATES_MAX = 16;

/** The offsets that are compared between two listings at once. */
const PAGE_MAX = 1_000;

/** Tombstones that are at most so far apart are read together, up to this size. */
const GAP_MAX = 16;
const READ_BYTES = 256 * KIB;

/** No record has an empty key, so a search for it passes all parts of the index. */
const NO_TOMBSTONES = tombstonesOfKey(EMPTY_BYTES);

/** A range in which one listing has the wanted tombstones. */
interface ListedRange extends TombstoneRange {
  readonly listing: TombstoneListing;
}

/** Ascending, and without empty ranges. */
function byListing(range: TombstoneRange): ListedRange[] {
  const { from, before, deferredFrom = before, markedFrom = before } = range;
  const markedEnd = Math.min(before, deferredFrom);
  const ranges = [
    { ...range, before: Math.min(markedEnd, markedFrom), listing: EVERY_TOMBSTONE },
    { ...range, from: Math.max(from, markedFrom), before: markedEnd, listing: MARKED_TOMBSTONE },
    { ...range, from: Math.max(from, deferredFrom), listing: REQUESTED_TOMBSTONE },
  ];
  return ranges.filter((one) => one.from < one.before);
}

/** Finds the committed tombstones of one replica through its key index. They may follow an open transaction. */
export class Tombstones {
  readonly #index: KeyIndex;
  readonly #reader: PartitionReader;
  readonly #state: PartitionState;

  /** @param reader returns every record that the files have */
  constructor(index: KeyIndex, reader: PartitionReader, state: PartitionState) {
    this.#index = index;
    this.#reader = reader;
    this.#state = state;
  }

  /**
   * The offset of the last tombstone of `key` in the range. It normally reads no record. A corrupt record whose key
   * is unknown does not count, because it would otherwise stop every read of the topic.
   */
  async lastOf(
    key: Uint8Array,
    range: TombstoneRange,
    wait = ALWAYS_WAIT,
  ): Promise<number | undefined | typeof UNKNOWN> {
    for (const listed of byListing(range).reverse()) {
      const last = await this.#lastIn(key, listed, wait);
      if (last !== undefined) return last;
    }
    return undefined;
  }

  async #lastIn(key: Uint8Array, range: ListedRange, wait: WaitForIndex) {
    const found = await this.#index.findLast([tombstonesOfKey(key, range.listing)], range, wait);
    if (found === UNKNOWN) return UNKNOWN;
    const last = elementAt(found, 0);
    if (!this.#isCertain(last, range)) return await this.#verifiedLastOf(key, range, wait);
    return last === NONE ? undefined : last;
  }

  /** An offset in the range after which it has no tombstone, or `NONE` if it has none. It waits for no index. */
  async lastIn(range: TombstoneRange): Promise<number | typeof UNKNOWN> {
    let last = NONE;
    for (const listed of byListing(range)) {
      const found = await this.#index.findLast([listed.listing.all], listed, NEVER_WAIT);
      if (found === UNKNOWN) return UNKNOWN;
      last = Math.max(last, elementAt(found, 0));
    }
    return last;
  }

  /** For each key, whether the range has a tombstone of it after the offset at the same place in `offsets`. */
  async follow(
    keys: RecordSpans,
    offsets: readonly number[],
    range: TombstoneRange,
  ): Promise<boolean[]> {
    let results = offsets.map(() => false);
    for (const listed of byListing(range)) {
      const found = await this.#followIn(keys, offsets, listed);
      results = results.map((follows, at) => follows || elementAt(found, at));
    }
    return results;
  }

  async #followIn(keys: RecordSpans, offsets: readonly number[], range: ListedRange) {
    const wanted = tombstonesOfKeys(keys, range.listing);
    const found = await this.#index.findLast(wanted, range, ALWAYS_WAIT, range.listing.all);
    const results: boolean[] = [];
    const isComplete = this.#isCertain(NONE, range);
    for (let at = 0; at < keys.count; at += 1) {
      const [last, offset] = [found[at] as number, offsets[at] as number];
      if (isComplete && (last <= offset || this.#isSure(last, range))) results.push(last > offset);
      else {
        const key = keys.bytes.subarray(keys.starts[at], keys.ends[at]);
        const rest = { ...range, from: Math.max(range.from, offset + 1) };
        results.push((await this.#verifiedLastOf(key, rest)) !== undefined);
      }
    }
    return results;
  }

  /** The index lacks the tombstones that were corrupt. */
  #isCertain(last: number, range: TombstoneRange): boolean {
    if (last !== NONE && !this.#isSure(last, range)) return false;
    return !this.#index.unindexed.hasAnyBetween(Math.max(range.from, last), range.before);
  }

  /** Whether a listed tombstone counts. The index may still list one that compaction has removed. */
  #isSure(offset: number, range: TombstoneRange): boolean {
    // The index does not say which tombstones are those of an expiry.
    if (range.cancelsJobs && mayHaveDeadlines(this.#state)) return false;
    return offset >= this.#state.compaction.endOffset && !isPostponed(range, offset);
  }

  async #verifiedLastOf(key: Uint8Array, range: ListedRange, wait = ALWAYS_WAIT) {
    const { from, before, listing } = range;
    for (let at = before; at > Math.max(from, this.#state.startOffset);) {
      const query = { from, before: at, newestFirst: true, max: CANDIDATES_MAX };
      const { offsets, resumeOffset, indexing } = await this.#index.find(
        tombstonesOfKey(key, listing),
        query,
      );
      for (const offset of offsets) {
        if (!this.#isCommitted(offset) || isPostponed(range, offset)) continue;
        const [deleted] = (await ifSound(this.firstKeysAt([offset], range))) ?? [];
        if (deleted && bytesEqual(deleted, key)) return offset;
      }
      if (indexing !== undefined && !(await wait(indexing))) return UNKNOWN;
      at = resumeOffset;
    }
    return undefined;
  }

  /** @returns whether {@link lastOf} can now search the range without a scan */
  async prepare(range: OffsetRange, wait: WaitForIndex): Promise<boolean> {
    return (await this.#index.findLast([NO_TOMBSTONES], range, wait)) !== UNKNOWN;
  }

  /** The offsets of the first tombstones in the range, ascending, with those of open transactions. Corrupt records are among them. */
  async list(
    range: TombstoneRange,
    max: number,
    wait: WaitForIndex,
  ): Promise<number[] | typeof UNKNOWN> {
    const state = this.#state;
    const found: number[] = [];
    const counts = (offset: number) =>
      !state.transactions.aborted.has(offset) && !isPostponed(range, offset);
    for (const { from, before, listing } of byListing(range))
      for (let at = Math.max(from, state.startOffset); at < before && found.length < max;) {
        const query = { from: at, before, newestFirst: false, max };
        const { offsets, resumeOffset, indexing } = await this.#index.find(listing.all, query);
        found.push(...(await this.#withoutForeign(offsets.filter(counts))));
        if (indexing !== undefined && found.length < max && !(await wait(indexing))) return UNKNOWN;
        at = Math.max(resumeOffset, state.startOffset);
      }
    return found.slice(0, max);
  }

  /** Inherited key files also list the tombstones of other partitions, which the reader omits. @param offsets ascending */
  async #withoutForeign(offsets: readonly number[]): Promise<readonly number[]> {
    const foreign = new Set<number>();
    for (let rest = offsets.filter((one) => this.#index.mayListForeign(one)); rest.length > 0;) {
      // A corrupt record may be a tombstone of this partition.
      const keys = (await ifSound(this.firstKeysAt(rest))) ?? [EMPTY_BYTES];
      for (const [at, key] of keys.entries()) if (!key) foreign.add(elementAt(rest, at));
      rest = rest.slice(keys.length);
    }
    return foreign.size === 0 ? offsets : offsets.filter((offset) => !foreign.has(offset));
  }

  /** As {@link list}, but without the requested tombstones below `requestedEnd`. */
  async listUnrequested(
    range: TombstoneRange,
    requestedEnd: number,
    max: number,
    wait: WaitForIndex,
  ): Promise<number[] | typeof UNKNOWN> {
    const found: number[] = [];
    for (let { from } = range; found.length < max;) {
      const pageMax = from < requestedEnd ? PAGE_MAX : max;
      const page = await this.list({ ...range, from }, pageMax, wait);
      if (page === UNKNOWN) return UNKNOWN;
      if (page.length === 0) break;
      const end = elementAt(page, page.length - 1) + 1;
      const ofRequested = { ...range, from, before: Math.min(end, requestedEnd), deferredFrom: 0 };
      const requested = await this.list(ofRequested, PAGE_MAX, wait);
      if (requested === UNKNOWN) return UNKNOWN;
      const skipped = new Set(requested);
      found.push(...page.filter((offset) => !skipped.has(offset)));
      from = end;
    }
    return found.slice(0, max);
  }

  /**
   * Reads the first of these tombstones, and those that closely follow it.
   * @param offsets ascending, and not empty
   * @returns the keys of at least the first one, in order. A key is undefined if its record is no such tombstone, or is gone
   * @throws STORE_CORRUPT for the first one
   */
  async firstKeysAt(
    offsets: readonly number[],
    kinds: TombstoneKinds = {},
  ): Promise<(Uint8Array | undefined)[]> {
    const first = elementAt(offsets, 0);
    let last = first;
    for (const offset of offsets) {
      if (offset - last > GAP_MAX) break;
      last = offset;
    }
    const limits = { recordsMax: last + 1 - first, bytesMax: READ_BYTES, endOffset: last + 1 };
    const run = await this.#reader.readKept(first, limits);
    if (run === undefined) return [undefined];
    const { bytes, starts, ends, count } = run;
    const key: RecordKey = { start: 0, end: 0, isDeletion: false };
    const keys = new Map<number, Uint8Array>();
    for (let at = 0; at < count; at += 1) {
      const [start, end, offset] = [
        elementAt(starts, at),
        elementAt(ends, at),
        elementAt(run.offsets, at),
      ];
      if (!findKey(bytes, start, end, key) || !key.isDeletion) continue;
      if (isOfKind(kinds, offset, bytes, start, end))
        keys.set(offset, bytes.subarray(key.start, key.end));
    }
    const end = Math.max(first + 1, Math.min(run.resumeOffset, last + 1));
    return offsets.filter((offset) => offset < end).map((offset) => keys.get(offset));
  }

  #isCommitted(offset: number): boolean {
    return this.#state.transactions.countCommitted(offset, offset + 1) === 1;
  }
}
