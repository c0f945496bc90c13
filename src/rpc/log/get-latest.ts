import { ByteWriter, EMPTY_BYTES, varintSize } from "../../base/bytes.ts";
import {
  GET_LATEST_RESPONSE_RESULTS_NUMBER,
  GET_LATEST_RESPONSE_RESULTS_TAG,
  GET_LATEST_RESPONSE_SNAPSHOTS_TAG,
  GET_LATEST_RESPONSE_TOPIC_ID_TAG,
  LATEST_RECORD_RECORD_NUMBER,
  PARTITION_SNAPSHOT_KEY_NUMBERS_TAG,
  PARTITION_SNAPSHOT_PARTITION_TAG,
  PARTITION_SNAPSHOT_READ_OFFSET_TAG,
  PARTITION_SNAPSHOT_TOPIC_ID_TAG,
} from "../../gen/fields.ts";
import { GetLatestRequestSchema } from "../../gen/proglog/v1/log_service_pb.ts";
import { OBJECT_BYTES } from "../../service/limits.ts";
import type { LatestRequest } from "../../service/log/latest.ts";
import {
  GET_LATEST,
  type PartitionSnapshot,
  type WholeLatestResult,
} from "../../service/log/whole/latest.ts";
import { encodedOf } from "../calls/envelope.ts";
import { readRequest } from "../check-request.ts";
import { toConsistency, toOffsetValue } from "../fields.ts";
import { limitForJson } from "../message-method.ts";
import type { Encoded, UnaryMethod } from "../method.ts";
import { recordsAt } from "../record-count.ts";
import { scanLatestRequest } from "./latest-request.ts";
import { encodeConsumed, encodeLatestResponse, sizesFor } from "./responses.ts";

/** LogService.GetLatest. */
export const GET_LATEST_METHOD: UnaryMethod<LatestRequest, WholeLatestResult> = {
  kind: "unary",
  operation: GET_LATEST,
  decode(body, call) {
    const message = readRequest(GetLatestRequestSchema, body, scanLatestRequest);
    const { keys, readOffset, maxBytes: bytesMax } = message;
    return {
      topic: message.topic,
      topicId: Number(message.topicId),
      keys,
      bytesMax,
      onePartition: message.onePartition,
      sizes: sizesFor(call),
      consistency: toConsistency(message.consistency),
      readOffset: readOffset === undefined ? undefined : toOffsetValue(readOffset),
    };
  },
  // The call itself is counted with enough for one key.
  decodedBytes: ({ keys }) => (keys.length > 1 ? keys.length * OBJECT_BYTES : 0),
  encode: (result) =>
    result.whole ? encodeWhole(result.whole, result.topicId) : encodeLatestResponse(result),
  toForward: (body, { bytesMax }, call) => limitForJson(body, bytesMax, call),
  countRelayed: recordsAt(GET_LATEST_RESPONSE_RESULTS_NUMBER, LATEST_RECORD_RECORD_NUMBER),
};

/** `LatestRecord.record` has the same tag as `ConsumeResponse.records`. */
function encodeWhole(whole: NonNullable<WholeLatestResult["whole"]>, topicId: number): Encoded {
  const message = new ByteWriter();
  for (const record of whole.records)
    message
      .u8(GET_LATEST_RESPONSE_RESULTS_TAG)
      .sized(record ? encodeConsumed(record) : EMPTY_BYTES);
  message.u8(GET_LATEST_RESPONSE_TOPIC_ID_TAG).varint(topicId);
  for (const snapshot of whole.snapshots) writeSnapshot(message, snapshot);
  return encodedOf(message.finish());
}

function writeSnapshot(message: ByteWriter, snapshot: PartitionSnapshot): void {
  const { partition, topicId, readOffset, keyNumbers } = snapshot;
  const numbersBytes = keyNumbers.reduce((sum, number) => sum + varintSize(number), 0);
  const sizeOf = (value: number) => (value === 0 ? 0 : 1 + varintSize(value));
  const byteLength =
    sizeOf(partition) + sizeOf(topicId) + sizeOf(readOffset) + sizeOf(numbersBytes) + numbersBytes;
  message.u8(GET_LATEST_RESPONSE_SNAPSHOTS_TAG).varint(byteLength);
  if (partition > 0) message.u8(PARTITION_SNAPSHOT_PARTITION_TAG).varint(partition);
  if (topicId > 0) message.u8(PARTITION_SNAPSHOT_TOPIC_ID_TAG).varint(topicId);
  if (readOffset > 0) message.u8(PARTITION_SNAPSHOT_READ_OFFSET_TAG).varint(readOffset);
  if (numbersBytes > 0) message.u8(PARTITION_SNAPSHOT_KEY_NUMBERS_TAG).varint(numbersBytes);
  for (const number of keyNumbers) message.varint(number);
}
