import type { RecordSpans } from "../../base/bytes.ts";
import { KafkaError } from "../../base/kafka-errors.ts";
import { hasKeyField } from "../../topics/records/record.ts";

/** A compacted topic refuses a batch. Its producer can send the other records again, if it learns which lack a key (KIP-467). */
export class NullKeysError extends KafkaError {
  /** The positions of those records in the batch, in ascending order. */
  readonly indexes: number[] = [];

  constructor(topic: string, records: RecordSpans) {
    const message = `Cannot append to topic "${topic}": it is compacted, so every record must have a key`;
    super("INVALID_RECORD", "RECORD_INVALID", message);
    const { bytes, count, ends, starts } = records;
    for (let at = 0; at < count; at += 1) {
      if (!hasKeyField(bytes.subarray(starts[at], ends[at]))) this.indexes.push(at);
    }
  }
}
