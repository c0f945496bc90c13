import { ByteWriter, varintSize } from "../../base/bytes.ts";
import {
  LIST_KEYS_RESPONSE_BEFORE_OFFSETS_TAG,
  LIST_KEYS_RESPONSE_CLEAN_OFFSET_TAG,
  LIST_KEYS_RESPONSE_CURSOR_TAG,
  LIST_KEYS_RESPONSE_KEEPS_HISTORY_TAG,
  LIST_KEYS_RESPONSE_NEXT_PAGE_TOKEN_TAG,
  LIST_KEYS_RESPONSE_PARTITION_TAG,
  LIST_KEYS_RESPONSE_READ_OFFSET_TAG,
  LIST_KEYS_RESPONSE_RECORDS_NUMBER,
  LIST_KEYS_RESPONSE_TOPIC_ID_TAG,
} from "../../gen/fields.ts";
import {
  KeyOrder,
  ListKeysRequestSchema,
  type ListKeysRequest as Message,
} from "../../gen/proglog/v1/log_service_pb.ts";
import type { ListKeysRequest, ListKeysResult, ListPosition } from "../../service/log/list-keys.ts";
import type { KeyBounds } from "../../service/log/ordered-page.ts";
import type { MeasuredRun } from "../../service/log/slices.ts";
import { LIST_ALL_KEYS, type WholeListResult } from "../../service/log/whole/list-keys.ts";
import { fieldError } from "../../service/request-errors.ts";
import { checkKnownFields, readRequest } from "../check-request.ts";
import { toConsistency, toKeySelector } from "../fields.ts";
import { cursorOfList, readListToken, writeListToken } from "../messages/list-token.ts";
import type { Encoded, UnaryMethod } from "../method.ts";
import { recordsAt } from "../record-count.ts";
import { encodeWithRecords, sizesFor } from "./responses.ts";

/** LogService.ListKeys. */
export const LIST_KEYS_METHOD: UnaryMethod<ListKeysRequest, ListKeysResult | WholeListResult> = {
  kind: "unary",
  operation: LIST_ALL_KEYS,
  decode(body, call) {
    const message = readRequest(ListKeysRequestSchema, body);
    // Ignoring a filter would list more keys than the caller means, and it may go on to delete them.
    checkKnownFields(ListKeysRequestSchema, message);
    const { topic, pageSize, pageToken, deletable } = message;
    const selector = toKeySelector(message);
    const bounds = boundsOf(message);
    const list = { selector, isForDeletion: deletable, bounds };
    const resumed = resumedAt(message);
    if (deletable && selector.key.length === 0)
      throw fieldError("key_prefix", "a key or a prefix is required when deletable is set");
    const place = pageToken === "" ? undefined : readListToken(pageToken, list);
    const first = place?.partitions[0];
    const onePartition = deletable || resumed !== undefined;
    return {
      ...list,
      topic,
      // Only an ordinary list continues after a growth, which changes the topic's ID.
      topicId: (onePartition ? place?.topicId : undefined) ?? Number(message.topicId),
      onePartition,
      consistency: toConsistency(message.consistency),
      pageSize,
      place,
      position: resumed ?? (first && { ...first, part: place?.part ?? 0 }),
      bounds: bounds && { ...bounds, after: place?.after ?? bounds.after },
      omitsValues: message.omitValues,
      sizes: sizesFor(call),
    };
  },
  encode: (result, request) =>
    "slice" in result ? encodeOne(result, request) : encodeWhole(result, request),
  countRelayed: recordsAt(LIST_KEYS_RESPONSE_RECORDS_NUMBER),
};

function encodeOne(result: ListKeysResult, request: ListKeysRequest): Encoded {
  const { slice, readOffset, before, part, after, topicId, partition } = result;
  const cleanOffset = request.place?.partitions[0]?.cleanOffset ?? result.cleanOffset;
  const partitions = [{ readOffset, cleanOffset, before, timeUs: 0 }];
  const place = { topicId, partitions, part, after };
  return encodePage(slice.runs, {
    readOffset,
    topicId,
    nextPageToken: before === 0 ? "" : writeListToken(request, place),
    cleanOffset: result.cleanOffset,
    // Without the clean offset of the first page, a read would not notice that listed keys are trimmed.
    cursor: cleanOffset === 0 ? "" : cursorOfList(place),
    keepsHistory: request.isForDeletion ? result.keepsHistory : undefined,
    beforeOffsets: request.isForDeletion ? undefined : slice.befores,
    partition,
  });
}

function encodeWhole(result: WholeListResult, request: ListKeysRequest): Encoded {
  const { records, topicId, place, hasMore } = result;
  return encodePage(records, {
    topicId,
    nextPageToken: hasMore ? writeListToken(request, place) : "",
    cursor: cursorOfList(place),
  });
}

/** The fields of a `ListKeysResponse` other than its records. */
interface PageFields {
  readonly readOffset?: number;
  readonly topicId: number;
  readonly nextPageToken: string;
  readonly keepsHistory?: boolean | undefined;
  readonly beforeOffsets?: readonly number[] | undefined;
  readonly cursor: string;
  readonly cleanOffset?: number;
  readonly partition?: number | undefined;
}

/** Shared by all calls, which are synchronous. */
const rest = new ByteWriter();

/** `ListKeysResponse.records` has the same tag as `ConsumeResponse.records`. */
function encodePage(records: readonly MeasuredRun[], fields: PageFields): Encoded {
  const { readOffset, topicId, nextPageToken, keepsHistory, beforeOffsets = [] } = fields;
  const { cursor, cleanOffset, partition } = fields;
  rest.reset();
  if (readOffset) rest.u8(LIST_KEYS_RESPONSE_READ_OFFSET_TAG).varint(readOffset);
  if (topicId) rest.u8(LIST_KEYS_RESPONSE_TOPIC_ID_TAG).varint(topicId);
  if (nextPageToken) rest.u8(LIST_KEYS_RESPONSE_NEXT_PAGE_TOKEN_TAG).text(nextPageToken);
  if (keepsHistory !== undefined)
    rest.u8(LIST_KEYS_RESPONSE_KEEPS_HISTORY_TAG).varint(Number(keepsHistory));
  if (beforeOffsets.length > 0) {
    const byteLength = beforeOffsets.reduce((sum, offset) => sum + varintSize(offset), 0);
    rest.u8(LIST_KEYS_RESPONSE_BEFORE_OFFSETS_TAG).varint(byteLength);
    for (const offset of beforeOffsets) rest.varint(offset);
  }
  if (cursor) rest.u8(LIST_KEYS_RESPONSE_CURSOR_TAG).text(cursor);
  if (cleanOffset) rest.u8(LIST_KEYS_RESPONSE_CLEAN_OFFSET_TAG).varint(cleanOffset);
  if (partition !== undefined) rest.u8(LIST_KEYS_RESPONSE_PARTITION_TAG).varint(partition);
  return encodeWithRecords(records, rest.bytes);
}

/** Undefined unless the list is in the order of the keys. @throws FIELD_INVALID */
function boundsOf(message: Message): KeyBounds | undefined {
  const { startAfter: after, endBefore: until } = message;
  if (message.order !== KeyOrder.ASCENDING) {
    if (after.length === 0 && until.length === 0) return undefined;
    const field = after.length > 0 ? "start_after" : "end_before";
    throw fieldError(field, "it requires the order KEY_ORDER_ASCENDING");
  }
  if (message.deletable || message.readOffset > 0n || message.beforeOffset > 0n)
    throw fieldError(
      "order",
      "it cannot be ascending with deletable, read_offset or before_offset",
    );
  return { after, until };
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
