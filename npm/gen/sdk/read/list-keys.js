// Generated from src/sdk/read/list-keys.ts by "npm run generate -- code". Do not edit.
/** The code of `listKeys`, which is loaded on first use. */
import { ByteWriter } from "../../base/bytes.js";
import { FUNCTION, STRING } from "../../base/option-names.js";
import { ASCENDING } from "../../client-core/reader.js";
import { textIn } from "../../client-core/wire.js";
import { selectionOf, toKey } from "../arguments.js";
import { checkKnown, invalid, toFlag } from "../input.js";
import { CALL_OPTIONS } from "../session.js";
import { openNamed } from "./named-partition.js";
import { checkLimit, fetchPage, isValid, PAGE_RECORDS_MAX } from "./pages.js";
/** The first page of a list without a limit is small, because the caller may need only its first keys. */
const FIRST_KEYS = 100;
const SHOWN_CHARACTERS_MAX = 40;
const OPTIONS = {
    ...CALL_OPTIONS,
    keyPrefix: 1,
    order: 1,
    startAfter: 1,
    omitValues: 1,
    limit: 1,
    pageToken: STRING,
    onInvalid: FUNCTION,
};
/** @throws {LogError} @throws {TypeError} */
export async function listKeys(call) {
    const { options } = call;
    checkKnown(options, OPTIONS);
    const { limit, omitValues, pageToken, partition } = options;
    if (limit !== undefined)
        checkLimit(limit);
    if (pageToken === "")
        throw invalidToken(pageToken);
    const head = encodeOptions(options);
    const load = async (token, size) => {
        const { records, response } = await openNamed(call.sender.topic.name, partition, (name) => {
            const request = new ByteWriter().u8(/* LIST_KEYS_REQUEST_TOPIC_TAG */ 0x0a).text(name).raw(head);
            request.u8(/* LIST_KEYS_REQUEST_PAGE_SIZE_TAG */ 0x18).varint(size);
            request.u8(/* LIST_KEYS_REQUEST_PAGE_TOKEN_TAG */ 0x22).text(token);
            return fetchPage(call, "LogService/ListKeys", request.finish());
        });
        const cursor = textIn(response, /* LIST_KEYS_RESPONSE_CURSOR_TAG */ 0x42);
        return { records, cursor, token: textIn(response, /* LIST_KEYS_RESPONSE_NEXT_PAGE_TOKEN_TAG */ 0x2a) };
    };
    let page = await load(pageToken ?? "", limit ?? FIRST_KEYS).catch((error) => {
        throw error?.metadata?.["field"] === "page_token" ? invalidToken(pageToken) : error;
    });
    const { cursor } = page;
    /** @param size of the next page, if one is needed */
    const take = async (size = PAGE_RECORDS_MAX) => {
        for (;;) {
            call.signal.throwIfAborted();
            const record = page.records.shift();
            if (record === undefined) {
                if (page.token === "")
                    return undefined;
                page = await load(page.token, size);
            }
            else if (omitValues || (await isValid(call, record)))
                return record;
        }
    };
    if (limit === undefined)
        return listOf(cursor, take);
    const records = [];
    while (records.length < limit) {
        const record = await take(limit - records.length);
        if (record === undefined)
            break;
        records.push(record);
    }
    return { ...listOf(cursor, async () => records.shift()), nextPageToken: page.token || undefined };
}
/** The fields that the requests for all pages have. @throws {TypeError} */
function encodeOptions(options) {
    const { omitValues = false, order = "newest", startAfter } = options;
    if (order !== "newest" && order !== "key")
        throw invalid(order, "order", '"newest" or "key"');
    const writer = new ByteWriter().u8(/* LIST_KEYS_REQUEST_KEY_PREFIX_TAG */ 0x12);
    writer.sized(selectionOf(options).key);
    if (toFlag(omitValues, "omitValues"))
        writer.u8(/* LIST_KEYS_REQUEST_OMIT_VALUES_TAG */ 0x38).u8(1);
    if (order === "key")
        writer.u8(/* LIST_KEYS_REQUEST_ORDER_TAG */ 0x60).u8(ASCENDING);
    if (startAfter !== undefined)
        writer.u8(/* LIST_KEYS_REQUEST_START_AFTER_TAG */ 0x6a).sized(toKey(startAfter));
    return writer.finish();
}
function invalidToken(token = "") {
    const shown = token.slice(0, SHOWN_CHARACTERS_MAX);
    return invalid(shown, "pageToken", "the whole nextPageToken of a list with the same options");
}
function listOf(cursor, take) {
    return {
        cursor,
        async *[Symbol.asyncIterator]() {
            for (let record = await take(); record; record = await take())
                yield record;
        },
    };
}
