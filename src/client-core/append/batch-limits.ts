import { ByteWriter, concat } from "../../base/bytes.ts";
import { PRODUCE_REQUEST_RECORDS_TAG, RECORD_OPTIONS_INDEX_TAG } from "../../gen/fields.ts";
import { writeOptions } from "../produce-request.ts";
import type { EncodedBatch } from "../records.ts";
import { FieldCursor } from "../wire.ts";
import { type AppendFailure, TOO_MUCH } from "./batch-queue.ts";

/** More than the tags, the length and the index around the options of a record. */
const OPTIONS_FRAME_BYTES = 8;

interface SplitRecord {
  /** A whole field of the batch. */
  readonly field: Uint8Array;
  /** The fields of its `RecordOptions` besides the index. */
  options?: Uint8Array;
}

/** The limits that a server has named in its refusals, for writers that encode their batches before they know them. */
export class BatchLimits {
  #recordsMax = Number.POSITIVE_INFINITY;
  #bytesMax = Number.POSITIVE_INFINITY;

  /** @returns true if the failure is about a size, and the batch can be divided to meet the limit */
  learn({ reason, mayBeDone, metadata }: AppendFailure, refused: EncodedBatch): boolean {
    if (mayBeDone || !TOO_MUCH.includes(reason)) return false;
    const limit = (name: string) => Number(metadata[name]) || Number.POSITIVE_INFINITY;
    this.#recordsMax = Math.min(this.#recordsMax, limit("recordCountMax"));
    this.#bytesMax = Math.min(this.#bytesMax, limit("batchBytesMax"), limit("requestBytesMax"));
    return this.divide(refused).length > 1;
  }

  /** The same records in batches within the limits. A larger record is alone in its batch. */
  divide(batch: EncodedBatch): EncodedBatch[] {
    if (batch.recordCount <= this.#recordsMax && batch.bytes.length <= this.#bytesMax)
      return [batch];
    const parts: SplitRecord[][] = [];
    let [part, byteCount] = [[] as SplitRecord[], 0];
    for (const record of recordsOf(batch)) {
      const { field, options } = record;
      const bytes = field.length + (options ? options.length + OPTIONS_FRAME_BYTES : 0);
      const isFull = part.length === this.#recordsMax || byteCount + bytes > this.#bytesMax;
      if (isFull) [part, byteCount] = [[], 0];
      if (part.push(record) === 1) parts.push(part);
      byteCount += bytes;
    }
    return parts.map(batchOf);
  }
}

/** A batch has its records, and then the options of some. Those begin with the index of their record, unless that is 0. */
export function recordsOf({ bytes }: EncodedBatch): SplitRecord[] {
  const records: SplitRecord[] = [];
  const [field, first] = [new FieldCursor(), new FieldCursor()];
  field.reset(bytes);
  for (let start = 0; field.next(); start = field.end) {
    if (field.tag === PRODUCE_REQUEST_RECORDS_TAG) {
      records.push({ field: bytes.subarray(start, field.end) });
      continue;
    }
    first.reset(bytes, field.start, field.end);
    const hasIndex = first.next() && first.tag === RECORD_OPTIONS_INDEX_TAG;
    const record = records[hasIndex ? first.safeInteger() : 0] as SplitRecord;
    record.options = bytes.subarray(hasIndex ? first.end : field.start, field.end);
  }
  return records;
}

function batchOf(records: readonly SplitRecord[]): EncodedBatch {
  const fields = new ByteWriter();
  for (const [index, { options }] of records.entries())
    if (options !== undefined) writeOptions(fields, index, options);
  const bytes = concat([...records.map(({ field }) => field), fields.bytes]);
  return { bytes, recordCount: records.length };
}
