// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import type { RecordSpans } from "../../base/bytes.ts";
import type { ProglogError } from "../../base/errors.ts";
import {
  HASHED_RECORDS,
  type HashRecords,
  hashRecordKeys,
  KEYLESS,
  type KeyHash,
  toNumber,
} from "../records/key-hash.ts";
import type { WaitingReader } from "../records/reads.ts";

export const NOTHING_TO_END = () => {};

/** Shared by all calls, which are synchronous. */
const hashes = new Int32Array(2 * HASHED_RECORDS);

/** 64 KiB of them: with 10,000 waiting readers, one in 50 other keys finds its bit set. */
const BITS = 2 ** 19;

/** Shared by all topics that have had no waiting reader. It is never changed. */
const NO_BITS = new Int32Array(BITS / 32);

/** So many bits without a reader may be set, and as many again as there are hashes with one. */
const STALE_BITS_MAX = 1000;

/**
 * Readers that wait for the next record of a key. A record of a key without readers costs a look at one bit, however
 * many wait for others.
 */
export class KeyWaiters {
  readonly #byHash = new Map<number, Set<WaitingReader>>();
  /**
   * A bit for each value of the lowest bits of a hash, set if a reader may wait for it. A reader that was woken mostly
   * waits again soon, so bits are cleared rarely, and then all at once.
   */
  #bits = NO_BITS;
  #setCount = 0;
  #closed: ProglogError | undefined;

  get isEmpty(): boolean {
    return this.#byHash.size === 0;
  }

  /**
   * Wakes `waiter` once, when the next record with this hash is appended.
   * @returns a function that ends the wait
   */
  wait(hash: KeyHash, waiter: WaitingReader): () => void {
    if (this.#closed !== undefined) {
      waiter.fail(this.#closed);
      return NOTHING_TO_END;
    }
    const number = toNumber(hash);
    const known = this.#byHash.get(number);
    const waiters = known ?? new Set();
    waiters.add(waiter);
    if (known === undefined) {
      this.#byHash.set(number, waiters);
      this.#setBit(hash.low);
    }
    return () => {
      const isLast = waiters.delete(waiter) && waiters.size === 0;
      if (isLast && this.#byHash.get(number) === waiters) this.#forget(number);
    };
  }

  /** As {@link appended}, for records whose keys have no hashes yet. */
  allAppended(records: RecordSpans, hash: HashRecords = hashRecordKeys): void {
    for (let first = 0; first < records.count; first += HASHED_RECORDS) {
      const end = Math.min(records.count, first + HASHED_RECORDS);
      hash(records, first, end, hashes);
      for (let at = 0; at < 2 * (end - first); at += 2) {
        this.appended(hashes[at] ?? KEYLESS, hashes[at + 1]!);
      }
    }
  }

  /** Hot: called for every record while any reader waits. @param high `KEYLESS` for a record without a key */
  appended(high: number, low: number): void {
    if (((this.#bits[(low & (BITS - 1)) >>> 5] ?? 0) & (1 << (low & 31))) === 0) return;
    if (high === KEYLESS) return;
    const number = toNumber({ high, low });
    const waiters = this.#byHash.get(number);
    if (waiters === undefined) return;
    this.#forget(number);
    for (const waiter of waiters) waiter.wake();
  }

  /** Wakes all: any record may have been appended. */
  wakeAll(): void {
    for (const waiters of this.#takeAll()) for (const waiter of waiters) waiter.wake();
  }

  /** Fails all readers that wait, now and later, with `error`. */
  close(error: ProglogError): void {
    this.#closed ??= error;
    for (const waiters of this.#takeAll()) for (const waiter of waiters) waiter.fail(error);
  }

  #takeAll(): Set<WaitingReader>[] {
    const all = [...this.#byHash.values()];
    this.#byHash.clear();
    return all;
  }

  #forget(number: number): void {
    this.#byHash.delete(number);
    if (this.#setCount <= 2 * this.#byHash.size + STALE_BITS_MAX) return;
    this.#bits.fill(0);
    this.#setCount = 0;
    for (const waitedFor of this.#byHash.keys()) this.#setBit(waitedFor | 0);
  }

  #setBit(low: number): void {
    if (this.#bits === NO_BITS) this.#bits = new Int32Array(BITS / 32);
    const at = (low & (BITS - 1)) >>> 5;
    const bits = this.#bits[at]!;
    const bit = 1 << (low & 31);
    if ((bits & bit) !== 0) return;
    this.#bits[at] = bits | bit;
    this.#setCount += 1;
  }
}
