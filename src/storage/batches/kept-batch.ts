import type { RecordSpans } from "../../base/bytes.ts";
import { convertStored } from "./batch-frame.ts";
import type { StoredBatch } from "./stored-batch.ts";

/**
 * The records of a producer's batch, together with the form in which it can be stored. Once that form has been proposed,
 * the records are rarely needed again, so the next batch can reuse their memory while it is still in the processor's cache.
 */
export class KeptBatch implements RecordSpans<Uint32Array> {
  readonly stored: StoredBatch;
  readonly starts: Uint32Array;
  readonly ends: Uint32Array;
  readonly count: number;
  readonly #onDropped: () => void;
  #bytes: Uint8Array | undefined;

  /** @param onDropped releases the memory of `records`. It may be called more than once */
  constructor(stored: StoredBatch, records: RecordSpans<Uint32Array>, onDropped: () => void) {
    this.stored = stored;
    this.starts = records.starts;
    this.ends = records.ends;
    this.count = records.count;
    this.#bytes = records.bytes;
    this.#onDropped = onDropped;
  }

  /** After {@link dropRecords}, this decodes the batch again, into new memory. */
  get bytes(): Uint8Array {
    this.#bytes ??= convertStored(this.stored).bytes;
    return this.#bytes;
  }

  /** No earlier result of {@link bytes} may be used afterwards. */
  dropRecords(): void {
    this.#bytes = undefined;
    this.#onDropped();
  }
}
