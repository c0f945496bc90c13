// Generated from src/sdk/read/read-page.ts by "npm run generate -- code". Do not edit.
/** The code of `readPage`, which is loaded on first use. */
import { ByteWriter } from "../../base/bytes.js";
import { FUNCTION } from "../../base/option-names.js";
import { encodeSelection } from "../../client-core/reader.js";
import { numberIn, textIn } from "../../client-core/wire.js";
import { selectionOf } from "../arguments.js";
import { checkKnown, toCount } from "../input.js";
import { CALL_OPTIONS } from "../session.js";
import { toCursor } from "./cursors.js";
import { openNamed } from "./named-partition.js";
import { checkLimit, fetchPage, isValid } from "./pages.js";
const LIMIT_DEFAULT = 100;
/** The tag of a text whose field number needs two bytes. */
const textTag = (number) => number * 8 + 2;
/** @throws {LogError} @throws {SchemaError} @throws {TypeError} */
export async function readPage(call) {
    const { options } = call;
    const known = { key: 1, keyPrefix: 1, before: 1, limit: 1, onInvalid: FUNCTION };
    checkKnown(options, { ...CALL_OPTIONS, ...known });
    const { before, limit = LIMIT_DEFAULT, partition } = options;
    checkLimit(limit);
    if (typeof before === "string")
        toCursor(before, "before");
    else if (before !== undefined)
        toCount(before, "before");
    const selection = { ...selectionOf(options), isNewestFirst: true };
    const load = async (start, size) => {
        const { records, response } = await openNamed(call.sender.topic.name, partition, (name) => {
            const request = new ByteWriter().u8(/* CONSUME_REQUEST_TOPIC_TAG */ 0x0a).text(name);
            encodeSelection(request, selection);
            if (typeof start === "number")
                request.u8(/* CONSUME_REQUEST_OFFSET_TAG */ 0x10).varint(start);
            else if (start)
                request.varint(textTag(/* CONSUME_REQUEST_CURSOR_NUMBER */ 17)).text(start);
            request.u8(/* CONSUME_REQUEST_MAX_RECORDS_TAG */ 0x38).varint(size);
            return fetchPage(call, "LogService/Consume", request.finish());
        });
        const isLast = numberIn(response, /* CONSUME_RESPONSE_AT_END_NUMBER */ 17 * 8) === 1;
        const older = isLast ? undefined : textIn(response, textTag(/* CONSUME_RESPONSE_CURSOR_NUMBER */ 16));
        return { records, response, older };
    };
    let page = await load(before, limit);
    const cursor = textIn(page.response, textTag(/* CONSUME_RESPONSE_START_CURSOR_NUMBER */ 18));
    const records = [];
    for (;;) {
        for (const record of page.records)
            if (await isValid(call, record))
                records.push(record);
        call.signal.throwIfAborted();
        const { older } = page;
        if (older === undefined || records.length === limit)
            return { records, older, cursor };
        page = await load(older, limit - records.length);
    }
}
