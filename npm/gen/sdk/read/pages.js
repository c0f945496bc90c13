// Generated from src/sdk/read/pages.ts by "npm run generate -- code". Do not edit.
/** What lists of keys and `readPage` share: calls whose responses have the records of a ConsumeResponse. */
import { ConsumedRecord } from "../../client-core/consumed-record.js";
import { ReadMessage } from "../../client-core/reader.js";
import { splitFields } from "../../client-core/wire.js";
import { invalid } from "../input.js";
import { addData } from "../values/schema.js";
import { Received } from "../values/values.js";
import { retrier } from "./retrier.js";
export const PAGE_RECORDS_MAX = 1_000;
/** @throws {TypeError} */
export function checkLimit(limit) {
    if (!(Number.isInteger(limit) && limit >= 1 && limit <= PAGE_RECORDS_MAX))
        throw invalid(limit, "limit", `an integer from 1 to ${PAGE_RECORDS_MAX}`);
}
/** @throws {LogError} */
export async function fetchPage({ log, signal }, method, request) {
    const response = await retrier(log, signal)(() => log.calls.call(method, request, signal));
    const message = new ReadMessage(splitFields(response));
    const records = [];
    message.forEachRecord(new ConsumedRecord(), (record) => records.push(new Received(record, record.partition ?? message.partition)) > 0);
    return { records, response };
}
/** Applies the topic's schema. @returns false if the record is to be skipped @throws {SchemaError} */
export async function isValid({ schema, options }, record) {
    const error = schema && (await addData(schema, record));
    if (error === undefined)
        return true;
    if (options.onInvalid === undefined)
        throw error;
    await options.onInvalid(error);
    return false;
}
