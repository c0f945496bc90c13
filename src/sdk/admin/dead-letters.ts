/** Lists dead letters. This call uses the binary encoding, so that their records are decoded like all others. */
import { ByteWriter, EMPTY_BYTES } from "../../base/bytes.ts";
import { ConsumedRecord } from "../../client-core/consumed-record.ts";
import { contentsOf, FieldCursor, numberIn } from "../../client-core/wire.ts";
import {
  ASIDE_RECORD_ATTEMPTS_TAG,
  ASIDE_RECORD_OFFSET_TAG,
  ASIDE_RECORD_PARTITION_TAG,
  ASIDE_RECORD_REASON_TAG,
  ASIDE_RECORD_RECORD_TAG,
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
import type { DeadLetter } from "./types.ts";

const PAGE_SIZE = 1_000;

/** @throws {LogError} */
export async function listDeadLetters(
  calls: AdminCalls,
  { topic, group }: { readonly topic: string; readonly group: string },
  limit: number,
): Promise<DeadLetter[]> {
  const letters: DeadLetter[] = [];
  let pageToken: Uint8Array = EMPTY_BYTES;
  while (letters.length < limit) {
    const request = new ByteWriter().u8(LIST_ASIDE_REQUEST_TOPIC_TAG).text(topic);
    request.u8(LIST_ASIDE_REQUEST_GROUP_TAG).text(group);
    request
      .u8(LIST_ASIDE_REQUEST_PAGE_SIZE_TAG)
      .varint(Math.min(PAGE_SIZE, limit - letters.length));
    request.u8(LIST_ASIDE_REQUEST_PAGE_TOKEN_TAG).sized(pageToken);
    request.u8(LIST_ASIDE_REQUEST_INCLUDE_RECORDS_TAG).u8(1);
    request.u8(LIST_ASIDE_REQUEST_INCLUDE_PARTITIONS_TAG).u8(1);
    const page = await calls.send("GroupService/ListAside", request.finish(), "proto", true);
    letters.push(...contentsOf(page, LIST_ASIDE_RESPONSE_RECORDS_TAG).map(decodeLetter));
    pageToken = contentsOf(page, LIST_ASIDE_RESPONSE_NEXT_PAGE_TOKEN_TAG)[0] ?? EMPTY_BYTES;
    if (pageToken.length === 0) break;
  }
  return letters;
}

function decodeLetter(message: Uint8Array): DeadLetter {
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
  return {
    offset: numberIn(message, ASIDE_RECORD_OFFSET_TAG),
    ...(partition !== undefined && { partition }),
    attempts: numberIn(message, ASIDE_RECORD_ATTEMPTS_TAG),
    reason: new TextDecoder().decode(contentsOf(message, ASIDE_RECORD_REASON_TAG)[0]),
    record,
  };
}
