// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { viewOf } from "../../base/bytes.ts";
import type { RecordKey } from "../records/key-hash.ts";

/**
 * What compaction keeps of a record, in memory and in its spill file. No entry outlives the process.
 *
 *     0            8                               12
 *     +------------+-------------------------------+-----+
 *     | offset f64 | 2 * key bytes + tombstone u32 | key |
 *     +------------+-------------------------------+-----+
 */
const ENTRY_HEADER_BYTES = 12;
const SIZE_AT = 8;

/** Longer keys are copied with `set`, which needs a view of them. */
const LOOP_BYTES_MAX = 48;

/**
 * Called with the key of a record, which is in `bytes`. `key` is reused for the next call.
 * @param isCopy the record is the copy of a delayed one: a later record of its key supersedes it, but it supersedes none
 */
export type VisitKey = (
  bytes: Uint8Array,
  key: RecordKey,
  offset: number,
  isCopy?: boolean,
) => void;

/** Entries that follow each other in one buffer. An entry is identified by its position there. */
export class Entries {
  readonly bytes: Uint8Array;
  readonly #view: DataView;
  /** Position after the last entry. */
  end: number;

  constructor(bytes: Uint8Array, end = 0) {
    this.bytes = bytes;
    this.#view = viewOf(bytes);
    this.end = end;
  }

  hasRoomFor(key: RecordKey): boolean {
    return this.end + entryBytesOf(key) <= this.bytes.length;
  }

  /** Requires {@link hasRoomFor}. */
  add(source: Uint8Array, key: RecordKey, offset: number): void {
    const { bytes } = this;
    const { start, end } = key;
    this.update(this.end, key, offset);
    const to = this.end + ENTRY_HEADER_BYTES;
    if (end - start > LOOP_BYTES_MAX) bytes.set(source.subarray(start, end), to);
    else for (let at = start; at < end; at += 1) bytes[to + at - start] = source[at]!;
    this.end = to + end - start;
  }

  /** Makes the entry at `position` describe another record of the same key. */
  update(position: number, { start, end, isDeletion }: RecordKey, offset: number): void {
    this.#view.setFloat64(position, offset, true);
    this.#view.setInt32(position + SIZE_AT, 2 * (end - start) + Number(isDeletion), true);
  }

  offsetAt(position: number): number {
    return this.#view.getFloat64(position, true);
  }

  isDeletionAt(position: number): boolean {
    return (this.#view.getInt32(position + SIZE_AT, true) & 1) === 1;
  }

  /** True when the entry at `position` has exactly this key. */
  hasKey(position: number, source: Uint8Array, { start, end }: RecordKey): boolean {
    if (this.#view.getInt32(position + SIZE_AT, true) >> 1 !== end - start) return false;
    const { bytes } = this;
    const shift = position + ENTRY_HEADER_BYTES - start;
    for (let at = start; at < end; at += 1) if (bytes[shift + at] !== source[at]) return false;
    return true;
  }

  *[Symbol.iterator](): Iterator<readonly [key: Uint8Array, offset: number]> {
    for (let position = 0; position < this.end;) {
      const start = position + ENTRY_HEADER_BYTES;
      const end = start + (this.#view.getInt32(position + SIZE_AT, true) >> 1);
      yield [this.bytes.subarray(start, end), this.offsetAt(position)];
      position = end;
    }
  }

  /** In the order in which they were added. */
  forEach(visit: VisitKey): void {
    const key: RecordKey = { start: 0, end: 0, isDeletion: false };
    for (let position = 0; position < this.end; position = key.end) {
      const size = this.#view.getInt32(position + SIZE_AT, true);
      key.start = position + ENTRY_HEADER_BYTES;
      key.end = key.start + (size >> 1);
      key.isDeletion = (size & 1) === 1;
      visit(this.bytes, key, this.offsetAt(position));
    }
  }
}

export function entryBytesOf({ start, end }: RecordKey): number {
  return ENTRY_HEADER_BYTES + end - start;
}

/**
 * A signed 32-bit hash that only chooses where a key is kept, never whether two keys are equal. Unlike the hash of key
 * files it has a seed, so that a producer cannot choose keys that all fall into one place.
 */
export function seededHash(bytes: Uint8Array, { start, end }: RecordKey, seed: number): number {
  let hash = Math.imul(seed, 0x85ebca6b);
  for (let at = start; at < end; at += 1) {
    hash = Math.imul(hash ^ bytes[at]!, 0x9e3779b1);
    hash ^= hash >>> 15;
  }
  hash = Math.imul(hash, 0xc2b2ae35);
  return hash ^ (hash >>> 16);
}
