import { type ByteReader, type ByteWriter, MalformedBytesError } from "../../base/bytes.ts";
import { assert, elementAt } from "../../base/errors.ts";
import { firstNotBefore } from "../../base/search.ts";

/** An exact set of offsets, as ranges that neither overlap nor touch. Changes are cheapest near its end. */
export class ExactRanges {
  readonly #firsts: number[] = [];
  readonly #ends: number[] = [];
  /** For each range, the number of offsets before it, plus a constant. */
  readonly #ranks: number[] = [];

  get rangeCount(): number {
    return this.#firsts.length;
  }

  /** The offset after the highest one; 0 if the set is empty. */
  get end(): number {
    return this.#ends.at(-1) ?? 0;
  }

  /** The offset after the range with that index. */
  endOf(index: number): number {
    return elementAt(this.#ends, index);
  }

  /** The lowest offset of the set from `offset` on; infinity if there is none. */
  nextFrom(offset: number): number {
    return Math.max(offset, this.#firsts[this.#indexOf(offset)] ?? Number.POSITIVE_INFINITY);
  }

  has(offset: number): boolean {
    return this.nextFrom(offset) === offset;
  }

  /** The lowest offset from `offset` on that is not in the set. */
  skip(offset: number): number {
    return this.has(offset) ? elementAt(this.#ends, this.#indexOf(offset)) : offset;
  }

  /** The offset after the highest one below `end` that is not in the set. */
  skipBack(end: number): number {
    return this.has(end - 1) ? elementAt(this.#firsts, this.#indexOf(end - 1)) : end;
  }

  /** The number of offsets in [first, end). */
  countBetween(first: number, end: number): number {
    return first >= end ? 0 : this.#rankOf(end) - this.#rankOf(first);
  }

  /** Yields the ranges within [first, end). The set must not change meanwhile. */
  *between(first = 0, end = this.end): Generator<readonly [first: number, end: number]> {
    for (let at = this.#indexOf(first); Math.max(first, this.#firsts[at] ?? end) < end; at += 1) {
      yield [
        Math.max(first, elementAt(this.#firsts, at)),
        Math.min(end, elementAt(this.#ends, at)),
      ];
    }
  }

  /** Adds [first, end), which must follow all offsets of the set. */
  push(first: number, end: number): void {
    assert(first >= this.end && end > first, "The range from %s to %s is out of order", first, end);
    if (this.rangeCount > 0 && first === this.end) {
      this.#ends[this.rangeCount - 1] = end;
      return;
    }
    this.#ranks.push(this.#rankOf(first));
    this.#firsts.push(first);
    this.#ends.push(end);
  }

  /** Adds a set that has no offset in common with this one. */
  addAll(other: ExactRanges): void {
    const from = other.nextFrom(0);
    const ranges = [...this.between(from), ...other.between()];
    const keptCount = this.#indexOf(from);
    for (const list of [this.#firsts, this.#ends, this.#ranks]) list.length = keptCount;
    for (const [first, end] of ranges.sort(([left], [right]) => left - right))
      this.push(first, end);
  }

  /** Removes the ranges that end at or before `offset`. */
  dropBefore(offset: number): void {
    const count = this.#indexOf(offset);
    for (const list of [this.#firsts, this.#ends, this.#ranks]) list.splice(0, count);
  }

  /** Bytes: `[count varint]`, and for each range `[distance from the previous one varint][length varint]`. */
  encode(writer: ByteWriter): void {
    writer.varint(this.rangeCount);
    let previousEnd = 0;
    for (const [first, end] of this.between()) {
      writer.varint(first - previousEnd).varint(end - first);
      previousEnd = end;
    }
  }

  static decode(reader: ByteReader): ExactRanges {
    const ranges = new ExactRanges();
    for (let left = reader.varint(); left > 0; left -= 1) {
      const first = ranges.end + reader.varint();
      const end = first + reader.varint();
      if (end === first) throw new MalformedBytesError("A range of offsets is empty");
      ranges.push(first, end);
    }
    return ranges;
  }

  /** The index of the first range that ends after `offset`. */
  #indexOf(offset: number): number {
    if (offset >= this.end) return this.rangeCount;
    return firstNotBefore(0, this.rangeCount, (at) => elementAt(this.#ends, at) <= offset);
  }

  #rankOf(offset: number): number {
    if (this.rangeCount === 0) return 0;
    const at = Math.min(this.#indexOf(offset), this.rangeCount - 1);
    const within = Math.min(offset, elementAt(this.#ends, at)) - elementAt(this.#firsts, at);
    return elementAt(this.#ranks, at) + Math.max(0, within);
  }
}
