import { create, toBinary } from "@bufbuild/protobuf";
import { concat } from "../../base/bytes.ts";
import { LIST_KEYS_RESPONSE_RECORDS_NUMBER } from "../../gen/fields.ts";
import {
  ListKeysRequestSchema,
  ListKeysResponseSchema,
  type ListKeysRequest as Message,
} from "../../gen/proglog/v1/log_service_pb.ts";
import { crc32 } from "../../platform/crc32.ts";
import {
  LIST_KEYS,
  type ListKeysRequest,
  type ListKeysResult,
  type ListPosition,
} from "../../service/log/list-keys.ts";
import { fieldError } from "../../service/request-errors.ts";
import { encodedOf } from "../calls/envelope.ts";
import { checkKnownFields, readRequest } from "../check-request.ts";
import { readPageToken, toConsistency, toKeySelector, writePageToken } from "../fields.ts";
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
    const { topic, pageSize, pageToken, deletable } = message;
    const selector = toKeySelector(message);
    const list = { selector, isForDeletion: deletable };
    const resumed = resumedAt(message);
    if (deletable && selector.key.length === 0)
      throw fieldError("key_prefix", "a key or a prefix is required when deletable is set");
    const place = pageToken === "" ? undefined : readPlace(pageToken, list);
    return {
      ...list,
      topic,
      // A list does not continue in a topic that was created again, or in another partition.
      topicId: place?.topicId ?? Number(message.topicId),
      consistency: toConsistency(message.consistency),
      pageSize,
      position: resumed ?? place,
      omitsValues: message.omitValues,
      sizes: sizesFor(call),
    };
  },
  encode(result, request) {
    const { slice, readOffset, before, part, topicId, partition } = result;
    const after = [topicId, readOffset, before, ...(part > 0 ? [part] : [])].join();
    const rest = create(ListKeysResponseSchema, {
      readOffset: BigInt(readOffset),
      topicId: BigInt(topicId),
      nextPageToken: before === 0 ? "" : writePageToken({ list: listOf(request), after }),
      cleanOffset: BigInt(result.cleanOffset),
      keepsHistory: request.isForDeletion ? result.keepsHistory : undefined,
      beforeOffsets: request.isForDeletion ? [] : slice.befores.map(BigInt),
      partition,
    });
    return encodedOf(
      concat([...slice.runs.map(encodeConsumed), toBinary(ListKeysResponseSchema, rest)]),
    );
  },
  countRelayed: recordsAt(LIST_KEYS_RESPONSE_RECORDS_NUMBER),
};

type List = Pick<ListKeysRequest, "selector" | "isForDeletion">;

function listOf({ selector: { key, isPrefix }, isForDeletion }: List): string {
  return `${isForDeletion ? "deletable " : ""}${isPrefix ? "keys" : "key"} ${crc32(key)}`;
}

/** @throws FIELD_INVALID */
function resumedAt(message: Message): ListPosition | undefined {
  const [readOffset, before] = [Number(message.readOffset), Number(message.beforeOffset)];
  if (readOffset === 0 && before === 0) return undefined;
  if (message.pageToken !== "" || message.deletable)
    throw fieldError("read_offset", "it cannot be used together with page_token or deletable");
  if (!Number.isSafeInteger(readOffset)) throw fieldError("read_offset", "it must be below 2^53");
  if (before === 0 || before > readOffset)
    throw fieldError("before_offset", `it must be from 1 to the read_offset, ${readOffset}`);
  return { readOffset, before, part: 0 };
}

/** A caller can compute the checksum of a token, so its numbers are checked too. @throws FIELD_INVALID */
function readPlace(token: string, list: List) {
  const numbers = readPageToken(token, listOf(list)).split(",").map(Number);
  const [topicId = 0, readOffset = 0, before = 0, part = 0] = numbers;
  if (!numbers.every(Number.isSafeInteger) || topicId <= 0 || before <= 0 || before > readOffset)
    throw fieldError("page_token", "it is not a valid page token");
  return { topicId, readOffset, before, part };
}
