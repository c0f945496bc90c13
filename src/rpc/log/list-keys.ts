import { create, toBinary } from "@bufbuild/protobuf";
import { concat } from "../../base/bytes.ts";
import { LIST_KEYS_RESPONSE_RECORDS_NUMBER } from "../../gen/fields.ts";
import {
  ListKeysRequestSchema,
  ListKeysResponseSchema,
} from "../../gen/proglog/v1/log_service_pb.ts";
import { crc32 } from "../../platform/crc32.ts";
import {
  LIST_KEYS,
  type ListKeysRequest,
  type ListKeysResult,
} from "../../service/log/list-keys.ts";
import { fieldError } from "../../service/request-errors.ts";
import { encodedOf } from "../calls/envelope.ts";
import { checkKnownFields, readRequest } from "../check-request.ts";
import { readPageToken, toConsistency, writePageToken } from "../fields.ts";
import type { UnaryMethod } from "../method.ts";
import { recordsAt } from "../record-count.ts";
import { encodeConsumed, sizesFor } from "./responses.ts";

/** LogService.ListKeys. `ListKeysResponse.records` has the same tag as `ConsumeResponse.records`. */
export const LIST_KEYS_METHOD: UnaryMethod<ListKeysRequest, ListKeysResult> = {
  kind: "unary",
  operation: LIST_KEYS,
  decode(body, call) {
    const message = readRequest(ListKeysRequestSchema, body);
    // Ignoring a filter would list more keys than the caller means, and it may go on to delete them.
    checkKnownFields(ListKeysRequestSchema, message);
    const { topic, keyPrefix: prefix, pageSize, pageToken } = message;
    const place = pageToken === "" ? undefined : readPlace(pageToken, prefix);
    return {
      topic,
      // A list does not continue in a topic that was created again, or in another partition.
      topicId: place?.topicId ?? Number(message.topicId),
      consistency: toConsistency(message.consistency),
      prefix,
      pageSize,
      position: place,
      omitsValues: message.omitValues,
      sizes: sizesFor(call),
    };
  },
  encode({ slice, readOffset, before, topicId, partition }, { prefix }) {
    const after = [topicId, readOffset, before].join();
    const rest = create(ListKeysResponseSchema, {
      readOffset: BigInt(readOffset),
      topicId: BigInt(topicId),
      nextPageToken: before === 0 ? "" : writePageToken({ list: listOf(prefix), after }),
      partition,
    });
    return encodedOf(
      concat([...slice.runs.map(encodeConsumed), toBinary(ListKeysResponseSchema, rest)]),
    );
  },
  countRelayed: recordsAt(LIST_KEYS_RESPONSE_RECORDS_NUMBER),
};

function listOf(prefix: Uint8Array): string {
  return `keys ${crc32(prefix)}`;
}

/** A caller can compute the checksum of a token, so its numbers are checked too. @throws FIELD_INVALID */
function readPlace(token: string, prefix: Uint8Array) {
  const numbers = readPageToken(token, listOf(prefix)).split(",").map(Number);
  const [topicId = 0, readOffset = 0, before = 0] = numbers;
  if (!numbers.every(Number.isSafeInteger) || topicId <= 0 || before <= 0 || before > readOffset)
    throw fieldError("page_token", "it is not a valid page token");
  return { topicId, readOffset, before };
}
