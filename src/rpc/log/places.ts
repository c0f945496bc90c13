import { type Cursor, parseCursor } from "../../base/cursor.ts";
import type { ConsumeRequest, ConsumeStreamRequest } from "../../gen/proglog/v1/log_service_pb.ts";
import type { End, Selection } from "../../service/log/selection.ts";
import { fieldError } from "../../service/request-errors.ts";
import { toClampedInteger, toStart } from "../fields.ts";

type Places = Pick<
  Selection,
  "topicId" | "start" | "cursor" | "cleanOffset" | "includesOpen" | "end"
>;

/** Where a read starts and ends. @throws FIELD_INVALID */
export function toPlaces(message: ConsumeRequest | ConsumeStreamRequest): Places {
  const cursor = message.cursor === "" ? undefined : toCursor(message.cursor, "cursor");
  return {
    topicId: cursor ? 0 : Number(message.topicId),
    start: cursor ? undefined : toStart(message.start),
    cursor,
    cleanOffset: cursor ? 0 : toClampedInteger(message.cleanOffset),
    includesOpen: !cursor && message.includeOpenTransactions,
    end: toEnd(message.end),
  };
}

function toEnd(end: ConsumeRequest["end"]): End | undefined {
  if (end.case === "endTimeUnixUs") return { at: "time", timeUs: toClampedInteger(end.value) };
  return end.case && { at: "cursor", cursor: toCursor(end.value, "end_cursor") };
}

function toCursor(text: string, field: string): Cursor {
  const cursor = parseCursor(text);
  if (cursor !== undefined) return cursor;
  throw fieldError(field, "it is not a valid cursor; pass the whole cursor of a response");
}
