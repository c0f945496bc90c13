// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { EMPTY_BYTES } from "../../base/bytes.ts";
import { CRC_BYTES, KEY_BYTES_MAX, type KeyRange } from "./run-format.ts";

/** Decodes the entries of a verified leaf, and their values. */
export class LeafCursor {
  /** The key of the present entry is the first {@link keyBytes} of it. */
  readonly key = new Uint8Array(KEY_BYTES_MAX);
  keyBytes = 0;
  /** Set by {@link nextValue}. */
  value = 0;
  isMarked = false;
  #leaf: Uint8Array = EMPTY_BYTES;
  #base = 0;
  #at = 0;
  #listAt = 0;
  #listEnd = 0;
  #entriesEnd = 0;
  #restartCount = 0;

  /** Goes before the first entry of a leaf. @param base that of the run */
  open(leaf: Uint8Array, base: number): void {
    this.#leaf = leaf;
    this.#base = base;
    this.#restartCount = this.#u16(leaf.length - CRC_BYTES - 2);
    this.#entriesEnd = leaf.length - CRC_BYTES - 2 - 2 * this.#restartCount;
    this.#listEnd = 0;
  }

  /** Goes to the first entry in the range. @returns false if the leaf has none */
  seek(range: KeyRange): boolean {
    let low = 1;
    let high = this.#restartCount;
    while (low < high) {
      const middle = (low + high) >>> 1;
      // Such an entry shares no bytes.
      this.#at = this.#u16(this.#entriesEnd + 2 * middle) + 1;
      const keyBytes = this.#varint();
      if (range.locate(this.#leaf, this.#at, this.#at + keyBytes) < 0) low = middle + 1;
      else high = middle;
    }
    this.#listEnd = this.#u16(this.#entriesEnd + 2 * (low - 1));
    while (this.next()) {
      const place = range.locate(this.key, 0, this.keyBytes);
      if (place >= 0) return place === 0;
    }
    return false;
  }

  /** Goes to the next entry. @returns false at the end of the leaf */
  next(): boolean {
    if (this.#listEnd >= this.#entriesEnd) return false;
    const leaf = this.#leaf;
    const key = this.key;
    this.#at = this.#listEnd;
    const shared = this.#varint();
    const keyBytes = shared + this.#varint();
    let at = this.#at;
    for (let to = shared; to < keyBytes; to += 1, at += 1) key[to] = leaf[at]!;
    this.keyBytes = keyBytes;
    this.#at = at;
    const listBytes = this.#varint();
    this.#listAt = this.#at;
    this.#listEnd = this.#at + listBytes;
    return true;
  }

  /** As {@link next}, within a range. */
  nextIn(range: KeyRange): boolean {
    return this.next() && range.locate(this.key, 0, this.keyBytes) === 0;
  }

  /** Goes to the next value of the entry, from the highest down. @returns false after the last one */
  nextValue(): boolean {
    if (this.#at >= this.#listEnd) return false;
    const isFirst = this.#at === this.#listAt;
    const bits = this.#varint();
    this.value = isFirst ? this.#base + (bits >>> 1) : this.value - (bits >>> 1);
    this.isMarked = (bits & 1) === 1;
    return true;
  }

  #u16(at: number): number {
    return this.#leaf[at]! | (this.#leaf[at + 1]! << 8);
  }

  #varint(): number {
    const leaf = this.#leaf;
    let at = this.#at;
    let byte = leaf[at]!;
    let bits = byte & 127;
    for (let shift = 7; byte >= 128; shift += 7) {
      at += 1;
      byte = leaf[at]!;
      bits |= (byte & 127) << shift;
    }
    this.#at = at + 1;
    return bits;
  }
}
