// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import type { RecordSpans } from "../../base/bytes.ts";
import { spread } from "../records/hash-slots.ts";
import { hashRecordKeys, KEYLESS } from "../records/key-hash.ts";

/** Most records of a block: their places fit into 16 bits, and the table into a processor's second cache. */
export const BLOCK_RECORDS = 2 ** 15;

const BLOCK_RECORDS_MIN = 2 ** 8;

/** Adding a record to the table costs as much as comparing so many hashes. */
const INDEX_WORTH = 16;

/**
 * The key hashes of up to 32,768 records that follow each other, 8 bytes a record. The first look-ups compare them one
 * by one. When that has cost as much as a hash table of them would, they are added to one, with 6 more bytes a record:
 * each hash leads to its latest record, and each record to the one before it with the same hash.
 *
 * A *place* is the number of a record in the block, from 1. 0 means none.
 */
export class KeyBlock {
  /** High and low bits of each record, side by side, so that both are in one cache line. */
  #hashes = new Int32Array(2 * BLOCK_RECORDS_MIN);
  /** How many records it has. */
  count = 0;
  /** So many records are in the table. */
  #indexed = 0;
  /** Hashes that were compared since records were added to the table. */
  #compared = 0;
  #slots = new Uint16Array(0);
  #before = new Uint16Array(0);
  /** One bit for each record, from the first tombstone on. */
  #tombstones: Uint8Array | undefined;
  /** The place of the last tombstone. */
  lastTombstone = 0;

  get isFull(): boolean {
    return this.count === BLOCK_RECORDS;
  }

  get bytes(): number {
    const tableBytes = this.#before.byteLength + this.#slots.byteLength;
    return this.#hashes.byteLength + tableBytes + (this.#tombstones?.byteLength ?? 0);
  }

  /** Adds the records from number `first` on, as long as there is room. Hot. @returns number of the next one */
  add(records: RecordSpans, first: number): number {
    const end = Math.min(records.count, first + BLOCK_RECORDS - this.count);
    const count = this.count + end - first;
    while (2 * count > this.#hashes.length) this.#grow();
    hashRecordKeys(records, first, end, this.#hashes, 2 * this.count, this.#onTombstone);
    this.count = count;
    return end;
  }

  readonly #onTombstone = (hashAt: number): void => {
    const index = hashAt / 2;
    this.#tombstones ??= new Uint8Array(BLOCK_RECORDS / 8);
    this.#tombstones[index >> 3]! |= 1 << (index & 7);
    this.lastTombstone = index + 1;
  };

  isTombstone(place: number): boolean {
    const index = place - 1;
    return ((this.#tombstones?.[index >> 3] ?? 0) & (1 << (index & 7))) !== 0;
  }

  addKeyless(): void {
    if (2 * this.count === this.#hashes.length) this.#grow();
    this.#hashes[2 * this.count] = KEYLESS;
    this.count += 1;
  }

  /** The place of the latest record with this hash. */
  latest(high: number, low: number): number {
    if (this.#compared > INDEX_WORTH * (this.count - this.#indexed)) this.#index();
    return this.#latestFrom(this.count, high, low);
  }

  /** The place of the previous record with the same hash as the one at `place`, which {@link latest} has led to. */
  before(place: number): number {
    if (place <= this.#indexed) return this.#before[place - 1]!;
    return this.#latestFrom(place - 1, this.high(place), this.low(place));
  }

  /** @param newest the place to begin at; all later ones are not in the table */
  #latestFrom(newest: number, high: number, low: number): number {
    const hashes = this.#hashes;
    const indexed = this.#indexed;
    let place = newest;
    while (place > indexed && (hashes[2 * place - 1] !== low || hashes[2 * place - 2] !== high)) {
      place -= 1;
    }
    this.#compared += newest - place;
    if (place > indexed) return place;
    return indexed === 0 ? 0 : this.#slots[this.#slotOf(high, low)]!;
  }

  /** 21 bits, or negative when the record has no key. */
  high(place: number): number {
    return this.#hashes[2 * place - 2] ?? KEYLESS;
  }

  low(place: number): number {
    return this.#hashes[2 * place - 1]!;
  }

  /** Removes all records. The memory is reused. */
  clear(): void {
    if (this.#indexed > 0) this.#slots.fill(0);
    this.#tombstones = undefined;
    this.lastTombstone = 0;
    this.count = 0;
    this.#indexed = 0;
    this.#compared = 0;
  }

  #grow(): void {
    const hashes = new Int32Array(2 * this.#hashes.length);
    hashes.set(this.#hashes);
    this.#hashes = hashes;
  }

  /** Adds the records to the table that are not in it. */
  #index(): void {
    this.#compared = 0;
    const capacity = this.#hashes.length / 2;
    if (this.#before.length < capacity) {
      this.#before = new Uint16Array(capacity);
      this.#slots = new Uint16Array(2 * capacity);
      this.#indexed = 0;
    }
    while (this.#indexed < this.count) {
      this.#indexed += 1;
      const place = this.#indexed;
      const high = this.high(place);
      if (high === KEYLESS) continue;
      const slot = this.#slotOf(high, this.low(place));
      this.#before[place - 1] = this.#slots[slot]!;
      this.#slots[slot] = place;
    }
  }

  /** The slot of this hash, or the empty one where it belongs. At least half of all slots are empty. */
  #slotOf(high: number, low: number): number {
    const hashes = this.#hashes;
    const slots = this.#slots;
    const mask = slots.length - 1;
    let slot = spread(high, low) & mask;
    for (;;) {
      const place = slots[slot]!;
      if (place === 0) return slot;
      if (hashes[2 * place - 1] === low && hashes[2 * place - 2] === high) return slot;
      slot = (slot + 1) & mask;
    }
  }
}
