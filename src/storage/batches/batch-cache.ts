import type { BufferPool, PooledBuffer } from "../../base/buffer-pool.ts";
import { Semaphore } from "../../base/semaphore.ts";
import { type BatchFrame, type DecodedBatch, decodeBatchFrame } from "./batch-frame.ts";
import { DECODED_RECORD_BYTES } from "./stored-batch.ts";

/** The memory of a cached batch beside its records, and that of each of its spans. */
const ENTRY_BYTES = 1_024;
const SPAN_BYTES = 80;

/** So many frames that exceed the limits of their readers are in memory at the same time. */
const LARGE_READS_MAX = 4;

interface Entry {
  readonly owner: object;
  readonly batch: DecodedBatch;
  readonly buffer: PooledBuffer | undefined;
  readonly bytes: number;
}

/**
 * The batches that were decoded last, of all logs that share it. Without it, each read of a few records would decode their
 * whole batch. A batch that it returns is valid only until the next call, so readers copy what they need at once.
 */
export class BatchCache {
  readonly #bytesMax: number;
  readonly #buffers: BufferPool | undefined;
  /** The least recently used one is first. */
  readonly #entries = new Set<Entry>();
  /** By segment and first offset. */
  readonly #owners = new Map<object, Map<number, Entry>>();
  readonly #largeReads = new Semaphore(LARGE_READS_MAX);
  bytes = 0;

  /** @param bytesMax the last batch is kept whatever its size */
  constructor(bytesMax: number, buffers?: BufferPool) {
    this.#bytesMax = bytesMax;
    this.#buffers = buffers;
  }

  find(owner: object, firstOffset: number): DecodedBatch | undefined {
    const entry = this.#owners.get(owner)?.get(firstOffset);
    if (entry === undefined) return undefined;
    this.#entries.delete(entry);
    this.#entries.add(entry);
    return entry.batch;
  }

  /** @throws STORE_CORRUPT */
  decode(owner: object, frame: BatchFrame): DecodedBatch {
    const known = this.find(owner, frame.firstOffset);
    if (known !== undefined) return known;
    let buffer: PooledBuffer | undefined;
    const batch = decodeBatchFrame(frame, (byteCount) => {
      buffer = this.#buffers?.take(byteCount);
      return buffer?.bytes;
    });
    // The records of a batch with many headers can outgrow the buffer.
    if (buffer?.bytes.buffer !== batch.bytes.buffer) {
      buffer?.release();
      buffer = undefined;
    }
    const bytes =
      batch.bytes.buffer.byteLength +
      batch.count * DECODED_RECORD_BYTES +
      batch.spans.length * SPAN_BYTES +
      ENTRY_BYTES;
    this.bytes += bytes;
    for (const oldest of this.#entries) {
      if (this.bytes <= this.#bytesMax) break;
      this.#drop(oldest);
    }
    const entry = { owner, batch, buffer, bytes };
    this.#entries.add(entry);
    this.#owners.set(owner, (this.#owners.get(owner) ?? new Map()).set(frame.firstOffset, entry));
    return batch;
  }

  /** Drops the batches of a segment that is closed or cut back. */
  forget(owner: object): void {
    for (const entry of this.#owners.get(owner)?.values() ?? []) this.#drop(entry);
  }

  /** Memory for frames that are read from a file. The caller releases it. */
  takeBuffer(byteCount: number): PooledBuffer | undefined {
    return this.#buffers?.take(byteCount);
  }

  /** Runs a read that needs more memory than its caller has reserved, when few others do. */
  async withLargeRead<T>(read: () => Promise<T>): Promise<T> {
    const giveBack = await this.#largeReads.take(1);
    return await read().finally(giveBack);
  }

  #drop(entry: Entry): void {
    const siblings = this.#owners.get(entry.owner);
    siblings?.delete(entry.batch.firstOffset);
    if (siblings?.size === 0) this.#owners.delete(entry.owner);
    this.#entries.delete(entry);
    this.bytes -= entry.bytes;
    entry.buffer?.release();
  }
}
