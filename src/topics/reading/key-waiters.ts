// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import type { RecordSpans } from "../../base/bytes.ts";
import type { ProglogError } from "../../base/errors.ts";
import { spread } from "../records/hash-slots.ts";
import { findKey, type RecordKey } from "../records/key-hash.ts";
import type { KeySelector, WaitingReader } from "../records/reads.ts";

export const NOTHING_TO_END = () => {};

/** Shared by all calls, which are synchronous. */
const found: RecordKey = { start: 0, end: 0, isDeletion: false };

/** 64 KiB of them: with 10,000 waiting readers, one in 50 other hashes finds its bit set. */
const BITS = 2 ** 19;

/** Shared by all topics that have had no waiting reader. It is never changed. */
const NO_BITS = new Int32Array(BITS / 32);

/** So many bits without a reader may be set, and as many again as there are hashes with one. */
const STALE_BITS_MAX = 1000;

/** A reader of a longer key waits for this much of it, as for a prefix. */
const HASHED_BYTES_MAX = 1_024;

/** It differs between processes, so that keys that collide cannot be chosen. */
const SEED = spread(1, 1);

/** Follows the bytes of a whole key, whose hash thereby differs from that of the same prefix. */
const END_OF_KEY = 256;

function nextHash(hash: number, byte: number): number {
  const mixed = Math.imul(hash ^ byte, 0x9e3779b1);
  return mixed ^ (mixed >>> 15);
}

/**
 * Readers that wait for the next record of a key or prefix. A record costs a look at one bit for each byte of its key, however
 * many readers wait. A reader may be woken by another key with the same hash.
 */
export class KeyWaiters {
  readonly #byHash = new Map<number, Set<WaitingReader>>();
  /**
   * A bit for each value of the lowest bits of a hash, set if a reader may wait for it. A reader that was woken mostly
   * waits again soon, so bits are cleared rarely, and then all at once.
   */
  #bits = NO_BITS;
  #setCount = 0;
  /** No reader waits for a longer prefix. */
  #prefixBytesMax = 0;
  #closed: ProglogError | undefined;

  /**
   * Wakes `waiter` once, when the next record with this key or prefix is appended. The key must not be empty.
   * @returns a function that ends the wait
   */
  wait({ key, isPrefix }: KeySelector, waiter: WaitingReader): () => void {
    if (this.#closed !== undefined) {
      waiter.fail(this.#closed);
      return NOTHING_TO_END;
    }
    const length = Math.min(key.length, HASHED_BYTES_MAX);
    let hash = SEED;
    for (let at = 0; at < length; at += 1) hash = nextHash(hash, key[at]!);
    if (isPrefix || length < key.length)
      this.#prefixBytesMax = Math.max(this.#prefixBytesMax, length);
    else hash = nextHash(hash, END_OF_KEY);
    const known = this.#byHash.get(hash);
    const waiters = known ?? new Set();
    waiters.add(waiter);
    if (known === undefined) {
      this.#byHash.set(hash, waiters);
      this.#setBit(hash);
    }
    return () => {
      const isLast = waiters.delete(waiter) && waiters.size === 0;
      if (isLast && this.#byHash.get(hash) === waiters) this.#forget(hash);
    };
  }

  /** Hot: called for every applied entry. */
  appended(records: RecordSpans): void {
    // Reading the records would decode a stored batch.
    if (this.#byHash.size === 0) return;
    const { bytes, starts, ends, count } = records;
    for (let record = 0; record < count && this.#byHash.size > 0; record += 1) {
      if (!findKey(bytes, starts[record]!, ends[record]!, found)) continue;
      const { start, end } = found;
      const prefixesEnd = start + this.#prefixBytesMax;
      const hashedEnd = start + HASHED_BYTES_MAX;
      let hash = SEED;
      for (let at = start; at < end && at < hashedEnd; at += 1) {
        hash = nextHash(hash, bytes[at]!);
        if (at < prefixesEnd) this.#wake(hash);
      }
      this.#wake(nextHash(hash, END_OF_KEY));
    }
  }

  #wake(hash: number): void {
    if ((this.#bits[(hash & (BITS - 1)) >>> 5]! & (1 << (hash & 31))) === 0) return;
    const waiters = this.#byHash.get(hash);
    if (waiters === undefined) return;
    this.#forget(hash);
    for (const waiter of waiters) waiter.wake();
  }

  /** Wakes all: any record may have been appended. */
  wakeAll(): void {
    for (const waiters of this.#takeAll()) for (const waiter of waiters) waiter.wake();
  }

  /** Fails all readers that wait, now and later, with `error`. */
  close(error: ProglogError): void {
    this.#closed ??= error;
    this.interrupt(error);
  }

  /** Fails the readers that wait now. */
  interrupt(error: ProglogError): void {
    for (const waiters of this.#takeAll()) for (const waiter of waiters) waiter.fail(error);
  }

  #takeAll(): Set<WaitingReader>[] {
    const all = [...this.#byHash.values()];
    this.#byHash.clear();
    return all;
  }

  #forget(hash: number): void {
    this.#byHash.delete(hash);
    if (this.#setCount <= 2 * this.#byHash.size + STALE_BITS_MAX) return;
    this.#bits.fill(0);
    this.#setCount = 0;
    for (const waitedFor of this.#byHash.keys()) this.#setBit(waitedFor);
  }

  #setBit(hash: number): void {
    if (this.#bits === NO_BITS) this.#bits = new Int32Array(BITS / 32);
    const at = (hash & (BITS - 1)) >>> 5;
    const bits = this.#bits[at]!;
    const bit = 1 << (hash & 31);
    if ((bits & bit) !== 0) return;
    this.#bits[at] = bits | bit;
    this.#setCount += 1;
  }
}
