/*
 * Keeps small pieces of files that are read repeatedly, above all where their reads need the thread pool
 * (ADR 48). Scans and checks of files do not use it.
 */

import { RingMember } from "../base/ring.ts";

/** The memory of an entry beside its bytes. */
const ENTRY_BYTES = 384;

/** Recent misses are counted in a hash table with so many bits, in which each displaces an earlier one. */
const MISS_SLOT_BITS = 14;
const MISS_COUNT_MASK = 0xff;

/** After so many hits, one read goes to the file, so that a loop of reads cannot keep the event loop from its next turn. */
const HITS_MAX = 256;

/** A miss that the page cache serves costs about this many times less than one in the thread pool. */
const CHEAP_MISSES_FACTOR = 8;

class Entry<Value> extends RingMember {
  readonly siblings: Map<number, unknown>;
  readonly key: number;
  readonly value: Value;
  readonly bytes: number;

  constructor(siblings: Map<number, unknown>, key: number, value: Value, bytes: number) {
    super();
    this.siblings = siblings;
    this.key = key;
    this.value = value;
    this.bytes = bytes;
  }
}

/** The memory that all {@link CachedBlocks} of a server share. The least recently used entries are evicted first. */
export class BlockCache {
  bytes = 0;
  /** The blocks that look-ups of many keys are reading. They have no budget, so their number is limited. */
  readingCount = 0;
  readonly #bytesMax: () => number;
  readonly #end = new Entry<unknown>(new Map(), 0, undefined, 0);
  /** Each slot has the high bits of a hash, and a count. */
  #misses: Int32Array | undefined;
  #hitCount = 0;
  #ownerCount = 0;

  /** @param bytesMax call {@link shrink} when it falls */
  constructor(bytesMax: () => number) {
    this.#bytesMax = bytesMax;
  }

  get bytesMax(): number {
    return this.#bytesMax();
  }

  shrink(): void {
    while (this.bytes > 0 && this.bytes > this.#bytesMax()) this.drop(this.#end.newer);
  }

  newOwnerId(): number {
    this.#ownerCount += 1;
    return this.#ownerCount;
  }

  /** @returns the number of recent misses of this key, or 0 if the cache has no memory */
  countMiss(ownerId: number, key: number): number {
    if (this.#bytesMax() < ENTRY_BYTES) return 0;
    this.#misses ??= new Int32Array(2 ** MISS_SLOT_BITS);
    const hash = Math.imul(Math.imul(ownerId, 0x85ebca6b) + key, 0x9e3779b1);
    const [slot, tag] = [hash >>> (32 - MISS_SLOT_BITS), hash << 8];
    const known = this.#misses[slot] ?? 0;
    const count = (known & ~MISS_COUNT_MASK) === tag ? (known & MISS_COUNT_MASK) + 1 : 1;
    this.#misses[slot] = tag | (count & MISS_COUNT_MASK);
    return count;
  }

  touch(entry: Entry<unknown>): void {
    entry.unlink();
    entry.linkBefore(this.#end);
  }

  /** @returns false if this read must go to the file */
  use(entry: Entry<unknown>): boolean {
    this.touch(entry);
    this.#hitCount += 1;
    return this.#hitCount % HITS_MAX !== 0;
  }

  add(entry: Entry<unknown>): void {
    entry.siblings.set(entry.key, entry);
    entry.linkBefore(this.#end);
    this.bytes += entry.bytes;
    this.shrink();
  }

  drop(entry: Entry<unknown>): void {
    entry.siblings.delete(entry.key);
    entry.unlink();
    this.bytes -= entry.bytes;
  }
}

/** Keeps nothing. */
export const NO_BLOCK_CACHE = new BlockCache(() => 0);

/** The entries of one object that reads a file. They are not found by a path, which another file may take. */
export class CachedBlocks<Value> {
  readonly #cache: BlockCache;
  readonly #id: number;
  readonly #missesPerEntry: number;
  #entries: Map<number, Entry<Value>> | undefined;

  /** @param missesPerEntry a value is kept after so many recent misses, so that scattered reads displace nothing */
  constructor(cache: BlockCache, missesPerEntry: number) {
    this.#cache = cache;
    this.#id = cache.newOwnerId();
    this.#missesPerEntry = missesPerEntry;
  }

  /** The value must not be changed. */
  use(key: number): Value | undefined {
    const entry = this.#entries?.get(key);
    return entry !== undefined && this.#cache.use(entry) ? entry.value : undefined;
  }

  /** As {@link use}, for a table that only leads to other reads. It never asks for a read of what is cached. */
  get(key: number): Value | undefined {
    const entry = this.#entries?.get(key);
    if (entry !== undefined) this.#cache.touch(entry);
    return entry?.value;
  }

  /**
   * Call it before the file is read.
   * @param isCheap the page cache is likely to have it. More misses must precede its entry
   * @returns undefined if the value is not worth keeping. Otherwise, a function that keeps it unless {@link clear} was
   *   called meanwhile. The value must have memory of its own
   */
  noteMiss(key: number, isCheap = false): ((value: Value, bytes: number) => void) | undefined {
    const count = this.#cache.countMiss(this.#id, key);
    const missesPerEntry = this.#missesPerEntry * (isCheap ? CHEAP_MISSES_FACTOR : 1);
    if (count === 0 || count % missesPerEntry !== 0) return undefined;
    this.#entries ??= new Map();
    const entries = this.#entries;
    return (value, bytes) => {
      if (entries !== this.#entries) return;
      const known = entries.get(key);
      if (known !== undefined) this.#cache.drop(known);
      this.#cache.add(new Entry(entries, key, value, bytes + ENTRY_BYTES));
    };
  }

  clear(): void {
    for (const entry of this.#entries?.values() ?? []) this.#cache.drop(entry);
    this.#entries = undefined;
  }
}
