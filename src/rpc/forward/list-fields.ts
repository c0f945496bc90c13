/* A forwarded page of one partition's keys: the reverse of `log/list-keys.ts`. */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { KeyOrder, type ListKeysResponse } from "../../gen/proglog/v1/log_service_pb.ts";
import type { ListKeysRequest, ListKeysResult } from "../../service/log/list-keys.ts";
import type { RecordSlice } from "../../service/log/slices.ts";
import { readListToken, writeListToken } from "../messages/list-token.ts";

/** @param request must have a `topicId` if it has a position */
export function toListFields(request: ListKeysRequest) {
  const { selector, bounds, position, topicId = 0 } = request;
  const place = position && {
    topicId,
    partitions: [{ ...position, cleanOffset: 0, timeUs: 0 }],
    part: position.part,
    after: bounds?.after,
  };
  return {
    [selector.isPrefix ? "keyPrefix" : "key"]: selector.key,
    pageSize: request.pageSize,
    pageToken: place ? writeListToken(request, place) : "",
    omitValues: request.omitsValues,
    deletable: request.isForDeletion,
    order: bounds ? KeyOrder.ASCENDING : KeyOrder.UNSPECIFIED,
    startAfter: bounds && !place ? bounds.after : EMPTY_BYTES,
    endBefore: bounds?.until ?? EMPTY_BYTES,
  };
}

export function toListResult(
  request: ListKeysRequest,
  response: ListKeysResponse,
  records: RecordSlice,
): ListKeysResult {
  const { nextPageToken } = response;
  const next = nextPageToken === "" ? undefined : readListToken(nextPageToken, request);
  return {
    slice: { ...records, befores: response.beforeOffsets.map(Number) },
    readOffset: Number(response.readOffset),
    before: next?.partitions[0]?.before ?? 0,
    part: next?.part ?? 0,
    after: next?.after,
    topicId: Number(response.topicId),
    partition: response.partition,
    cleanOffset: Number(response.cleanOffset),
    keepsHistory: response.keepsHistory === true,
  };
}
