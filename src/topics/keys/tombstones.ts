import { bytesEqual } from "../../base/bytes.ts";
import { ifSound } from "../../storage/errors.ts";
import { findKey, hashOfKey, type KeyHash, type RecordKey } from "../key-hash.ts";
import type { PartitionState } from "../partition-state.ts";
import type { PartitionReader } from "../reader.ts";
import { ANY_TOMBSTONE } from "./indexed-hashes.ts";
import type { KeyIndex } from "./key-index.ts";
import type { PartitionIndexes } from "./partition-indexes.ts";

/** The index may list other keys with the same hash, and aborted tombstones. */
const CANDIDATES_MAX = 16;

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
        const deleted = this.#isCommitted(offset) && (await ifSound(this.keyAt(offset)));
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

  /** The key of the tombstone at `offset`; undefined if there is none, or it is gone. @throws STORE_CORRUPT */
  async keyAt(offset: number): Promise<Uint8Array | undefined> {
    const limits = { recordsMax: 1, bytesMax: 1, endOffset: offset + 1 };
    const run = await this.#reader.readKept(offset, limits);
    if (run === undefined || run.count === 0) return undefined;
    const key: RecordKey = { start: 0, end: 0, isDeletion: false };
    const isFound = findKey(run.bytes, run.starts[0] ?? 0, run.ends[0] ?? 0, key);
    return isFound && key.isDeletion ? run.bytes.subarray(key.start, key.end) : undefined;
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
