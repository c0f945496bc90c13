import { ByteWriter, varintSize } from "../../base/bytes.ts";
import {
  PRODUCE_RESPONSE_RECORDS_TAG,
  PRODUCED_RECORD_OFFSET_TAG,
  PRODUCED_RECORD_PARTITION_TAG,
} from "../../gen/fields.ts";
import type { Produced } from "../../service/log/produced.ts";
import { bytesOf, encodedOf } from "../calls/envelope.ts";
import type { Encoded } from "../method.ts";
import { encodeProduceResponse } from "./responses.ts";

/** A ProduceResponse, with the position of each record if they went to several partitions. */
export function encodeProduced(produced: Produced): Encoded {
  const common = encodeProduceResponse(produced);
  if (produced.records === undefined) return common;
  const message = new ByteWriter().raw(bytesOf(common));
  for (const { offset, partition = 0 } of produced.records) {
    message.u8(PRODUCE_RESPONSE_RECORDS_TAG).varint(2 + varintSize(partition) + varintSize(offset));
    message.u8(PRODUCED_RECORD_PARTITION_TAG).varint(partition);
    message.u8(PRODUCED_RECORD_OFFSET_TAG).varint(offset);
  }
  return encodedOf(message.bytes);
}
