/** The code of `readPage`, which is loaded on first use. */

import { ByteWriter } from "../../base/bytes.ts";
import { FUNCTION } from "../../base/option-names.ts";
import { encodeSelection } from "../../client-core/reader.ts";
import { numberIn, textIn } from "../../client-core/wire.ts";
import {
  CONSUME_REQUEST_CURSOR_NUMBER,
  CONSUME_REQUEST_MAX_RECORDS_TAG,
  CONSUME_REQUEST_OFFSET_TAG,
  CONSUME_REQUEST_TOPIC_TAG,
  CONSUME_RESPONSE_AT_END_NUMBER,
  CONSUME_RESPONSE_CURSOR_NUMBER,
  CONSUME_RESPONSE_START_CURSOR_NUMBER,
} from "../../gen/fields.ts";
import { selectionOf } from "../arguments.ts";
import { checkKnown, toCount } from "../input.ts";
import { CALL_OPTIONS, type TopicCall } from "../session.ts";
import type { LogRecord, Page, PageOptions } from "../types.ts";
import { toCursor } from "./cursors.ts";
import { openNamed } from "./named-partition.ts";
import { checkLimit, fetchPage, isValid } from "./pages.ts";

const LIMIT_DEFAULT = 100;

/** The tag of a text whose field number needs two bytes. */
const textTag = (number: number) => number * 8 + 2;

/** @throws {LogError} @throws {SchemaError} @throws {TypeError} */
export async function readPage(call: TopicCall<PageOptions>): Promise<Page> {
  const { options } = call;
  const known = { key: 1, keyPrefix: 1, before: 1, limit: 1, onInvalid: FUNCTION } as const;
  checkKnown(options, { ...CALL_OPTIONS, ...known });
  const { before, limit = LIMIT_DEFAULT, partition } = options;
  checkLimit(limit);
  if (typeof before === "string") toCursor(before, "before");
  else if (before !== undefined) toCount(before, "before");
  const selection = { ...selectionOf(options), isNewestFirst: true };
  const load = async (start: string | number | undefined, size: number) => {
    const { records, response } = await openNamed(call.sender.topic.name, partition, (name) => {
      const request = new ByteWriter().u8(CONSUME_REQUEST_TOPIC_TAG).text(name);
      encodeSelection(request, selection);
      if (typeof start === "number") request.u8(CONSUME_REQUEST_OFFSET_TAG).varint(start);
      else if (start) request.varint(textTag(CONSUME_REQUEST_CURSOR_NUMBER)).text(start);
      request.u8(CONSUME_REQUEST_MAX_RECORDS_TAG).varint(size);
      return fetchPage(call, "LogService/Consume", request.finish());
    });
    const isLast = numberIn(response, CONSUME_RESPONSE_AT_END_NUMBER * 8) === 1;
    const older = isLast ? undefined : textIn(response, textTag(CONSUME_RESPONSE_CURSOR_NUMBER));
    return { records, response, older };
  };
  let page = await load(before, limit);
  const cursor = textIn(page.response, textTag(CONSUME_RESPONSE_START_CURSOR_NUMBER));
  const records: LogRecord[] = [];
  for (;;) {
    for (const record of page.records) if (await isValid(call, record)) records.push(record);
    call.signal.throwIfAborted();
    const { older } = page;
    if (older === undefined || records.length === limit) return { records, older, cursor };
    page = await load(older, limit - records.length);
  }
}
