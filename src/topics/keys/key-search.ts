// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { Clock } from "../../base/environment.ts";
import { MIB } from "../../base/units.ts";
import { KeyRange } from "../../storage/sorted-runs/run-format.ts";
import {
  type Last,
  type ListedKey,
  NONE,
  Selection,
  type SortedKeys,
} from "../../storage/sorted-runs/selection.ts";
import type { KeyBuffer } from "./key-buffer.ts";
import { StoredKeyFile } from "./key-files.ts";
import { EVERY_TOMBSTONE, tombstonesOfListed } from "./key-format.ts";
import {
  type KeyMatches,
  type KeyQuery,
  type LastQuery,
  NEVER_WAIT,
  type OffsetRange,
  UNKNOWN,
  type WaitForIndex,
} from "./key-query.ts";
import type { IndexedState } from "./last-record.ts";
import type { KeyMemory } from "./memory.ts";
import { FILTER_COST, LEAF_COST } from "./paid-merges.ts";
import { matchesOf, PrefixSearches } from "./prefix-searches.ts";
import type { Removals } from "./removals.ts";
import type { UnindexedOffsets } from "./unindexed-offsets.ts";

/** A list of fewer keys takes all of them from each part, so it looks up none. */
const NARROW_KEYS_MAX = 64;

const BEFORE_ALL_KEYS = new KeyRange(EMPTY_BYTES);

/** A list looks up this many keys together in the newer parts. It begins with few, which narrow its selection early. */
const CHECKED_KEYS_MIN = 128;
const CHECKED_KEYS_MAX = 4_096;

/** The memory limit of those keys, and the overhead of each. */
const CHECKED_BYTES_MAX = MIB;
const KEY_OBJECT_BYTES = 192;

/** A list remembers this many keys. It need not look those up again when it finds them in older parts. */
const REMEMBERED_KEYS_MAX = 256;

/** Keys with the offset of one of their committed records, by the hash of the key. */
type RememberedKeys = Map<number, Pick<Last, "key" | "value">>;

/** The keys of a range of offsets. */
export type Part = StoredKeyFile | KeyBuffer;

/** The search of a list in one part. See `SearchWork`. */
interface Listing extends Pick<KeyQuery, "withTombstones"> {
  readonly selection: Selection;
  readonly detach: () => void;
  readonly remembered: RememberedKeys;
}

/** What a search needs of its index. */
export interface Parts {
  readonly removals: Removals;
  readonly unindexed: UnindexedOffsets;
  /** Undefined if the record is not indexed yet. @throws DRAINING */
  partAt(offset: number): Part | undefined;
  /** Makes the part that is missing there. */
  index(offset: number): Promise<void>;
  /**
   * @param isExact the part must list no aborted records that are forgotten
   * @returns false if the part was dropped, and what `work` has found is invalid
   */
  use(part: Part, isExact: boolean, work: (keys: SortedKeys) => unknown): Promise<boolean>;
  /** Reads an unindexed record, and indexes it if it has been repaired. @throws STORE_CORRUPT */
  indexAgain(offset: number): Promise<void>;
}

/** Searches the parts of a key index, one after the other. */
export class KeySearch {
  readonly prefixes: PrefixSearches;
  readonly #parts: Parts;
  readonly #state: IndexedState;
  readonly #memory: KeyMemory;

  constructor(parts: Parts, state: IndexedState, memory: KeyMemory, clock: Clock) {
    this.prefixes = new PrefixSearches(memory, clock);
    this.#parts = parts;
    this.#state = state;
    this.#memory = memory;
  }

  /** See `KeyIndex.find`. */
  async find(range: KeyRange, query: KeyQuery): Promise<KeyMatches> {
    const parts = this.#parts;
    const { newestFirst, latestBefore, max } = query;
    if (latestBefore !== undefined && newestFirst && !query.hasWaited) {
      const narrow = await this.#listNarrow(range, query, latestBefore);
      if (narrow !== undefined) return narrow;
    }
    const offsets: number[] = [];
    const remembered: RememberedKeys = new Map();
    let { from, before } = query;
    let indexing: KeyMatches["indexing"];
    let work: KeyMatches["work"];
    while (offsets.length < max && from < before && indexing === undefined) {
      // The record to be searched next.
      const next = newestFirst ? before - 1 : from;
      const { startOffset, transactions } = this.#state;
      if (next < startOffset) break;
      // A record whose key is unknown may supersede any older one.
      const corrupt =
        latestBefore &&
        parts.unindexed.lastBetween(startOffset, latestBefore, transactions.aborted);
      const part = parts.partAt(next);
      if (corrupt && next < corrupt.before) {
        if (offsets.length > 0) break;
        [indexing, work] = [parts.indexAgain(corrupt.from), "repair"];
      } else if (part === undefined) [indexing, work] = [parts.index(next), "keys"];
      else {
        const low = Math.max(from, part.first, corrupt ? corrupt.before : 0);
        const high = Math.min(before, part.end);
        let resumeOffset = newestFirst ? low : high;
        const isSearched = !part.rulesOut(range);
        if (isSearched) {
          const left = max - offsets.length;
          const rest = { ...query, from: low, before: high, max: left };
          const found = await this.#findIn(next, range, rest, remembered);
          if (found === undefined) continue;
          for (const offset of found.offsets) offsets.push(offset);
          ({ resumeOffset, indexing, work } = found);
        }
        const crosses = newestFirst ? offsets.length < max && resumeOffset === low : true;
        if (crosses && low === part.first && low > query.from)
          pay(part, isSearched ? LEAF_COST : FILTER_COST);
        if (newestFirst) before = resumeOffset;
        else from = resumeOffset;
      }
    }
    indexing?.catch(() => {}); // a search that waits for it gets the error
    const matches = { offsets, resumeOffset: newestFirst ? before : from, indexing, work };
    return latestBefore === undefined ? parts.unindexed.addTo(matches, query) : matches;
  }

  /** The whole result of a list. @returns undefined if the range has many keys, or some records are not indexed */
  async #listNarrow(range: KeyRange, query: KeyQuery, latestBefore: number) {
    const { from, before, max, withTombstones } = query;
    const offsets = { from, before: latestBefore };
    const keysMax = Math.min(max + 1, NARROW_KEYS_MAX);
    const keys = await this.latestAfter(range, BEFORE_ALL_KEYS, keysMax, offsets, undefined);
    if (keys === UNKNOWN) return undefined;
    const { startOffset, transactions } = this.#state;
    if (this.#parts.unindexed.lastBetween(startOffset, latestBefore, transactions.aborted))
      return undefined;
    const selection = new Selection(from, before, max, true);
    for (const { value, isMarked } of keys)
      if (selection.wants(value) && (withTombstones || !isMarked)) selection.add(value);
    return matchesOf(selection.finish(), selection, query);
  }

  /** Searches the part that has `offset`. @returns undefined if it was dropped */
  async #findIn(
    offset: number,
    range: KeyRange,
    query: KeyQuery,
    remembered: RememberedKeys,
  ): Promise<KeyMatches | undefined> {
    const { from, before, max, newestFirst, latestBefore, withTombstones } = query;
    // A search that waits for its turn must not keep a part in memory.
    const inPart = async (search: (part: Part) => Promise<boolean>) => {
      const part = this.#parts.partAt(offset);
      return part !== undefined && part.first <= from && part.end >= before && (await search(part));
    };
    const select = (selection: Selection) =>
      inPart((part) => this.#parts.use(part, false, (keys) => keys.select(range, selection)));
    if (latestBefore !== undefined) {
      return await this.prefixes.find(range, query, (selection, detach) => {
        const listing = { selection, detach, remembered, withTombstones };
        return inPart((part) => this.#selectLatest(part, range, latestBefore, listing));
      });
    }
    if (range.isPrefix) return await this.prefixes.find(range, query, select);
    const selection = new Selection(from, before, max, newestFirst);
    return (await select(selection)) ? matchesOf(selection.finish(), selection, query) : undefined;
  }

  /** Selects the records of a part that are the latest of their keys below `before`. */
  async #selectLatest(
    part: Part,
    range: KeyRange,
    before: number,
    { selection, detach, remembered, withTombstones }: Listing,
  ): Promise<boolean> {
    const parts = this.#parts;
    const wait: WaitForIndex = (indexing) => {
      detach();
      return indexing.then(() => true);
    };
    const pending: Last[] = [];
    let pendingBytes = 0;
    const hold = (bytes: number) => {
      this.#memory.searchingBytes += bytes - pendingBytes;
      pendingBytes = bytes;
    };
    const addUnless = async (lasts: readonly Last[], from: number) => {
      const keys = lasts.map(({ key }) => key);
      const found = await this.findLast(keys, { from, before }, wait);
      for (let at = 0; at < lasts.length; at += 1) {
        const [{ key, value }, newer] = [lasts[at]!, found[at] as number];
        if (newer <= value && selection.wants(value)) selection.add(value);
        if (remembered.size === REMEMBERED_KEYS_MAX) continue;
        // The key is a view that would keep a whole buffer in memory.
        const copy = new KeyRange(key.bytes.slice(key.start, key.end));
        remembered.set(key.hash, { key: copy, value });
      }
    };
    const mayBeLatest = ({ key, value }: Last) => {
      const known = remembered.get(key.hash);
      if (known === undefined || known.value <= value) return true;
      return known.key.locate(key.bytes, key.start, key.end) !== 0;
    };
    const check = async () => {
      const lasts = pending.splice(0);
      const uncertain = lasts.filter(({ isUncertain }) => isUncertain);
      const certain = lasts.filter(({ isUncertain }) => !isUncertain);
      if (certain.length > 0) await addUnless(certain, part.end);
      if (uncertain.length > 0) await addUnless(uncertain, part.first);
      hold(0);
    };
    let countMax = CHECKED_KEYS_MIN;
    const isValid = await parts.use(part, true, async (keys) => {
      const aborted = parts.removals.abortedIn(part.facts!);
      const isHidden = aborted.rangeCount > 0 ? aborted.has.bind(aborted) : undefined;
      const visible = { before, isHidden, withMarked: withTombstones };
      try {
        await keys.forEachLast(range, selection, visible, async (lasts) => {
          for (const last of lasts.filter(mayBeLatest)) {
            pending.push(last);
            hold(pendingBytes + KEY_OBJECT_BYTES + last.key.end - last.key.start);
          }
          if (pending.length < countMax && pendingBytes < CHECKED_BYTES_MAX) return;
          countMax = Math.min(2 * countMax, CHECKED_KEYS_MAX);
          await check();
        });
        await check();
      } finally {
        hold(0);
      }
    });
    // The part may have listed aborted records.
    if (!isValid) remembered.clear();
    // Indexing a newer part may have met a corrupt record.
    const { aborted } = this.#state.transactions;
    return isValid && parts.unindexed.lastBetween(part.end, before, aborted) === undefined;
  }

  /** See `KeyIndex.findLast`. */
  async findLast(
    keys: readonly KeyRange[],
    { from, before, countsOpen }: LastQuery,
    wait: WaitForIndex,
    common = keys.length === 1 ? keys[0] : undefined,
  ): Promise<number[] | typeof UNKNOWN> {
    const [parts, state] = [this.#parts, this.#state];
    const found = keys.map(() => NONE);
    const counts = (offset: number) =>
      countsOpen ? !state.transactions.aborted.has(offset) : this.#isCommitted(offset);
    let missing = keys.map((_, at) => at);
    let wanted = keys;
    for (let end = before; missing.length > 0 && end > Math.max(from, state.startOffset);) {
      const part = parts.partAt(end - 1);
      if (part === undefined) {
        if (await this.#index(end - 1, wait)) continue;
        return UNKNOWN;
      }
      const [low, high] = [Math.max(from, part.first, state.startOffset), end];
      const isSearched = common === undefined || !part.rulesOut(common);
      if (isSearched) {
        let lasts: number[] = [];
        const search = async (sorted: SortedKeys) => {
          lasts = await sorted.findLast(wanted, low, high);
          for (let at = 0; at < lasts.length; at += 1) {
            while (lasts[at] !== NONE && !counts(lasts[at]!)) {
              const rest = state.transactions.aborted.skipBack(lasts[at]!);
              lasts[at] = (await sorted.findLast([wanted[at]!], low, rest))[0]!;
            }
          }
        };
        if (!(await parts.use(part, true, search))) continue;
        if (lasts.some((last) => last !== NONE)) {
          for (let at = 0; at < lasts.length; at += 1) found[missing[at]!] = lasts[at]!;
          missing = missing.filter((at) => found[at] === NONE);
          wanted = missing.map((at) => keys[at]!);
        }
      }
      if (missing.length > 0 && low > from && part instanceof StoredKeyFile)
        pay(part, isSearched ? LEAF_COST + missing.length * part.missCost : FILTER_COST);
      end = low;
    }
    return found;
  }

  /** See `KeyIndex.keysAfter`. */
  async keysAfter(
    range: KeyRange,
    after: KeyRange,
    max: number,
    offsets: OffsetRange,
    wait: WaitForIndex,
  ): Promise<KeyRange[] | typeof UNKNOWN> {
    const listed = await this.#listAfter(range, after, max, offsets, wait, false);
    return listed === UNKNOWN ? UNKNOWN : listed.map(({ key }) => key);
  }

  /** See `KeyIndex.latestAfter`. @param wait without it, the search gives up at a missing part, or when it has `max` keys */
  async latestAfter(
    range: KeyRange,
    after: KeyRange,
    max: number,
    offsets: OffsetRange,
    wait: WaitForIndex | undefined,
  ): Promise<ListedKey[] | typeof UNKNOWN> {
    const { forgottenEnd } = this.#state.transactions;
    const listed = await this.#listAfter(range, after, max, offsets, wait, true);
    if (listed === UNKNOWN) return UNKNOWN;
    // An aborted record that was forgotten after the search of its part would pass for a committed one.
    const isHidden = (offset: number) =>
      offset >= offsets.before ||
      (offset >= forgottenEnd && offset < this.#state.transactions.forgottenEnd) ||
      !this.#isCommitted(offset);
    const from = Math.max(offsets.from, this.#state.startOffset);
    const hidden: ListedKey[] = [];
    for (const one of listed) {
      if (one.value < from) one.value = NONE;
      else if (isHidden(one.value)) hidden.push(one);
    }
    if (hidden.length === 0) return listed;
    const keys = hidden.map(({ key }) => key);
    const lasts = await this.findLast(keys, offsets, wait ?? NEVER_WAIT);
    if (lasts === UNKNOWN) return UNKNOWN;
    const ofTombstones = keys.map(tombstonesOfListed);
    const deletions = await this.findLast(
      ofTombstones,
      offsets,
      wait ?? NEVER_WAIT,
      EVERY_TOMBSTONE.all,
    );
    if (deletions === UNKNOWN) return UNKNOWN;
    for (const [at, one] of hidden.entries())
      [one.value, one.isMarked] = [lasts[at]!, deletions[at]! >= lasts[at]!];
    return listed;
  }

  /** Each key has its highest value in the newest part that lists it. See {@link latestAfter}, and `Parts.use`. */
  async #listAfter(
    range: KeyRange,
    after: KeyRange,
    max: number,
    { from, before }: OffsetRange,
    wait: WaitForIndex | undefined,
    isExact: boolean,
  ): Promise<ListedKey[] | typeof UNKNOWN> {
    const parts = this.#parts;
    let keys: ListedKey[] = [];
    for (let end = before; end > Math.max(from, this.#state.startOffset);) {
      const part = parts.partAt(end - 1);
      if (part === undefined) {
        if (wait !== undefined && (await this.#index(end - 1, wait))) continue;
        return UNKNOWN;
      }
      const isSearched = !part.rulesOut(range);
      if (isSearched) {
        let own: ListedKey[] = [];
        const search = async (sorted: SortedKeys) => {
          own = await sorted.keysAfter(range, after, max);
        };
        if (!(await parts.use(part, isExact, search))) continue;
        keys = firstOfBoth(keys, own, max);
        if (wait === undefined && keys.length === max) return UNKNOWN;
      }
      if (part.first > from) pay(part, isSearched ? LEAF_COST + keys.length : FILTER_COST);
      end = part.first;
    }
    return keys;
  }

  /** Makes the part that is missing at `offset`. @returns false if `wait` has given up */
  #index(offset: number, wait: WaitForIndex): Promise<boolean> {
    const indexing = this.#parts.index(offset);
    indexing.catch(() => {}); // a search that waits for it gets the error
    return wait(indexing);
  }

  #isCommitted(offset: number): boolean {
    const { aborted, openCount } = this.#state.transactions;
    if (openCount === 0 && aborted.rangeCount === 0) return true;
    return this.#state.transactions.countCommitted(offset, offset + 1) === 1;
  }
}

/** A search has needed this part and the one before it. See `paid-merges.ts`. */
function pay(part: Part, cost: number): void {
  if (part instanceof StoredKeyFile) part.paidCost += cost;
}

/** Merges two sorted lists. Of a key that both have, it keeps the left one. */
function firstOfBoth(left: ListedKey[], right: ListedKey[], max: number): ListedKey[] {
  if (left.length === 0 || right.length === 0) return left.length === 0 ? right : left;
  const keys: ListedKey[] = [];
  for (let [leftAt, rightAt] = [0, 0]; keys.length < max;) {
    const [one, other] = [left[leftAt], right[rightAt]];
    if (one === undefined || other === undefined)
      return [...keys, ...left.slice(leftAt), ...right.slice(rightAt)].slice(0, max);
    const place = one.key.locate(other.key.bytes, other.key.start, other.key.end);
    keys.push(place < 0 ? other : one);
    if (place >= 0) leftAt += 1;
    if (place <= 0) rightAt += 1;
  }
  return keys;
}
