import {
  type ByteReader,
  type ByteWriter,
  EMPTY_BYTES,
  MalformedBytesError,
  readVarint,
  VARINT_BYTES_MAX,
  writeVarint,
} from "../../base/bytes.ts";
import { assert, elementAt } from "../../base/errors.ts";
import { firstNotBefore } from "../../base/search.ts";

/** The index has an entry for each block of this many ranges, except the first. A search decodes at most one block. */
const BLOCK_RANGES = 64;
/** The fields of an entry of the index, which describe the first range of its block as in {@link Cursor}. */
const [START, PREVIOUS_END, RANK, ENTRY_FIELDS] = [0, 1, 2, 3];
/** The memory of an entry, with the spare capacity of its array. */
const ENTRY_BYTES = 48;
const GROWTH = 1.25;

const varint = { value: 0, next: 0 };

/** One of the encoded ranges. A new cursor is before the first one. */
class Cursor {
  index = -1;
  first = 0;
  end = 0;
  previousEnd = 0;
  /** The number of offsets in the earlier ranges. */
  rank = 0;
  /** The range is encoded in the bytes [start, next). */
  start = 0;
  next = 0;

  copy(): Cursor {
    return Object.assign(new Cursor(), this);
  }

  /** Moves to the next range. The caller sets `next`. */
  enter(first: number, end: number): void {
    this.index += 1;
    this.rank += this.end - this.first;
    this.previousEnd = this.end;
    this.start = this.next;
    this.first = first;
    this.end = end;
  }

  /** Decodes the next range, which must exist. */
  advance(bytes: Uint8Array): void {
    readVarint(bytes, this.next, varint);
    const first = this.end + varint.value;
    readVarint(bytes, varint.next, varint);
    this.enter(first, first + varint.value);
    this.next = varint.next;
  }
}

/**
 * An exact set of offsets, as ranges that neither overlap nor touch. They stay encoded, which takes a few bytes each.
 * Changes are cheapest near its end, and searches in rising order.
 */
export class ExactRanges {
  #bytes: Uint8Array = EMPTY_BYTES;
  readonly #index: number[] = [];
  #last = new Cursor();
  /** The result of the latest search. It is never at the last range, which can still grow. */
  #found: Cursor | undefined;

  get rangeCount(): number {
    return this.#last.index + 1;
  }

  /** The memory beside that of an empty set. It depends only on the offsets, and exceeds their encoded size. */
  get memoryBytes(): number {
    return Math.ceil(GROWTH * this.#last.next) + ENTRY_BYTES * (this.#index.length / ENTRY_FIELDS);
  }

  /** The offset after the highest one; 0 if the set is empty. */
  get end(): number {
    return this.#last.end;
  }

  /** The offset after the range with that index. */
  endOf(index: number): number {
    assert(index >= 0 && index < this.rangeCount, "There is no range %s", index);
    return this.#at(index).end;
  }

  /** The lowest offset of the set from `offset` on; infinity if there is none. */
  nextFrom(offset: number): number {
    if (offset >= this.end || this.rangeCount === 0) return Number.POSITIVE_INFINITY;
    return Math.max(offset, this.#find(offset).first);
  }

  has(offset: number): boolean {
    return offset < this.end && this.nextFrom(offset) === offset;
  }

  /** The lowest offset from `offset` on that is not in the set. */
  skip(offset: number): number {
    return this.has(offset) ? this.#find(offset).end : offset;
  }

  /** The offset after the highest one below `end` that is not in the set. */
  skipBack(end: number): number {
    return this.has(end - 1) ? this.#find(end - 1).first : end;
  }

  /** The number of offsets in [first, end). */
  countBetween(first: number, end: number): number {
    if (first >= end) return 0;
    const countBefore = this.#rankOf(first);
    return this.#rankOf(end) - countBefore;
  }

  /** Yields the ranges within [first, end). The set must not change meanwhile. */
  *between(first = 0, end = this.end): Generator<readonly [first: number, end: number]> {
    if (this.nextFrom(first) >= end) return;
    for (const range = this.#find(first).copy(); range.first < end; range.advance(this.#bytes)) {
      yield [Math.max(first, range.first), Math.min(end, range.end)];
      if (range.index === this.#last.index) return;
    }
  }

  /** A new set of the offsets within [first, end). */
  slice(first: number, end: number): ExactRanges {
    const result = new ExactRanges();
    for (const range of this.between(first, end)) result.push(...range);
    return result;
  }

  /** Adds [first, end), which must follow all offsets of the set. */
  push(first: number, end: number): void {
    const last = this.#last;
    assert(first >= last.end && end > first, "The range from %s to %s is out of order", first, end);
    if (last.index >= 0 && first === last.end) last.end = end;
    else {
      last.enter(first, end);
      if (last.index > 0 && last.index % BLOCK_RANGES === 0)
        this.#index.push(last.start, last.previousEnd, last.rank);
    }
    if (last.start + 2 * VARINT_BYTES_MAX > this.#bytes.length) this.#resize();
    const lengthAt = writeVarint(this.#bytes, last.start, last.first - last.previousEnd);
    last.next = writeVarint(this.#bytes, lengthAt, end - last.first);
  }

  /** Adds a set that has no offset in common with this one. */
  addAll(other: ExactRanges): void {
    const from = other.nextFrom(0);
    const added = new Cursor();
    let addedCount = 0;
    const addBefore = (offset: number) => {
      for (; addedCount < other.rangeCount; addedCount += 1) {
        if (added.index < addedCount) added.advance(other.#bytes);
        if (added.first > offset) return;
        this.push(added.first, added.end);
      }
    };
    if (from < this.end) {
      this.#rewrite(this.#find(from).index, ({ first, end }) => {
        addBefore(first);
        this.push(first, end);
      });
    }
    addBefore(Number.POSITIVE_INFINITY);
  }

  /** Removes the ranges that end at or before `offset`. */
  dropBefore(offset: number): void {
    if (this.rangeCount === 0 || offset < this.endOf(0)) return;
    this.#rewrite(0, ({ first, end }) => {
      if (end > offset) this.push(first, end);
    });
  }

  /** Bytes: `[count varint]`, and for each range `[distance from the previous one varint][length varint]`. */
  encode(writer: ByteWriter): void {
    writer.varint(this.rangeCount).raw(this.#bytes.subarray(0, this.#last.next));
  }

  static decode(reader: ByteReader): ExactRanges {
    const ranges = new ExactRanges();
    for (let left = reader.varint(); left > 0; left -= 1) {
      const first = ranges.end + reader.varint();
      const end = first + reader.varint();
      if (end === first || !Number.isSafeInteger(end))
        throw new MalformedBytesError("A range of offsets is empty or too large");
      ranges.push(first, end);
    }
    return ranges;
  }

  /** Removes the ranges from that index on, and then calls `visit` with each. */
  #rewrite(index: number, visit: (range: Cursor) => void): void {
    const kept = this.#at(index - 1);
    const removed = this.#bytes.slice(kept.next, this.#last.next);
    const range = Object.assign(kept.copy(), { next: 0 });
    this.#last = kept;
    this.#found = undefined;
    this.#index.length = ENTRY_FIELDS * blockOf(kept.index);
    while (range.next < removed.length) {
      range.advance(removed);
      visit(range);
    }
    if (this.#bytes.length > capacityFor(this.#last.next)) this.#resize();
  }

  #resize(): void {
    const used = this.#bytes.subarray(0, this.#last.next);
    this.#bytes = new Uint8Array(capacityFor(used.length));
    this.#bytes.set(used);
  }

  /** The first range that ends after `offset`, or else the last one. It is valid until the next call. */
  #find(offset: number): Cursor {
    const last = this.#last;
    if (offset >= last.previousEnd || last.index <= 0) return last;
    const endsEarlier = (block: number) =>
      (this.#index[ENTRY_FIELDS * block + PREVIOUS_END] ?? last.end) <= offset;
    let found = this.#found;
    if (found === undefined || offset < found.previousEnd || endsEarlier(blockOf(found.index))) {
      found = this.#at(BLOCK_RANGES * firstNotBefore(0, blockOf(last.index), endsEarlier));
      this.#found = found;
    }
    while (found.end <= offset) found.advance(this.#bytes);
    return found;
  }

  /** A new cursor at the range with that index, which may be -1. */
  #at(index: number): Cursor {
    const cursor = new Cursor();
    const block = blockOf(index);
    if (block > 0) {
      const entry = ENTRY_FIELDS * (block - 1);
      cursor.index = block * BLOCK_RANGES - 1;
      cursor.next = elementAt(this.#index, entry + START);
      cursor.end = elementAt(this.#index, entry + PREVIOUS_END);
      cursor.first = cursor.end;
      cursor.rank = elementAt(this.#index, entry + RANK);
    }
    while (cursor.index < index) cursor.advance(this.#bytes);
    return cursor;
  }

  #rankOf(offset: number): number {
    const { rank, first, end } = this.#find(offset);
    return rank + Math.max(0, Math.min(offset, end) - first);
  }
}

/** The set of these rising offsets, which may repeat. */
export function rangesOf(offsets: Iterable<number>): ExactRanges {
  const result = new ExactRanges();
  for (const offset of offsets) if (offset >= result.end) result.push(offset, offset + 1);
  return result;
}

/** The offsets that are in either set. It may be one of the two. */
export function unionOf(left: ExactRanges, right: ExactRanges): ExactRanges {
  if (left.rangeCount === 0 || right.rangeCount === 0) return left.rangeCount === 0 ? right : left;
  const result = new ExactRanges();
  while (result.end < Math.max(left.end, right.end)) {
    const first = Math.min(left.nextFrom(result.end), right.nextFrom(result.end));
    result.push(first, Math.max(left.skip(first), right.skip(first)));
  }
  return result;
}

function blockOf(index: number): number {
  return Math.max(0, Math.floor(index / BLOCK_RANGES));
}

function capacityFor(usedBytes: number): number {
  return Math.floor(GROWTH * usedBytes) + 4 * VARINT_BYTES_MAX;
}
