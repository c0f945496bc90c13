import { bytesEqual } from "../../base/bytes.ts";
import { elementAt } from "../../base/errors.ts";
import { KIB } from "../../base/units.ts";
import { ifSound } from "../../storage/errors.ts";
import type { PartitionReader } from "../reading/reader.ts";
import { findKey, hashOfKey, type KeyHash, type RecordKey } from "../records/key-hash.ts";
import type { PartitionState } from "../state/partition-state.ts";
import { ANY_TOMBSTONE } from "./indexed-hashes.ts";
import type { KeyIndex } from "./key-index.ts";
import type { PartitionIndexes } from "./partition-indexes.ts";

/** The index may list other keys with the same hash, and aborted tombstones. */
const CANDIDATES_MAX = 16;

/** Tombstones that are at most so far apart are read together, up to this size. */
const GAP_MAX = 16;
const READ_BYTES = 256 * KIB;

/** The search has stopped, because the tombstones are not indexed yet. */
export const UNKNOWN = "unknown";

/** Called with work that a search needs. @returns false to give the search up */
export type WaitForIndex = (indexing: Promise<void>) => Promise<boolean>;

export const ALWAYS_WAIT: WaitForIndex = (indexing) => indexing.then(() => true);
export const NEVER_WAIT: WaitForIndex = async () => false;

export interface OffsetRange {
  readonly from: number;
  readonly before: number;
}

/** Finds the committed tombstones of one replica through its indexes. They may follow an open transaction. */
export class Tombstones {
  readonly #indexes: Pick<PartitionIndexes, "tombstones">;
  readonly #reader: PartitionReader;
  readonly #state: PartitionState;

  /** @param reader returns every record that the files have */
  constructor(
    indexes: Pick<PartitionIndexes, "tombstones">,
    reader: PartitionReader,
    state: PartitionState,
  ) {
    this.#indexes = indexes;
    this.#reader = reader;
    this.#state = state;
  }

  /**
   * The offset of the last tombstone of `key` in the range. A corrupt record that cannot be repaired does not count,
   * because it would otherwise stop every read of the topic.
   */
  async lastOf(
    key: Uint8Array,
    { from, before }: OffsetRange,
    wait = ALWAYS_WAIT,
  ): Promise<number | undefined | typeof UNKNOWN> {
    const [{ byKey }, hash] = [this.#indexes.tombstones, hashOfKey(key)];
    for (let at = before; at > Math.max(from, this.#state.startOffset); ) {
      const query = { from, before: at, newestFirst: true, max: CANDIDATES_MAX };
      const { offsets, resumeOffset, indexing } = await byKey.find(hash, query);
      for (const offset of offsets) {
        if (!this.#isCommitted(offset)) continue;
        const [deleted] = (await ifSound(this.firstKeysAt([offset]))) ?? [];
        if (deleted && bytesEqual(deleted, key)) return offset;
      }
      if (indexing !== undefined && !(await wait(indexing))) return UNKNOWN;
      at = resumeOffset;
    }
    return undefined;
  }

  /** @returns whether {@link lastOf} can now search the range without a scan */
  async prepare(range: OffsetRange, wait: WaitForIndex): Promise<boolean> {
    const { byKey } = this.#indexes.tombstones;
    return (await this.#search(byKey, ANY_TOMBSTONE, range, CANDIDATES_MAX, wait)) !== UNKNOWN;
  }

  /** The offsets of the first tombstones in the range, ascending, with those of open transactions. Corrupt records are among them. */
  list(range: OffsetRange, max: number, wait: WaitForIndex): Promise<number[] | typeof UNKNOWN> {
    return this.#search(this.#indexes.tombstones.all, ANY_TOMBSTONE, range, max, wait);
  }

  /**
   * Reads the first of these tombstones, and those that closely follow it.
   * @param offsets ascending, and not empty
   * @returns the keys of at least the first one, in order. A key is undefined if its record is no tombstone, or is gone
   * @throws STORE_CORRUPT for the first one
   */
  async firstKeysAt(offsets: readonly number[]): Promise<(Uint8Array | undefined)[]> {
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
    for (let at = 0; at < count; at += 1)
      if (findKey(bytes, elementAt(starts, at), elementAt(ends, at), key) && key.isDeletion)
        keys.set(elementAt(run.offsets, at), bytes.subarray(key.start, key.end));
    const end = Math.max(first + 1, Math.min(run.resumeOffset, last + 1));
    return offsets.filter((offset) => offset < end).map((offset) => keys.get(offset));
  }

  #isCommitted(offset: number): boolean {
    return this.#state.transactions.countCommitted(offset, offset + 1) === 1;
  }

  async #search(
    index: KeyIndex,
    hash: KeyHash,
    { from, before }: OffsetRange,
    max: number,
    wait: WaitForIndex,
  ): Promise<number[] | typeof UNKNOWN> {
    const state = this.#state;
    const found: number[] = [];
    for (let at = Math.max(from, state.startOffset); at < before && found.length < max; ) {
      const query = { from: at, before, newestFirst: false, max };
      const { offsets, resumeOffset, indexing } = await index.find(hash, query);
      found.push(...offsets.filter((offset) => !state.transactions.aborted.has(offset)));
      if (indexing !== undefined && found.length < max && !(await wait(indexing))) return UNKNOWN;
      at = Math.max(resumeOffset, state.startOffset);
    }
    return found.slice(0, max);
  }
}
