/** Lists dead letters and waiting jobs. These calls use the binary encoding, so that their records are decoded like all others. */
import { ByteWriter, EMPTY_BYTES } from "../../base/bytes.ts";
import { ConsumedRecord } from "../../client-core/consumed-record.ts";
import { contentsOf, FieldCursor, numberIn, textIn } from "../../client-core/wire.ts";
import {
  ASIDE_RECORD_ATTEMPTS_TAG,
  ASIDE_RECORD_DUE_TIME_UNIX_US_TAG,
  ASIDE_RECORD_FAIL_TIME_UNIX_US_TAG,
  ASIDE_RECORD_IDENTITY_TAG,
  ASIDE_RECORD_MEMBER_TAG,
  ASIDE_RECORD_OFFSET_TAG,
  ASIDE_RECORD_PARTITION_TAG,
  ASIDE_RECORD_REASON_TAG,
  ASIDE_RECORD_RECORD_TAG,
  DELAYED_RECORD_DUE_TIME_UNIX_US_TAG,
  DELAYED_RECORD_IDENTITY_TAG,
  LIST_ASIDE_REQUEST_GROUP_TAG,
  LIST_ASIDE_REQUEST_INCLUDE_PARTITIONS_TAG,
  LIST_ASIDE_REQUEST_INCLUDE_RECORDS_TAG,
  LIST_ASIDE_REQUEST_PAGE_SIZE_TAG,
  LIST_ASIDE_REQUEST_PAGE_TOKEN_TAG,
  LIST_ASIDE_REQUEST_TOPIC_TAG,
  LIST_ASIDE_RESPONSE_NEXT_PAGE_TOKEN_TAG,
  LIST_ASIDE_RESPONSE_RECORDS_TAG,
} from "../../gen/fields.ts";
import { Received } from "../values/values.ts";
import type { AdminCalls } from "./calls.ts";
import type { DeadLetter, DelayedJob, RetryingJob } from "./types.ts";

const PAGE_SIZE = 1_000;

/** Returns the encoded items of a list. The three methods use the same tags for the fields that they share. @throws {LogError} */
export async function listJobs(
  calls: AdminCalls,
  method: "ListAside" | "ListRetrying" | "ListDelayed",
  { topic, group }: { readonly topic: string; readonly group?: string },
  limit: number,
): Promise<Uint8Array[]> {
  const items: Uint8Array[] = [];
  let pageToken: Uint8Array = EMPTY_BYTES;
  while (items.length < limit) {
    const request = new ByteWriter().u8(LIST_ASIDE_REQUEST_TOPIC_TAG).text(topic);
    if (group !== undefined) request.u8(LIST_ASIDE_REQUEST_GROUP_TAG).text(group);
    request.u8(LIST_ASIDE_REQUEST_PAGE_SIZE_TAG).varint(Math.min(PAGE_SIZE, limit - items.length));
    request.u8(LIST_ASIDE_REQUEST_PAGE_TOKEN_TAG).sized(pageToken);
    request.u8(LIST_ASIDE_REQUEST_INCLUDE_RECORDS_TAG).u8(1);
    if (method === "ListAside") request.u8(LIST_ASIDE_REQUEST_INCLUDE_PARTITIONS_TAG).u8(1);
    const page = await calls.send(`GroupService/${method}`, request.finish(), "proto", true);
    items.push(...contentsOf(page, LIST_ASIDE_RESPONSE_RECORDS_TAG));
    pageToken = contentsOf(page, LIST_ASIDE_RESPONSE_NEXT_PAGE_TOKEN_TAG)[0] ?? EMPTY_BYTES;
    if (pageToken.length === 0) break;
  }
  return items;
}

export function decodeLetter(message: Uint8Array): DeadLetter {
  const failTime = timeIn(message, ASIDE_RECORD_FAIL_TIME_UNIX_US_TAG);
  const member = textIn(message, ASIDE_RECORD_MEMBER_TAG);
  return {
    ...decodeRecord(message, ASIDE_RECORD_IDENTITY_TAG),
    attempts: numberIn(message, ASIDE_RECORD_ATTEMPTS_TAG),
    reason: textIn(message, ASIDE_RECORD_REASON_TAG),
    ...(failTime.getTime() > 0 && { failTime }),
    ...(member !== "" && { member }),
  };
}

export function decodeRetrying(message: Uint8Array): RetryingJob {
  return { ...decodeLetter(message), dueTime: timeIn(message, ASIDE_RECORD_DUE_TIME_UNIX_US_TAG) };
}

export function decodeDelayed(message: Uint8Array): DelayedJob {
  return {
    ...decodeRecord(message, DELAYED_RECORD_IDENTITY_TAG),
    dueTime: timeIn(message, DELAYED_RECORD_DUE_TIME_UNIX_US_TAG),
  };
}

function timeIn(message: Uint8Array, tag: number): Date {
  return new Date(Math.ceil(numberIn(message, tag) / 1_000));
}

function decodeRecord(message: Uint8Array, identityTag: number) {
  const field = new FieldCursor();
  field.reset(message);
  let partition: number | undefined;
  while (field.next())
    if (field.tag === ASIDE_RECORD_PARTITION_TAG) partition = field.safeInteger();
  const [record] = contentsOf(message, ASIDE_RECORD_RECORD_TAG).map((bytes) => {
    const consumed = new ConsumedRecord();
    consumed.decode(bytes, 0, bytes.length);
    return new Received(consumed, partition);
  });
  const origin = Number.parseInt(textIn(message, identityTag), 10);
  if (record && origin < (partition ?? 0)) record.originalPartition = origin;
  return {
    offset: numberIn(message, ASIDE_RECORD_OFFSET_TAG),
    ...(partition !== undefined && { partition }),
    record,
  };
}
