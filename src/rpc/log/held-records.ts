import { ByteWriter } from "../../base/bytes.ts";
import { elementAt } from "../../base/errors.ts";
import {
  CONSUME_RESPONSE_RECORDS_TAG,
  CONSUMED_RECORD_APPEND_TIME_UNIX_US_TAG,
  CONSUMED_RECORD_OFFSET_TAG,
  CONSUMED_RECORD_PARTITION_TAG,
  CONSUMED_RECORD_RECORD_TAG,
} from "../../gen/fields.ts";
import type { HeldRecord } from "../../service/log/whole/held-records.ts";

/** A record with its partition, as an item of `ConsumeResponse.records`. */
export function encodeHeld({ run, partition, timeUs }: HeldRecord): Uint8Array {
  const head = new ByteWriter(48);
  head.u8(CONSUMED_RECORD_OFFSET_TAG).varint(elementAt(run.offsets, 0));
  head.u8(CONSUMED_RECORD_APPEND_TIME_UNIX_US_TAG).varint(timeUs);
  head.u8(CONSUMED_RECORD_PARTITION_TAG).varint(partition);
  head.u8(CONSUMED_RECORD_RECORD_TAG).varint(run.bytes.length);
  const size = head.size + run.bytes.length;
  const item = new ByteWriter(size + 16).u8(CONSUME_RESPONSE_RECORDS_TAG).varint(size);
  return item.raw(head.bytes).raw(run.bytes).bytes;
}
