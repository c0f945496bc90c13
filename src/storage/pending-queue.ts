// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds
import { concat, EMPTY_BYTES } from "../base/bytes.ts";
import { firstNotBefore } from "../base/search.ts";
import { MIB, type Offset } from "../base/units.ts";
import { type FrameBatch, sizeOfFrames } from "./frame.ts";
import type { FrameLimits, FrameRange } from "./read-types.ts";
import type { Segment } from "./segment.ts";

/** Most bytes of one write: large enough that the bytes are its main cost, small enough to wait for. */
const WRITE_BYTES_MAX = 4 * MIB;
/** Most batches of one write. */
const WRITE_PARTS_MAX = 1000;

/** A batch that waits for its write, and has its place in the segment. */
export interface PendingBatch {
  readonly segment: Segment;
  readonly batch: FrameBatch;
}

/**
 * Batches that were appended and are not written yet, oldest first. It holds their pooled buffers. Only {@link shift}
 * releases them: the buffers of batches that leave in another way are collected.
 */
export class PendingQueue {
  /** Those before `#head` are written. */
  #batches: (PendingBatch | undefined)[] = [];
  #head = 0;
  bytes = 0;

  /** Offset of the first record that is not written; undefined when all are. */
  get firstOffset(): Offset | undefined {
    return this.#batches[this.#head]?.batch.firstOffset;
  }

  get count(): number {
    return this.#batches.length - this.#head;
  }

  get first(): PendingBatch | undefined {
    return this.#batches[this.#head];
  }

  push(pending: PendingBatch): void {
    pending.batch.buffer?.retain();
    this.#batches.push(pending);
    this.bytes += sizeOfFrames(pending.batch);
  }

  /** The oldest batches of one segment, as many as fit into one write; at least one if there is any. */
  nextWrite(): readonly PendingBatch[] {
    const batches: PendingBatch[] = [];
    let bytes = 0;
    for (let at = this.#head; at < this.#batches.length; at += 1) {
      const batch = this.#batches[at];
      if (batch === undefined || batch.segment !== (batches[0] ?? batch).segment) break;
      bytes += sizeOfFrames(batch.batch);
      if (batches.length === WRITE_PARTS_MAX || (batches.length > 0 && bytes > WRITE_BYTES_MAX))
        break;
      batches.push(batch);
    }
    return batches;
  }

  /** Removes the oldest `count` batches, none of which a write may still be reading. */
  shift(count: number): void {
    for (let left = count; left > 0; left -= 1) {
      const batch = this.#batches[this.#head]?.batch;
      if (batch !== undefined) this.bytes -= sizeOfFrames(batch);
      batch?.buffer?.release();
      // Releases the bytes at once, although the list is shortened later.
      this.#batches[this.#head] = undefined;
      this.#head += 1;
    }
    if (this.#head * 2 < this.#batches.length) return;
    this.#batches = this.#batches.slice(this.#head);
    this.#head = 0;
  }

  /** Removes the batches that begin at `offset` or above. */
  dropFrom(offset: Offset): void {
    while (this.#batches.length > this.#head) {
      const last = this.#batches.at(-1);
      if (last === undefined || last.batch.firstOffset < offset) return;
      this.#batches.pop();
      this.bytes -= sizeOfFrames(last.batch);
    }
  }

  /** Removes the batches that begin below `end`. */
  dropBefore(end: Offset): void {
    let count = 0;
    while ((this.#batches[this.#head + count]?.batch.firstOffset ?? end) < end) count += 1;
    this.shift(count);
  }

  /** Removes the batches of `segment`, which has the newest ones. */
  dropOf(segment: Segment): void {
    while (this.#batches.length > this.#head && this.#batches.at(-1)?.segment === segment) {
      this.bytes -= sizeOfFrames(this.#batches.pop()!.batch);
    }
  }

  clear(): void {
    this.#batches = [];
    this.#head = 0;
    this.bytes = 0;
  }

  /** The batches from the one on that holds `offset`, which must be pending. They are valid until the end of this turn. */
  *from(offset: Offset): Generator<PendingBatch, void, void> {
    for (let at = this.#find(offset); at < this.#batches.length; at += 1) yield this.#batches[at]!;
  }

  /**
   * Reads frames from `from` on, which must be at or after {@link firstOffset}, up to the first batch frame or
   * batch with runs. Copies only across batches.
   */
  read(from: Offset, limits: FrameLimits): FrameRange {
    const parts: Uint8Array[] = [];
    const ends: number[] = [];
    let size = 0;
    for (const { batch } of this.from(from)) {
      if (batch.isBatch || batch.offsets !== undefined) break;
      const skip = Math.max(0, from - batch.firstOffset);
      const part = takeFrames(batch, skip, { limits, ends, size });
      if (part.length === 0) break;
      batch.buffer?.detach();
      parts.push(part);
      size += part.length;
      if (ends.length + from < batch.firstOffset + batch.count) break;
    }
    const bytes = parts.length === 1 ? (parts[0] ?? EMPTY_BYTES) : concat(parts);
    return { bytes, first: from, ends };
  }

  /** Place in the list of the batch that holds `offset`. */
  #find(offset: Offset): number {
    const batches = this.#batches;
    const isBefore = (at: number) => (batches[at]?.batch.firstOffset ?? 0) <= offset;
    return firstNotBefore(this.#head + 1, batches.length, isBefore) - 1;
  }
}

/** The frames of a batch after the first `skip`, as many as the limits allow; adds their ends. */
function takeFrames(
  { bytes, ends, count, firstOffset }: FrameBatch,
  skip: number,
  taken: { readonly limits: FrameLimits; readonly ends: number[]; readonly size: number },
): Uint8Array {
  const { limits, size } = taken;
  const start = skip === 0 ? 0 : ends[skip - 1]!;
  let end = start;
  for (let at = skip; at < count; at += 1) {
    const next = ends[at]!;
    const isFull = taken.ends.length > 0 && size + next - start > limits.bytesMax;
    if (isFull || taken.ends.length === limits.recordsMax) break;
    if (limits.end !== undefined && firstOffset + at >= limits.end) break;
    taken.ends.push(size + next - start);
    end = next;
  }
  return bytes.subarray(start, end);
}
