import { type ByteReader, type ByteWriter, MalformedBytesError } from "../../base/bytes.ts";
import { assert, elementAt } from "../../base/errors.ts";
import { firstNotBefore } from "../../base/search.ts";

/** With more ranges, the older half is merged in pairs. */
export const RANGES_MAX = 16_384;

interface Range {
  readonly start: number;
  end: number;
  /** The number of members in it. The range is *exact* if every offset is one. */
  count: number;
  /** The number of members in all earlier ranges, including those that were trimmed. */
  before: number;
}

/**
 * A set of offsets that grows near its end, in bounded memory. It is stored as ranges of consecutive offsets. When there
 * are too many, old ranges are merged: a merged range still knows how many members it has, but not which ones.
 */
export class OffsetRanges {
  #ranges: Range[] = [];
  readonly #rangesMax: number;

  /** @param rangesMax a multiple of 4. It decides which ranges are merged, so it never changes for a stored set */
  constructor(rangesMax = RANGES_MAX) {
    this.#rangesMax = rangesMax;
  }

  /** The offset after the last member, or 0 if there has never been one. */
  get end(): number {
    return this.#ranges.at(-1)?.end ?? 0;
  }

  /** @param offset is at least {@link end} */
  add(offset: number): void {
    assert(offset >= this.end, "Offset %s was added to a set that ends at %s", offset, this.end);
    const last = this.#ranges.at(-1);
    if (last?.end === offset) {
      last.end += 1;
      last.count += 1;
      return;
    }
    this.#push(offset, offset + 1, 1);
    if (this.#ranges.length > this.#rangesMax) this.#mergeOlderHalf();
  }

  /** As {@link add}, for any offset that is not a member yet. The cost grows with the number of later ranges. */
  insert(offset: number): void {
    const index = this.#indexOf(offset);
    const ranges = this.#ranges;
    const [previous, next] = [ranges[index - 1], ranges[index]];
    if (next === undefined) {
      this.add(offset);
      return;
    }
    const { before } = next;
    const isWithin = next.start <= offset;
    for (let at = isWithin ? index + 1 : index; at < ranges.length; at += 1)
      elementAt(ranges, at).before += 1;
    if (isWithin) next.count += 1;
    else if (previous?.end === offset) {
      previous.end += 1;
      previous.count += 1;
    } else ranges.splice(index, 0, { start: offset, end: offset + 1, count: 1, before });
    if (ranges.length > this.#rangesMax) this.#mergeOlderHalf();
  }

  #push(start: number, end: number, count: number): void {
    const last = this.#ranges.at(-1);
    const before = last === undefined ? 0 : last.before + last.count;
    this.#ranges.push({ start, end, count, before });
  }

  #mergeOlderHalf(): void {
    const older = this.#ranges.splice(0, this.#rangesMax / 2);
    const merged: Range[] = [];
    for (const [at, range] of older.entries()) {
      const first = at % 2 === 1 ? merged.at(-1) : undefined;
      if (first === undefined) merged.push(range);
      else {
        first.end = range.end;
        first.count += range.count;
      }
    }
    this.#ranges = merged.concat(this.#ranges);
  }

  /** The index of the first range that ends after `offset`. */
  #indexOf(offset: number): number {
    const ranges = this.#ranges;
    return firstNotBefore(0, ranges.length, (at) => elementAt(ranges, at).end <= offset);
  }

  /** Returns false only if [from, end) has no member. */
  mayHaveBetween(from: number, end: number): boolean {
    return from < this.end && (this.#ranges[this.#indexOf(from)]?.start ?? end) < end;
  }

  /** Returns an offset such that no member lies between `from` and it. It is infinity if none follows. */
  nextFrom(from: number): number {
    return Math.max(from, this.#ranges[this.#indexOf(from)]?.start ?? Number.POSITIVE_INFINITY);
  }

  /** Counts the members in [from, end). The result is an estimate if a bound lies inside a merged range. */
  countBetween(from: number, end: number): number {
    if (from >= this.end || from >= end) return 0;
    return this.#countBefore(end) - this.#countBefore(from);
  }

  #countBefore(offset: number): number {
    const range = this.#ranges[this.#indexOf(offset)] ?? this.#ranges.at(-1);
    if (range === undefined) return 0;
    const { start, end, count, before } = range;
    const covered = Math.min(Math.max(offset, start), end) - start;
    return before + Math.round(covered * (count / (end - start)));
  }

  /** Returns the end of the exact range that contains `offset`, or else `offset`. */
  skip(offset: number): number {
    return this.#exactAt(offset)?.end ?? offset;
  }

  /** Returns the start of the exact range that contains the offset before `end`, or else `end`. */
  skipBack(end: number): number {
    return this.#exactAt(end - 1)?.start ?? end;
  }

  #exactAt(offset: number): Range | undefined {
    const range = offset < this.end ? this.#ranges[this.#indexOf(offset)] : undefined;
    if (range === undefined || offset < range.start) return undefined;
    return range.count === range.end - range.start ? range : undefined;
  }

  /** Forgets the ranges that lie below `offset`, except the last one. */
  trim(offset: number): void {
    this.#ranges.splice(0, Math.min(this.#indexOf(offset), this.#ranges.length - 1));
  }

  /** Forgets the members from `end` on. */
  truncate(end: number): void {
    const index = this.#indexOf(end);
    const start = this.#ranges[index]?.start ?? end;
    const count = this.countBetween(start, end);
    this.#ranges.length = index;
    if (count > 0) this.#push(start, end, count);
  }

  /** Bytes: `[range count]`, then per range `[offsets since the previous one][length][members]`, all varints. */
  encode(writer: ByteWriter): void {
    writer.varint(this.#ranges.length);
    let last = 0;
    for (const { start, end, count } of this.#ranges) {
      writer.varint(start - last).varint(end - start);
      writer.varint(count);
      last = end;
    }
  }

  static decode(reader: ByteReader, rangesMax?: number): OffsetRanges {
    const ranges = new OffsetRanges(rangesMax);
    for (let left = reader.varint(); left > 0; left -= 1) {
      const start = ranges.end + reader.varint();
      const [length, count] = [reader.varint(), reader.varint()];
      if (count === 0 || count > length) {
        throw new MalformedBytesError(`A range of ${length} offsets has ${count} members`);
      }
      ranges.#push(start, start + length, count);
    }
    return ranges;
  }
}
