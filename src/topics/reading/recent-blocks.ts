// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { KIB } from "../../base/units.ts";
import type { EncodedBatch } from "../../storage/frame.ts";

/** The memory of a block's objects. */
const BLOCK_OVERHEAD_BYTES = 256;

/** The positions in a slot have 16 bits. */
export const PACKED_BLOCK_BYTES_MAX = 32 * KIB;

/** A slot: [start of the body u16][end of the frame u16][append time f64]. */
const SLOT_BYTES = 12;
const END_AT = 2;
const TIME_AT = 4;

/** The frames of consecutive records in memory. Records are addressed by their index in the block. */
export interface RecentBlock {
  readonly firstOffset: number;
  readonly count: number;
  /** What budgets count for it. It never changes. */
  readonly memoryBytes: number;
  /** The frames begin at position 0. They stay valid for as long as they are referenced only after {@link detach}. */
  readonly bytes: Uint8Array;
  bodyStartOf(index: number): number;
  endOf(index: number): number;
  appendTimeUsOf(index: number): number;
  /** Call it before a reader gets a view of the bytes, because readers release nothing. */
  detach(): void;
  release(): void;
}

/** One entry in the frames that are written to the log, without a copy. It holds their pooled buffer. */
export class EntryBlock implements RecentBlock {
  readonly firstOffset: number;
  readonly count: number;
  readonly memoryBytes: number;
  readonly bytes: Uint8Array;
  readonly #batch: EncodedBatch;
  readonly #appendTimeUs: number;

  constructor(batch: EncodedBatch, appendTimeUs: number) {
    const { buffer, bytes, count, ends, firstOffset } = batch;
    buffer?.retain();
    this.firstOffset = firstOffset;
    this.count = count;
    this.memoryBytes = (buffer?.capacity ?? bytes.length) + ends.byteLength + BLOCK_OVERHEAD_BYTES;
    this.bytes = bytes;
    this.#batch = batch;
    this.#appendTimeUs = appendTimeUs;
  }

  bodyStartOf(index: number): number {
    return frameStartOf(this, index) + this.#batch.headBytes;
  }

  endOf(index: number): number {
    return this.#batch.ends[index]!;
  }

  appendTimeUsOf(): number {
    return this.#appendTimeUs;
  }

  detach(): void {
    this.#batch.buffer?.detach();
  }

  release(): void {
    this.#batch.buffer?.release();
  }
}

/**
 * Copies of small entries in one buffer, so that the garbage collector has no object to visit for each of them.
 * Frames fill it from the front, and one slot for each record from the back. Written bytes never change.
 */
export class PackedBlock implements RecentBlock {
  readonly firstOffset: number;
  count = 0;
  readonly memoryBytes: number;
  readonly bytes: Uint8Array;
  readonly #slots: DataView;

  constructor(firstOffset: number, capacity: number) {
    this.firstOffset = firstOffset;
    this.memoryBytes = capacity + BLOCK_OVERHEAD_BYTES;
    this.bytes = new Uint8Array(capacity);
    this.#slots = new DataView(this.bytes.buffer);
  }

  /** The capacity that the entry takes. */
  static sizeOf({ bytes, count }: EncodedBatch): number {
    return bytes.length + count * SLOT_BYTES;
  }

  hasRoomFor(batch: EncodedBatch): boolean {
    const usedBytes = frameStartOf(this, this.count) + this.count * SLOT_BYTES;
    return usedBytes + PackedBlock.sizeOf(batch) <= this.bytes.length;
  }

  /** The block must have room. */
  add({ bytes, count, ends, headBytes }: EncodedBatch, appendTimeUs: number): void {
    const base = frameStartOf(this, this.count);
    this.bytes.set(bytes, base);
    let start = base;
    for (let record = 0; record < count; record += 1) {
      const slot = this.#slotOf(this.count + record);
      this.#slots.setUint16(slot, start + headBytes, true);
      start = base + ends[record]!;
      this.#slots.setUint16(slot + END_AT, start, true);
      this.#slots.setFloat64(slot + TIME_AT, appendTimeUs, true);
    }
    this.count += count;
  }

  bodyStartOf(index: number): number {
    return this.#slots.getUint16(this.#slotOf(index), true);
  }

  endOf(index: number): number {
    return this.#slots.getUint16(this.#slotOf(index) + END_AT, true);
  }

  appendTimeUsOf(index: number): number {
    return this.#slots.getFloat64(this.#slotOf(index) + TIME_AT, true);
  }

  /** Its memory is not pooled. */
  detach(): void {}

  release(): void {}

  #slotOf(index: number): number {
    return this.bytes.length - (index + 1) * SLOT_BYTES;
  }
}

/** With the block's count as the index, it returns the size of all frames. */
export function frameStartOf(block: RecentBlock, index: number): number {
  return index === 0 ? 0 : block.endOf(index - 1);
}
