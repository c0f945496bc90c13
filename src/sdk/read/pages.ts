/** What lists of keys and `readPage` share: calls whose responses have the records of a ConsumeResponse. */

import { ConsumedRecord } from "../../client-core/consumed-record.ts";
import { ReadMessage } from "../../client-core/reader.ts";
import { splitFields } from "../../client-core/wire.ts";
import { invalid } from "../input.ts";
import type { TopicCall } from "../session.ts";
import type { InvalidOption, InvalidRecord, LogRecord } from "../types.ts";
import { addData } from "../values/schema.ts";
import { Received } from "../values/values.ts";
import { retrier } from "./retrier.ts";

export const PAGE_RECORDS_MAX = 1_000;

/** @throws {TypeError} */
export function checkLimit(limit: number): void {
  if (!(Number.isInteger(limit) && limit >= 1 && limit <= PAGE_RECORDS_MAX))
    throw invalid(limit, "limit", `an integer from 1 to ${PAGE_RECORDS_MAX}`);
}

/** @throws {LogError} */
export async function fetchPage({ log, signal }: TopicCall, method: string, request: Uint8Array) {
  const response = await retrier(log, signal)(() => log.calls.call(method, request, signal));
  const message = new ReadMessage(splitFields(response));
  const records: LogRecord[] = [];
  message.forEachRecord(
    new ConsumedRecord(),
    (record) => records.push(new Received(record, record.partition ?? message.partition)) > 0,
  );
  return { records, response };
}

/** Applies the topic's schema. @returns false if the record is to be skipped @throws {SchemaError} */
export async function isValid(
  { schema, options }: TopicCall<InvalidOption>,
  record: LogRecord,
): Promise<boolean> {
  const error = schema && (await addData(schema, record));
  if (error === undefined) return true;
  if (options.onInvalid === undefined) throw error;
  await options.onInvalid(error as InvalidRecord);
  return false;
}
