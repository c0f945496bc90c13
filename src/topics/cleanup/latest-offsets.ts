// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import type { RecordKey } from "../records/key-hash.ts";
import { Entries, entryBytesOf, seededHash, type VisitKey } from "./entries.ts";

const SLOTS_MIN = 16;
/** The table doubles when a greater part of its slots is used. */
const LOAD_MAX = 0.75;
/** The most that the slots take for each key: 8 bytes each, just after the table has doubled. */
const SLOT_BYTES_PER_KEY = (2 * 8) / LOAD_MAX;

/** In place of an offset. */
export const ABSENT = -1;

/**
 * The offset of the latest record of each key: a hash table with linear probing that allocates nothing per key. Keys
 * are compared byte by byte, because two keys with the same hash must not remove each other's records.
 */
export class LatestOffsets {
  readonly #bytesMax: number;
  readonly #seed: number;
  #entries = new Entries(new Uint8Array(0));
  /** Two numbers per slot: the position of its entry plus 1, or 0 when it is free, and the hash of the key. */
  #slots = new Int32Array(2 * SLOTS_MIN);
  #count = 0;

  /** @param bytesMax memory at which the table {@link isFull}; the caller then stops adding keys */
  constructor(bytesMax: number, seed: number) {
    this.#bytesMax = bytesMax;
    this.#seed = seed;
  }

  /** Never true for an empty table, so a single key fits whatever its size. */
  get isFull(): boolean {
    return this.#count > 0 && this.usedBytes >= this.#bytesMax;
  }

  get count(): number {
    return this.#count;
  }

  get usedBytes(): number {
    return this.#entries.end + this.#count * SLOT_BYTES_PER_KEY;
  }

  /** @returns the latest offset of the key, or {@link ABSENT} */
  get(bytes: Uint8Array, key: RecordKey): number {
    const slot = this.#find(bytes, key, seededHash(bytes, key, this.#seed));
    const position = this.#slots[slot]! - 1;
    return position < 0 ? ABSENT : this.#entries.offsetAt(position);
  }

  /** Whether the latest record of the key is a tombstone. */
  isDeleted(bytes: Uint8Array, key: RecordKey): boolean {
    const slot = this.#find(bytes, key, seededHash(bytes, key, this.#seed));
    const position = this.#slots[slot]! - 1;
    return position >= 0 && this.#entries.isDeletionAt(position);
  }

  /** The offsets of one key must be set in ascending order. @returns its previous offset, or {@link ABSENT} */
  set(bytes: Uint8Array, key: RecordKey, offset: number): number {
    const hash = seededHash(bytes, key, this.#seed);
    const slot = this.#find(bytes, key, hash);
    const position = this.#slots[slot]! - 1;
    if (position >= 0) {
      const previous = this.#entries.offsetAt(position);
      this.#entries.update(position, key, offset);
      return previous;
    }
    if (!this.#entries.hasRoomFor(key)) this.#growEntries(entryBytesOf(key));
    this.#slots[slot] = this.#entries.end + 1;
    this.#slots[slot + 1] = hash;
    this.#entries.add(bytes, key, offset);
    this.#count += 1;
    if (2 * this.#count > LOAD_MAX * this.#slots.length) this.#growSlots();
    return ABSENT;
  }

  /** Visits the latest record of each key. */
  forEach(visit: VisitKey): void {
    this.#entries.forEach(visit);
  }

  /** Yields each key with its latest offset. The table must not change meanwhile. */
  [Symbol.iterator](): Iterator<readonly [key: Uint8Array, offset: number]> {
    return this.#entries[Symbol.iterator]();
  }

  /** Keeps the memory for the next keys. */
  clear(): void {
    this.#slots.fill(0);
    this.#entries.end = 0;
    this.#count = 0;
  }

  /** @returns the index in `#slots` of the key's slot, or of the free one where it belongs */
  #find(bytes: Uint8Array, key: RecordKey, hash: number): number {
    const slots = this.#slots;
    const mask = slots.length - 1;
    for (let slot = (hash << 1) & mask; ; slot = (slot + 2) & mask) {
      const position = slots[slot]! - 1;
      if (position < 0) return slot;
      if (slots[slot + 1] === hash && this.#entries.hasKey(position, bytes, key)) return slot;
    }
  }

  #growEntries(entryBytes: number): void {
    const { bytes, end } = this.#entries;
    const needed = end + entryBytes;
    // The limit is exceeded only by a caller that finishes the records that it has read.
    const bytesMax = needed <= this.#bytesMax ? this.#bytesMax : 1.25 * needed;
    const grown = new Uint8Array(Math.ceil(Math.min(2 * needed, bytesMax)));
    grown.set(bytes.subarray(0, end));
    this.#entries = new Entries(grown, end);
  }

  #growSlots(): void {
    const old = this.#slots;
    const slots = new Int32Array(2 * old.length);
    const mask = slots.length - 1;
    for (let from = 0; from < old.length; from += 2) {
      if (old[from] === 0) continue;
      const hash = old[from + 1]!;
      let slot = (hash << 1) & mask;
      while (slots[slot] !== 0) slot = (slot + 2) & mask;
      slots[slot] = old[from]!;
      slots[slot + 1] = hash;
    }
    this.#slots = slots;
  }
}
