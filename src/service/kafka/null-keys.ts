import type { RecordSpans } from "../../base/bytes.ts";
import { elementAt } from "../../base/errors.ts";
import { KafkaError } from "../../base/kafka-errors.ts";
import { RECORD_KEY_TAG } from "../../gen/fields.ts";

/** A compacted topic refuses a batch. Its producer can send the other records again, if it learns which lack a key (KIP-467). */
export class NullKeysError extends KafkaError {
  /** The positions of those records in the batch, in ascending order. */
  readonly indexes: number[] = [];

  /** @param records from `convertRecords`, which writes the key first, even if it is empty */
  constructor(topic: string, records: RecordSpans) {
    const message = `Cannot append to topic "${topic}": it is compacted, so every record must have a key`;
    super("INVALID_RECORD", "RECORD_INVALID", message);
    const { bytes, count, ends, starts } = records;
    for (let at = 0; at < count; at += 1) {
      const start = elementAt(starts, at);
      if (start === ends[at] || bytes[start] !== RECORD_KEY_TAG) this.indexes.push(at);
    }
  }
}
