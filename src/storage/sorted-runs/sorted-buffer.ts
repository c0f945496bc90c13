// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { firstNotBefore } from "../../base/search.ts";
import { KeyRange } from "./run-format.ts";
import type { RunWriter } from "./run-writer.ts";
import {
  type Last,
  type ListedKey,
  NONE,
  Selection,
  type SortedKeys,
  type Visible,
} from "./selection.ts";

const ENTRIES_MIN = 64;

/** Sorting an entry costs as much as comparing it so many times. */
const SORT_WORTH = 64;

/** Fewer entries are compared one by one, instead of being bisected or distributed. */
const FEW_ENTRIES = 24;

/** The keys that count as one step of a search. */
const STEP_KEYS = 256;

/** By depth of the recursion, where the entries with each next byte go. Shared by all calls, which are synchronous. */
const bucketsAt: Int32Array[] = [];

/**
 * Keys and values in memory, which can be searched like a run and written as one. Adding only copies the key. Searches compare
 * new entries one by one, until that has cost as much as sorting them.
 */
export class SortedBuffer implements SortedKeys {
  count = 0;
  readonly #base: number;
  #keys = new Uint8Array(16 * ENTRIES_MIN);
  /** Where each key begins, and where the last one ends. */
  #starts = new Int32Array(ENTRIES_MIN + 1);
  /** As 2 * (value - base) + mark. */
  #values = new Int32Array(ENTRIES_MIN);
  /** The numbers of the first `#sortedCount` entries, by key and then by value. */
  #order = new Int32Array(0);
  #sortedCount = 0;
  #comparedCount = 0;

  /** @param base as that of a run */
  constructor(base: number) {
    this.#base = base;
  }

  get memoryBytes(): number {
    return this.#keys.length + 8 * this.#values.length + this.#order.byteLength;
  }

  /** What its entries take when they are sorted, without the room for further ones. */
  get usedBytes(): number {
    return this.#starts[this.count]! + 12 * this.count;
  }

  /**
   * Hot. Adds a value, which must not be below the previous one.
   * @param head the first byte of the key, which the bytes in [start, end) follow
   */
  add(
    head: number,
    bytes: Uint8Array,
    start: number,
    end: number,
    value: number,
    isMarked = false,
  ) {
    const { count } = this;
    let at = this.#starts[count]!;
    if (count === this.#values.length || at + end - start >= this.#keys.length)
      this.#grow(end - start + 1);
    const keys = this.#keys;
    keys[at] = head;
    at += 1;
    for (let from = start; from < end; from += 1, at += 1) keys[at] = bytes[from]!;
    this.#starts[count + 1] = at;
    this.#values[count] = ((value - this.#base) << 1) | (isMarked ? 1 : 0);
    this.count = count + 1;
  }

  /** Removes the entries that were added after the first `count`. */
  truncate(count: number): void {
    this.count = count;
    this.#sortedCount = 0;
  }

  mayHave(): boolean {
    return this.count > 0;
  }

  select(range: KeyRange, selection: Selection): void {
    const first = this.#countBelow(selection.from);
    const end = this.#countBelow(selection.before);
    if (this.#comparedCount > SORT_WORTH * (this.count - this.#sortedCount)) this.#sort();
    const sortedEnd = Math.max(first, Math.min(end, this.#sortedCount));
    this.#comparedCount += this.#scan(range, selection, sortedEnd, end);
    if (sortedEnd - first < FEW_ENTRIES) {
      this.#scan(range, selection, first, sortedEnd);
      return;
    }
    let [low, high] = this.#placesOf(range);
    const order = this.#order;
    if (!range.isPrefix) {
      low = firstNotBefore(low, high, (at) => order[at]! < first);
      high = firstNotBefore(low, high, (at) => order[at]! < sortedEnd);
      if (selection.isDescending) low = Math.max(low, high - selection.max);
      else high = Math.min(high, low + selection.max);
    } else if ((high - low) ** 2 > selection.max * (sortedEnd - first)) {
      // So many entries match that a scan soon has enough.
      this.#scan(range, selection, first, sortedEnd);
      return;
    }
    for (let at = low; at < high; at += 1) {
      const value = this.valueAt(order[at]!);
      if (selection.wants(value)) selection.add(value);
    }
  }

  findLast(keys: readonly KeyRange[], from: number, before: number): number[] {
    if (keys.length < SORT_WORTH && this.#sortedCount < this.count)
      return keys.map((key) => {
        const selection = new Selection(from, before, 1, true);
        this.select(key, selection);
        return selection.finish()[0] ?? NONE;
      });
    this.#sort();
    const bytes = this.#keys;
    const starts = this.#starts;
    const order = this.#order;
    const first = this.#countBelow(from);
    const end = this.#countBelow(before);
    const locate = (key: KeyRange, at: number) =>
      key.locate(bytes, starts[order[at]!]!, starts[order[at]! + 1]!);
    /** The end of the previous search. Keys in order often lie in the same gap. */
    let low = 0;
    return keys.map((key) => {
      const isAbove = low === 0 || locate(key, low - 1) < 0;
      if (isAbove && (low === this.count || locate(key, low) > 0)) return NONE;
      low = 0;
      let high = this.count;
      let last = NONE;
      while (low < high) {
        const middle = (low + high) >>> 1;
        const entry = order[middle]!;
        const place = key.locate(bytes, starts[entry]!, starts[entry + 1]!);
        if (place > 0 || (place === 0 && entry >= end)) high = middle;
        else {
          low = middle + 1;
          if (place === 0 && entry >= first) last = this.valueAt(entry);
        }
      }
      return last;
    });
  }

  /** Compares the entries in [first, end), the best values first. @returns how many that took */
  #scan(range: KeyRange, selection: Selection, first: number, end: number): number {
    const keys = this.#keys;
    const starts = this.#starts;
    const { isDescending, max } = selection;
    let count = 0;
    for (let foundCount = 0; count < end - first && foundCount < max; count += 1) {
      const entry = isDescending ? end - 1 - count : first + count;
      if (range.locate(keys, starts[entry]!, starts[entry + 1]!) !== 0) continue;
      foundCount += 1;
      if (selection.wants(this.valueAt(entry))) selection.add(this.valueAt(entry));
    }
    return count;
  }

  keysAfter(range: KeyRange, after: KeyRange, max: number): ListedKey[] {
    this.#sort();
    const [bytes, starts, order] = [this.#keys, this.#starts, this.#order];
    const [low, high] = this.#placesOf(range);
    const isPassed = (at: number) =>
      after.locate(bytes, starts[order[at]!]!, starts[order[at]! + 1]!) <= 0;
    const keys: ListedKey[] = [];
    for (let at = firstNotBefore(low, high, isPassed); at < high && keys.length < max;) {
      at = this.#endOfKey(order, at, high);
      const last = order[at - 1]!;
      const key = new KeyRange(bytes.slice(starts[last], starts[last + 1]));
      keys.push({ key, value: this.valueAt(last), isMarked: (this.#values[last]! & 1) === 1 });
    }
    return keys;
  }

  async forEachLast(
    range: KeyRange,
    selection: Selection,
    { before, isHidden, withMarked }: Visible,
    visit: (lasts: readonly Last[]) => Promise<void>,
  ): Promise<void> {
    this.#sort();
    // Other searches may sort new entries in between.
    const order = this.#order.slice(...this.#placesOf(range));
    const visibleCount = this.#countBelow(before);
    for (let first = 0; first < order.length;) {
      selection.onStep?.();
      const lasts: Last[] = [];
      for (let count = 0; count < STEP_KEYS && first < order.length; count += 1) {
        // This compares no keys, and the pages of a list want few of the values.
        while (first < order.length && !selection.wants(this.valueAt(order[first]!))) first += 1;
        if (first === order.length) break;
        const entry = order[first]!;
        const end = this.#endOfKey(order, first);
        let last = firstNotBefore(first, end, (at) => order[at]! < visibleCount) - 1;
        while (last >= first && isHidden?.(this.valueAt(order[last]!))) last -= 1;
        if (last >= first && (withMarked || (this.#values[order[last]!]! & 1) === 0)) {
          const value = this.valueAt(order[last]!);
          if (selection.wants(value))
            lasts.push({ key: this.keyOf(entry), value, isUncertain: false });
        }
        first = end;
      }
      if (lasts.length > 0) await visit(lasts);
    }
  }

  /** Where the entries of the key at `first` end in `order`. The steps double, because most keys have few entries. */
  #endOfKey(order: Int32Array, first: number, end = order.length): number {
    const isSame = (at: number) => this.haveSameKey(order[at]!, order[first]!);
    let step = 1;
    while (first + step < end && isSame(first + step)) step *= 2;
    return firstNotBefore(first + (step >>> 1) + 1, Math.min(first + step, end), isSame);
  }

  /** @param keeps which values are written */
  writeTo(writer: RunWriter, keeps: (value: number) => boolean): void {
    this.#sort();
    const keys = this.#keys;
    const starts = this.#starts;
    const values = this.#values;
    const order = this.#order;
    for (let at = 0; at < this.count; at += 1) {
      const entry = order[at]!;
      const value = this.valueAt(entry);
      if (!keeps(value)) continue;
      writer.setKey(keys, starts[entry]!, starts[entry + 1]!);
      writer.add(value, (values[entry]! & 1) === 1);
    }
  }

  /** The numbers of all entries, by key and then by value. The first that was added has the number 0. It is valid until the next search. */
  get order(): Int32Array {
    this.#sort();
    return this.#order.subarray(0, this.count);
  }

  /** Copies the key of an entry. @returns its end in `target` */
  copyKey(entry: number, target: Uint8Array, start: number): number {
    const keys = this.#keys;
    let to = start;
    for (let from = this.#starts[entry]!, end = this.#starts[entry + 1]!; from < end; from += 1)
      target[to++] = keys[from]!;
    return to;
  }

  keyOf(entry: number): KeyRange {
    return new KeyRange(this.#keys, false, this.#starts[entry], this.#starts[entry + 1]);
  }

  haveSameKey(one: number, other: number): boolean {
    return this.#compare(one, other, 0) === 0;
  }

  valueAt(entry: number): number {
    return this.#base + (this.#values[entry]! >>> 1);
  }

  #countBelow(value: number): number {
    if (value <= this.#base) return 0;
    if (this.count === 0 || value > this.valueAt(this.count - 1)) return this.count;
    return firstNotBefore(0, this.count, (entry) => this.valueAt(entry) < value);
  }

  /** Where the keys of a range are in the order. */
  #placesOf(range: KeyRange): [low: number, high: number] {
    const keys = this.#keys;
    const starts = this.#starts;
    const order = this.#order;
    const locate = (at: number) => range.locate(keys, starts[order[at]!]!, starts[order[at]! + 1]!);
    const low = firstNotBefore(0, this.#sortedCount, (at) => locate(at) < 0);
    if (low === this.#sortedCount || locate(low) > 0) return [low, low];
    return [low, firstNotBefore(low + 1, this.#sortedCount, (at) => locate(at) === 0)];
  }

  /** Sorts the new entries, and moves the others aside for them. */
  #sort(): void {
    this.#comparedCount = 0;
    let end = this.#sortedCount;
    if (end === this.count) return;
    const added = new Int32Array(this.count - end);
    for (let at = 0; at < added.length; at += 1) added[at] = end + at;
    this.#distribute(added, new Int32Array(added.length), 0, added.length, 0, 0);
    if (this.#order.length < this.count) this.#order = grown(this.#order, this.#values.length);
    const order = this.#order;
    let number = added.length - 1;
    for (; number >= 0 && end > 0; number -= 1) {
      const entry = added[number]!;
      // Keys that are added together are often neighbors.
      const isNext = this.#compare(order[end - 1]!, entry, 0) <= 0;
      const place = isNext ? end : this.#placeAfter(entry, end - 1);
      if (!isNext) order.copyWithin(place + number + 1, place, end);
      order[place + number] = entry;
      end = place;
    }
    order.set(added.subarray(0, number + 1));
    this.#sortedCount = this.count;
  }

  /** Where a new entry belongs among the first `end` of the order. */
  #placeAfter(entry: number, end: number): number {
    const order = this.#order;
    return firstNotBefore(0, end, (at) => this.#compare(order[at]!, entry, 0) <= 0);
  }

  /** A stable radix sort of the entries in [low, high), whose keys share at least `known` bytes. */
  #distribute(
    entries: Int32Array,
    spare: Int32Array,
    low: number,
    high: number,
    known: number,
    level: number,
  ): void {
    if (high - low < FEW_ENTRIES) {
      for (let next = low + 1; next < high; next += 1) {
        const entry = entries[next]!;
        let at = next;
        for (; at > low && this.#compare(entries[at - 1]!, entry, known) > 0; at -= 1)
          entries[at] = entries[at - 1]!;
        entries[at] = entry;
      }
      return;
    }
    const keys = this.#keys;
    const starts = this.#starts;
    const depth = this.#sharedBytes(entries, low, high, known);
    bucketsAt[level] ??= new Int32Array(258);
    // The first bucket is for the keys that end here.
    const buckets = bucketsAt[level].fill(0);
    for (let at = low; at < high; at += 1) {
      const byteAt = starts[entries[at]!]! + depth;
      buckets[byteAt < starts[entries[at]! + 1]! ? keys[byteAt]! + 2 : 1]! += 1;
    }
    if (buckets[1] === high - low) return;
    buckets[0] = low;
    for (let bucket = 1; bucket < 258; bucket += 1) buckets[bucket]! += buckets[bucket - 1]!;
    for (let at = low; at < high; at += 1) {
      const byteAt = starts[entries[at]!]! + depth;
      const bucket = byteAt < starts[entries[at]! + 1]! ? keys[byteAt]! + 1 : 0;
      spare[buckets[bucket]!] = entries[at]!;
      buckets[bucket]! += 1;
    }
    for (let at = low; at < high; at += 1) entries[at] = spare[at]!;
    for (let bucket = 1; bucket < 257; bucket += 1)
      if (buckets[bucket]! - buckets[bucket - 1]! > 1)
        this.#distribute(
          entries,
          spare,
          buckets[bucket - 1]!,
          buckets[bucket]!,
          depth + 1,
          level + 1,
        );
  }

  #sharedBytes(entries: Int32Array, low: number, high: number, known: number): number {
    const keys = this.#keys;
    const starts = this.#starts;
    const firstAt = starts[entries[low]!]!;
    let shared = starts[entries[low]! + 1]! - firstAt;
    for (let at = low + 1; at < high && shared > known; at += 1) {
      const start = starts[entries[at]!]!;
      const length = Math.min(shared, starts[entries[at]! + 1]! - start);
      shared = known;
      while (shared < length && keys[firstAt + shared] === keys[start + shared]) shared += 1;
    }
    return shared;
  }

  /** Compares the keys of two entries, which share `known` bytes. */
  #compare(one: number, other: number, known: number): number {
    const keys = this.#keys;
    const starts = this.#starts;
    const oneAt = starts[one]!;
    const otherAt = starts[other]!;
    const oneBytes = starts[one + 1]! - oneAt;
    const otherBytes = starts[other + 1]! - otherAt;
    for (let at = known, length = Math.min(oneBytes, otherBytes); at < length; at += 1) {
      const difference = keys[oneAt + at]! - keys[otherAt + at]!;
      if (difference !== 0) return difference;
    }
    return oneBytes - otherBytes;
  }

  #grow(keyBytes: number): void {
    const neededBytes = this.#starts[this.count]! + keyBytes;
    if (neededBytes > this.#keys.length) {
      const keys = new Uint8Array(Math.ceil(1.5 * neededBytes));
      keys.set(this.#keys);
      this.#keys = keys;
    }
    if (this.count < this.#values.length) return;
    this.#values = grown(this.#values, 2 * this.count);
    this.#starts = grown(this.#starts, 2 * this.count + 1);
  }
}

function grown(numbers: Int32Array, length: number): Int32Array<ArrayBuffer> {
  const result = new Int32Array(length);
  result.set(numbers);
  return result;
}
