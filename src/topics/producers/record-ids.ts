// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import {
  type ByteReader,
  ByteWriter,
  MalformedBytesError,
  readU32,
  writeU32,
} from "../../base/bytes.ts";
import { assert } from "../../base/errors.ts";
import { firstNotBefore } from "../../base/search.ts";
import {
  type BatchAnnotations,
  ID_HASH_BYTES,
  type IdLookup,
  nameOfHash,
} from "../records/annotations.ts";
import type { DeduplicationStatus, DuplicateRecord } from "../records/appends.ts";
import { RELAY_OWNER } from "../records/id-hashes.ts";
import { EvictedIds } from "./evicted-ids.ts";
import { earliestTimeUs, expiryInDoubt, type IdClock } from "./id-clock.ts";
import type { KeyLives } from "./key-lives.ts";

/** The IDs that a table holds. Outcomes depend on this number and the next ones, so they never change. */
export const RECORD_IDS_MAX = 100_000;
const SIZE_MIN = 4;
/** The part that a full table evicts at once, so that the cost of choosing them is shared by many appends. */
const EVICTED_PART = 1 / 10;
/** The newest IDs, which a table with look-ups does not evict. See `IdLookups`. */
const KEPT_PART = 1 / 4;

const CAPACITY_MIN = 16;
const HASH_WORDS = ID_HASH_BYTES / 4;

/** Keeps callers from choosing IDs that collide in the index. No outcome depends on it. */
const SALT = crypto.getRandomValues(new Uint32Array(HASH_WORDS));

/** Shared by all calls, which are synchronous. */
const written = new ByteWriter();
const sought = new Uint32Array(HASH_WORDS);

/** The record that first had an ID. */
export interface RememberedId {
  readonly offset: number;
  readonly timeUs: number;
  readonly owner: number;
}

/** The part of an append command that concerns IDs. */
interface IdBatch extends IdClock {
  readonly annotations?: BatchAnnotations | undefined;
  readonly lookup?: IdLookup | undefined;
  readonly movedIds?: readonly DuplicateRecord[] | undefined;
}

/**
 * The IDs of a topic's recent records, for deduplication (ADR 54). It is part of the topic's state: the same calls give
 * the same contents on every replica.
 *
 * The IDs are in arrays, in the order of their offsets, with a hash index over them. They expire from the front. When the
 * table is full, it evicts the oldest IDs of the owners that have the most, so a caller that floods the topic evicts its
 * own IDs first. An evicted ID still counts if the leader has found it in its record.
 */
export class RecordIdTable {
  /** The IDs at which it is full. */
  size = RECORD_IDS_MAX;
  /** Undefined before the first batch with a look-up. Until then, evicted IDs are forgotten. */
  evicted: EvictedIds | undefined;
  #hashes = new Uint32Array(0);
  /** Invariant: offsets rise and times never fall. */
  #offsets = new Float64Array(0);
  #timesUs = new Float64Array(0);
  #owners = new Float64Array(0);
  /** Open addressing, at most half full. A slot has a position plus one, which may be that of an expired ID. */
  #slots = new Uint32Array(0);
  /** The IDs are at the positions from `#first` to below `#end`. */
  #first = 0;
  #end = 0;
  #evictedCount = 0;
  /** The append time of the newest ID that was evicted. */
  #evictedTimeUs = 0;

  get count(): number {
    return this.#end - this.#first;
  }

  /** 0 if the table is empty. */
  get newestTimeUs(): number {
    return this.count === 0 ? 0 : this.#timesUs[this.#end - 1]!;
  }

  /** The offset of the oldest record whose ID is in the table. It is infinite if the table is empty. */
  get oldestOffset(): number {
    return this.count === 0 ? Number.POSITIVE_INFINITY : this.#offsets[this.#first]!;
  }

  /** Whether an append could repeat one of its IDs, or an evicted one. */
  get hasAny(): boolean {
    return this.count > 0 || (this.evicted?.endOffset ?? 0) > 0;
  }

  get isUnused(): boolean {
    return this.count === 0 && this.#evictedCount === 0 && this.evicted === undefined;
  }

  status(nowUs: number, windowMs: number): DeduplicationStatus | undefined {
    if (this.count === 0 && this.#evictedCount === 0) return undefined;
    const sinceUs = nowUs - windowMs * 1_000;
    const isShortened = !this.evicted && this.#evictedCount > 0 && this.#evictedTimeUs >= sinceUs;
    const shortenedMs = Math.max(0, Math.floor((nowUs - this.#evictedTimeUs) / 1_000));
    return {
      ids: this.#end - this.#firstSince(sinceUs),
      idsMax: this.size,
      evictedIds: this.#evictedCount,
      shortenedWindowMs: isShortened ? shortenedMs : undefined,
    };
  }

  find(hash: Uint8Array): RememberedId | undefined {
    if (this.count === 0) return undefined;
    for (let word = 0; word < HASH_WORDS; word += 1) sought[word] = readU32(hash, 4 * word);
    const at = this.#slots[this.#slotOf(sought, 0)]! - 1;
    return at < this.#first ? undefined : this.#at(at);
  }

  /** Sets the size, and keeps track of evicted IDs from now on. Only the first call has an effect. */
  beginLookups(size: number, nextOffset: number): void {
    if (this.evicted !== undefined) return;
    this.size = fittingSize(size);
    // Of earlier evictions, it is not known which IDs were freed.
    const at = this.#evictedCount === 0 ? this.#first : this.#firstSince(this.#evictedTimeUs + 1);
    this.evicted = new EvictedIds(at < this.#end ? this.#offsets[at]! : nextOffset);
  }

  /** How many of the newest IDs are safe from eviction. @param size that of {@link beginLookups}, if it is yet to be called */
  keptCountFor(size: number): number {
    return Math.floor(KEPT_PART * (this.evicted === undefined ? size : this.size));
  }

  /** Whether the batch may repeat an evicted ID that its look-up has not seen. */
  isOutdated({ annotations, lookup }: IdBatch): boolean {
    if (annotations === undefined || annotations.ids.length === 0) return false;
    return (lookup?.endOffset ?? 0) < (this.evicted?.endOffset ?? 0);
  }

  /**
   * The records of a batch that repeat an ID from before `firstOffset`, or one of the same batch. It changes nothing. IDs
   * from `firstOffset` on are ignored, so the result is the same after the batch has been appended there.
   */
  duplicatesIn(
    batch: IdBatch,
    firstOffset: number,
    windowMs: number,
    lives?: KeyLives,
  ): DuplicateRecord[] {
    const ids = batch.annotations?.ids ?? [];
    const isExpired = expiryInDoubt(batch, windowMs);
    const evicted = this.#evictedIn(batch, earliestTimeUs(batch) - windowMs * 1_000);
    const storedOffsetOf = ({ index, hash }: BatchAnnotations["ids"][number]) => {
      const kept = this.find(hash);
      const lookedUp = evicted?.get(index);
      // An ID that has ended may still be in the table when its next use is evicted.
      const isStale = lives && kept && lookedUp && lookedUp.offset > kept.offset;
      const found = isStale ? lookedUp : (kept ?? lookedUp);
      if (found === undefined || found.offset >= firstOffset) return undefined;
      return isExpired?.(found.timeUs) ? undefined : found.offset;
    };
    lives?.findRepeatedTombstones(storedOffsetOf);
    const duplicates: DuplicateRecord[] = [];
    const inBatch = new Map<string, number>();
    const moved = batch.movedIds && new Map(batch.movedIds.map((one) => [one.index, one.offset]));
    for (const id of ids) {
      const { index } = id;
      const elsewhere = moved?.get(index);
      if (elsewhere !== undefined) {
        duplicates.push({ index, offset: elsewhere });
        continue;
      }
      const name = ids.length === 1 ? "" : nameOfHash(id.hash);
      const offset = inBatch.get(name) ?? storedOffsetOf(id);
      if (offset === undefined || lives?.hasEnded(index, offset, duplicates))
        inBatch.set(name, firstOffset + index - duplicates.length);
      else duplicates.push({ index, offset });
    }
    return duplicates;
  }

  /** By index in the batch, the records of its look-up whose IDs are evicted, and still count. */
  #evictedIn({ annotations, lookup }: IdBatch, sinceUs: number) {
    if (lookup === undefined || lookup.found.length === 0) return undefined;
    // A cancellation does not free the ID of a relay, but the owner of an evicted ID is not known.
    const isRelay = (annotations?.owner ?? 0) >= RELAY_OWNER;
    const counts = (offset: number) =>
      this.#isEvicted(offset) && (isRelay || !this.evicted?.isFreed(offset));
    const found = lookup.found.filter(({ offset, timeUs }) => timeUs >= sinceUs && counts(offset));
    return new Map(found.map((one) => [one.index, one]));
  }

  /** Whether the record's ID, if it has one, was evicted. */
  #isEvicted(offset: number): boolean {
    return this.evicted?.covers(offset) === true && this.#entryOf(offset) < 0;
  }

  /** Remembers an ID whose offset is above all others. It hides an earlier one with the same hash, as a restore may find. */
  add(hash: Uint8Array, { offset, timeUs, owner }: RememberedId): void {
    if (this.count >= this.size) this.#evict();
    else if (this.#end === this.#offsets.length) this.#rebuild(() => true);
    const at = this.#end;
    assert(this.count < this.size, "A full table of record IDs has evicted none");
    // A typed array ignores a write beyond its end.
    assert(at < this.#offsets.length, "The table of record IDs has no room at position %s", at);
    for (let word = 0; word < HASH_WORDS; word += 1) {
      this.#hashes[at * HASH_WORDS + word] = readU32(hash, 4 * word);
    }
    this.#offsets[at] = offset;
    this.#timesUs[at] = this.count === 0 ? timeUs : Math.max(timeUs, this.#timesUs[at - 1]!);
    this.#owners[at] = owner;
    this.#index(at);
    this.#end += 1;
  }

  /** Remembers the IDs of one batch, which may precede others. They get the times of those, so none expires early. */
  insert(ids: readonly (RememberedId & { readonly hash: Uint8Array })[]): void {
    const lastOffset = ids.at(-1)?.offset;
    if (lastOffset === undefined) return;
    for (const id of ids) this.add(id.hash, id);
    // An eviction may have removed some of the new IDs, or of the later ones.
    const [offsets, end] = [this.#offsets, this.#end];
    const isNew = (offset: number) => offset >= ids[0]!.offset && offset <= lastOffset;
    let middle = end;
    while (middle > this.#first && isNew(offsets[middle - 1]!)) middle -= 1;
    const start = firstNotBefore(this.#first, middle, (at) => offsets[at]! < lastOffset);
    if (start === middle) return;
    const count = end - middle;
    rotate(this.#hashes.subarray(start * HASH_WORDS, end * HASH_WORDS), count * HASH_WORDS);
    rotate(offsets.subarray(start, end), count);
    rotate(this.#owners.subarray(start, end), count);
    const slots = this.#slots;
    for (let slot = 0; slot < slots.length; slot += 1) {
      const at = slots[slot]! - 1;
      if (at >= start) slots[slot] = 1 + (at < middle ? at + count : at - middle + start);
    }
  }

  /** It is also true for a record without an ID among evicted ones. */
  hasAt(offset: number): boolean {
    if (this.#isEvicted(offset)) return !this.evicted?.isFreed(offset);
    return this.#positionOf(offset) >= 0;
  }

  /** Hot. Copies the hash of the ID of the record at `offset`. @returns false if the table has none */
  copyHashAt(offset: number, hash: Uint8Array): boolean {
    const at = this.#positionOf(offset);
    for (let word = 0; at >= 0 && word < HASH_WORDS; word += 1)
      writeU32(hash, 4 * word, this.#hashes[at * HASH_WORDS + word]!);
    return at >= 0;
  }

  /** Whether the record at `offset` has an ID that a relay has generated. */
  isOfRelayAt(offset: number): boolean {
    return (this.#owners[this.#positionOf(offset)] ?? 0) >= RELAY_OWNER;
  }

  /** Forgets the ID of the record at `offset`. Its entry remains until it expires, with a hash of zeros that no ID has. */
  forgetAt(offset: number): void {
    if (this.#isEvicted(offset)) this.evicted?.free([offset]);
    const last = this.#positionOf(offset);
    if (last < 0) return;
    const hashes = this.#hashes;
    const hash = this.#hashAt(last).slice();
    // An earlier ID that this one hides would reappear when the index is rebuilt, which replicas do at different times.
    for (let at = this.#first; at <= last; at += 1) {
      if (hashes[at * HASH_WORDS] !== hash[0]) continue;
      const other = this.#hashAt(at);
      if (other.every((word, index) => word === hash[index])) other.fill(0);
    }
  }

  /** A faster {@link forgetAt} for the IDs in the table, if those of all earlier records of the key are forgotten too. */
  forgetUnhidden(offset: number): void {
    const at = this.#positionOf(offset);
    if (at >= 0) this.#hashAt(at).fill(0);
  }

  /** The position of the ID of the record at `offset`, or -1 if it has none or it was forgotten. */
  #positionOf(offset: number): number {
    const at = this.#entryOf(offset);
    return at < 0 || this.#isForgotten(at) ? -1 : at;
  }

  /** As {@link #positionOf}, also for a forgotten ID. */
  #entryOf(offset: number): number {
    const at = firstNotBefore(this.#first, this.#end, (one) => this.#offsets[one]! < offset);
    return at < this.#end && this.#offsets[at] === offset ? at : -1;
  }

  #isForgotten(at: number): boolean {
    return this.#hashes[at * HASH_WORDS] === 0 && this.#hashAt(at).every((word) => word === 0);
  }

  #hashAt(at: number): Uint32Array {
    return this.#hashes.subarray(at * HASH_WORDS, (at + 1) * HASH_WORDS);
  }

  /** Forgets the IDs that are older than the window, whichever time is right. */
  expire(clock: IdClock, windowMs: number): void {
    const sinceUs = earliestTimeUs(clock) - windowMs * 1_000;
    this.evicted?.expire(sinceUs);
    if (this.count === 0 || this.#timesUs[this.#first]! >= sinceUs) return;
    this.#first = this.#firstSince(sinceUs);
    this.evicted?.expireBefore(this.#offsets[this.#first - 1]! + 1);
    if (8 * this.count < this.#offsets.length) this.#rebuild(() => true);
  }

  /** Lowers the times that a wrong clock has put after `nowUs`, which would otherwise keep all later IDs from expiring. */
  resetTime(nowUs: number): void {
    this.#timesUs.fill(nowUs, this.#firstSince(nowUs), this.#end);
    this.#evictedTimeUs = Math.min(this.#evictedTimeUs, nowUs);
    this.evicted?.resetTime(nowUs);
  }

  /**
   * Adapts an archived table to a restore: it keeps the IDs below `endOffset`, and takes the later ones from `restored`,
   * which has those of the restored records.
   */
  restored(endOffset: number, restored: RecordIdTable): void {
    this.#rebuild((at) => this.#offsets[at]! < endOffset);
    this.evicted?.restored(endOffset);
    for (let at = restored.#first; at < restored.#end; at += 1) {
      const id = restored.#at(at);
      if (id.offset < endOffset) continue;
      this.add(restored.#writeHash(written.reset(), at).bytes, id);
    }
    if (restored.#evictedCount === 0 || restored.#at(restored.#first).offset <= endOffset) return;
    // There were more later IDs than a table holds.
    this.#evictedCount = Math.max(this.#evictedCount, restored.#evictedCount);
    this.#evictedTimeUs = Math.max(this.#evictedTimeUs, restored.#evictedTimeUs);
    this.evicted?.add(restored.#at(restored.#first).offset, restored.#evictedTimeUs);
  }

  /**
   * Bytes: `[evicted count varint][append time of the newest evicted ID varint][count varint]`, then for each ID
   * `[hash: 16 bytes][offset varint][append time varint][owner + 1 varint, or 0 for that of the previous ID]`. Offsets and
   * times are differences from those of the previous ID. After the first look-up, `[size varint][EvictedIds]` follow.
   */
  encode(writer: ByteWriter): void {
    writer.varint(this.#evictedCount).varint(this.#evictedTimeUs).varint(this.count);
    let previous = NO_ID;
    for (let at = this.#first; at < this.#end; at += 1) {
      const id = this.#at(at);
      this.#writeHash(writer, at)
        .varint(id.offset - previous.offset)
        .varint(id.timeUs - previous.timeUs)
        .varint(id.owner === previous.owner ? 0 : id.owner + 1);
      previous = id;
    }
    this.evicted?.encode(writer.varint(this.size));
  }

  /** @throws MalformedBytesError */
  static decode(reader: ByteReader): RecordIdTable {
    const table = new RecordIdTable();
    // A state that is sent to be restored may have any number here, and it must be able to rise.
    table.#evictedCount = Math.min(reader.varint(), 2 ** 52);
    table.#evictedTimeUs = reader.varint();
    const count = reader.varint();
    if (count > RECORD_IDS_MAX) throw new MalformedBytesError(`A topic has ${count} record IDs`);
    let previous = NO_ID;
    for (let left = count; left > 0; left -= 1) {
      const hash = reader.raw(ID_HASH_BYTES);
      const offset = previous.offset + reader.varint();
      const timeUs = previous.timeUs + reader.varint();
      const owner = reader.varint();
      if (!Number.isSafeInteger(offset) || !Number.isSafeInteger(timeUs)) {
        throw new MalformedBytesError("A record ID has an invalid offset or time");
      }
      previous = { offset, timeUs, owner: owner === 0 ? previous.owner : owner - 1 };
      table.add(hash, previous);
    }
    if (reader.remaining === 0) return table;
    table.size = fittingSize(reader.varint());
    table.evicted = EvictedIds.decode(reader);
    return table;
  }

  #at(at: number): RememberedId {
    return {
      offset: this.#offsets[at]!,
      timeUs: this.#timesUs[at]!,
      owner: this.#owners[at]!,
    };
  }

  #writeHash(writer: ByteWriter, at: number): ByteWriter {
    for (let word = 0; word < HASH_WORDS; word += 1) {
      writer.u32(this.#hashes[at * HASH_WORDS + word]!);
    }
    return writer;
  }

  /** The position of the first ID that was appended at or after `sinceUs`. */
  #firstSince(sinceUs: number): number {
    return firstNotBefore(this.#first, this.#end, (at) => this.#timesUs[at]! < sinceUs);
  }

  #evict(): void {
    const { size, evicted } = this;
    const evictedCount = this.count - size + Math.ceil(EVICTED_PART * size);
    const end = this.#end - (evicted === undefined ? 0 : this.keptCountFor(size));
    const counts = new Map<number, number>();
    for (const owner of this.#owners.subarray(this.#first, end)) {
      counts.set(owner, (counts.get(owner) ?? 0) + 1);
    }
    const sizes = [...counts.values()];
    const excessOver = (share: number) =>
      sizes.reduce((sum, owned) => sum + Math.max(0, owned - share), 0);
    // The most that each owner can keep if enough IDs are to be evicted.
    const share = firstNotBefore(0, RECORD_IDS_MAX, (kept) => excessOver(kept + 1) >= evictedCount);
    let [left, endOffset] = [evictedCount, 0];
    const freed: number[] = [];
    this.#rebuild((at) => {
      const owner = this.#owners[at]!;
      const count = left === 0 ? 0 : (counts.get(owner) ?? 0);
      if (count <= share) return true;
      counts.set(owner, count - 1);
      left -= 1;
      this.#evictedTimeUs = Math.max(this.#evictedTimeUs, this.#timesUs[at]!);
      endOffset = Math.max(endOffset, this.#offsets[at]! + 1);
      if (this.#isForgotten(at)) freed.push(this.#offsets[at]!);
      return false;
    });
    assert(left === 0, "An eviction has removed %s record IDs too few", left);
    this.#evictedCount += evictedCount;
    evicted?.add(endOffset, this.#evictedTimeUs);
    evicted?.free(freed);
  }

  /** Moves the IDs that are kept to the front of arrays with room for more. `keeps` is called in order, once for each. */
  #rebuild(keeps: (at: number) => boolean): void {
    const wanted = Math.max(2 * this.count, CAPACITY_MIN);
    const capacity = Math.min(wanted, RECORD_IDS_MAX + EVICTED_PART * RECORD_IDS_MAX);
    const hashes = new Uint32Array(capacity * HASH_WORDS);
    const offsets = new Float64Array(capacity);
    const timesUs = new Float64Array(capacity);
    const owners = new Float64Array(capacity);
    let end = 0;
    for (let at = this.#first; at < this.#end; at += 1) {
      if (!keeps(at)) continue;
      for (let word = 0; word < HASH_WORDS; word += 1) {
        hashes[end * HASH_WORDS + word] = this.#hashes[at * HASH_WORDS + word]!;
      }
      offsets[end] = this.#offsets[at]!;
      timesUs[end] = this.#timesUs[at]!;
      owners[end] = this.#owners[at]!;
      end += 1;
    }
    assert(end <= capacity, "%s record IDs exceed the capacity of %s", end, capacity);
    this.#hashes = hashes;
    this.#offsets = offsets;
    this.#timesUs = timesUs;
    this.#owners = owners;
    this.#first = 0;
    this.#end = end;
    this.#slots = new Uint32Array(2 ** Math.ceil(Math.log2(2 * capacity)));
    for (let at = 0; at < end; at += 1) this.#index(at);
  }

  #index(at: number): void {
    this.#slots[this.#slotOf(this.#hashes, at * HASH_WORDS)] = at + 1;
  }

  /** The slot that has the hash at `start` of `words`, or else the free slot in which it belongs. */
  #slotOf(words: Uint32Array, start: number): number {
    const hashes = this.#hashes;
    const slots = this.#slots;
    // Multiply-shift hashing.
    let mixed = 0;
    for (let word = 0; word < HASH_WORDS; word += 1) {
      mixed += Math.imul(words[start + word]!, SALT[word]! | 1);
    }
    let slot = mixed >>> (Math.clz32(slots.length) + 1);
    for (; slots[slot] !== 0; slot = (slot + 1) % slots.length) {
      const other = (slots[slot]! - 1) * HASH_WORDS;
      let word = 0;
      while (word < HASH_WORDS && hashes[other + word] === words[start + word]) word += 1;
      if (word === HASH_WORDS) break;
    }
    return slot;
  }
}

function fittingSize(size: number): number {
  return Math.min(Math.max(size, SIZE_MIN), RECORD_IDS_MAX);
}

/** Moves the last `count` items to the front. */
function rotate(items: Uint32Array | Float64Array, count: number): void {
  const last = items.slice(items.length - count);
  items.copyWithin(count, 0);
  items.set(last);
}

const NO_ID: RememberedId = { offset: 0, timeUs: 0, owner: 0 };
