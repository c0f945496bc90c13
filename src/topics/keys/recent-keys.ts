// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import type { RecordSpans } from "../../base/bytes.ts";
import type { KeyHash } from "../records/key-hash.ts";
import type { RecordRun } from "../records/reads.ts";
import { BLOCK_RECORDS, KeyBlock } from "./block.ts";

/**
 * The key hashes of a topic's last records, which conditions may name.
 *
 * It depends on the records alone. A replica may still have older records than another one: callers ask only for
 * offsets that all of them have.
 */
export class RecentKeys {
  /** Oldest first; all except the last are full. */
  readonly #blocks: KeyBlock[] = [];
  /** The keys of all records from here to {@link nextOffset} are known. */
  firstOffset: number;
  nextOffset: number;
  #spare: KeyBlock | undefined;

  /** @param first offset of the first record that will be added */
  constructor(first: number) {
    this.firstOffset = first;
    this.nextOffset = first;
  }

  /** Memory. */
  get bytes(): number {
    return this.#blocks.reduce((sum, block) => sum + block.bytes, this.#spare?.bytes ?? 0);
  }

  /** Adds the records at {@link nextOffset}. Hot: called for every applied entry. */
  add(records: RecordSpans): void {
    let block = this.#blocks.at(-1);
    for (let record = 0; record < records.count;) {
      if (block === undefined || block.isFull) block = this.#begin();
      record = block.add(records, record);
    }
    this.nextOffset += records.count;
  }

  /** Adds records that were read at {@link nextOffset}. What was removed between them has no key. */
  addRun({ bytes, starts, ends, offsets, count, resumeOffset }: RecordRun): void {
    for (let first = 0; first < count;) {
      this.skipTo(offsets[first]!);
      let end = first + 1;
      while (end < count && offsets[end] === offsets[end - 1]! + 1) end += 1;
      const some = { starts: starts.subarray(first, end), ends: ends.subarray(first, end) };
      this.add({ bytes, ...some, count: end - first });
      first = end;
    }
    this.skipTo(resumeOffset);
  }

  /** Continues at `offset`: there are no records before it, because they were removed. */
  skipTo(offset: number): void {
    let block = this.#blocks.at(-1);
    for (; this.nextOffset < offset; this.nextOffset += 1) {
      if (block === undefined || block.isFull) block = this.#begin();
      block.addKeyless();
    }
  }

  /**
   * The offset of the latest record with this hash at or after `since`, if there is one.
   * @param since at least {@link firstOffset}
   */
  latest({ high, low }: KeyHash, since: number): number | undefined {
    const oldest = this.#blockOf(since);
    for (let at = this.#blocks.length - 1; at >= oldest; at -= 1) {
      const place = this.#blocks[at]?.latest(high, low) ?? 0;
      if (place === 0) continue;
      const offset = this.#offsetOf(at, place);
      return offset >= since ? offset : undefined;
    }
    return undefined;
  }

  /** As {@link latest}, among the tombstones. */
  latestTombstone({ high, low }: KeyHash, since: number): number | undefined {
    const oldest = this.#blockOf(since);
    for (let at = this.#blocks.length - 1; at >= oldest; at -= 1) {
      const block = this.#blocks[at]!;
      if (this.#offsetOf(at, block.lastTombstone) < since || block.lastTombstone === 0) continue;
      for (let place = block.latest(high, low); place !== 0; place = block.before(place)) {
        const offset = this.#offsetOf(at, place);
        if (offset < since) return undefined;
        if (block.isTombstone(place)) return offset;
      }
    }
    return undefined;
  }

  /** The offsets of up to `max` records with this hash, at or after `from` and below `before`, newest first. */
  newestFirst({ high, low }: KeyHash, from: number, before: number, max: number): number[] {
    const found: number[] = [];
    const oldest = this.#blockOf(Math.max(from, this.firstOffset));
    const newest = Math.min(this.#blocks.length - 1, this.#blockOf(before - 1));
    for (let at = newest; at >= oldest; at -= 1) {
      const block = this.#blocks[at];
      let place = block?.latest(high, low) ?? 0;
      for (; block !== undefined && place !== 0; place = block.before(place)) {
        const offset = this.#offsetOf(at, place);
        if (offset < from || found.length === max) return found;
        if (offset < before) found.push(offset);
      }
    }
    return found;
  }

  /** Drops whole blocks of records below `offset`. Some older records may stay. */
  dropBefore(offset: number): void {
    while (this.#blocks.length > 1 && this.firstOffset + BLOCK_RECORDS <= offset) {
      this.#spare = this.#blocks.shift();
      this.firstOffset += BLOCK_RECORDS;
    }
  }

  #begin(): KeyBlock {
    const block = this.#spare ?? new KeyBlock();
    this.#spare = undefined;
    block.clear();
    this.#blocks.push(block);
    return block;
  }

  #blockOf(offset: number): number {
    return Math.floor((offset - this.firstOffset) / BLOCK_RECORDS);
  }

  #offsetOf(block: number, place: number): number {
    return this.firstOffset + block * BLOCK_RECORDS + place - 1;
  }
}
