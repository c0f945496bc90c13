// Generated from src/sdk/admin/job-lists.ts by "npm run generate -- code". Do not edit.
/** Lists dead letters and waiting jobs. These calls use the binary encoding, so that their records are decoded like all others. */
import { ByteWriter, EMPTY_BYTES } from "../../base/bytes.js";
import { ConsumedRecord } from "../../client-core/consumed-record.js";
import { contentsOf, FieldCursor, numberIn, textIn } from "../../client-core/wire.js";
import { Received } from "../values/values.js";
const PAGE_SIZE = 1_000;
/** Returns the encoded items of a list. The three methods use the same tags for the fields that they share. @throws {LogError} */
export async function listJobs(calls, method, { topic, group }, limit) {
    const items = [];
    let pageToken = EMPTY_BYTES;
    while (items.length < limit) {
        const request = new ByteWriter().u8(/* LIST_ASIDE_REQUEST_TOPIC_TAG */ 0x0a).text(topic);
        if (group !== undefined)
            request.u8(/* LIST_ASIDE_REQUEST_GROUP_TAG */ 0x12).text(group);
        request.u8(/* LIST_ASIDE_REQUEST_PAGE_SIZE_TAG */ 0x18).varint(Math.min(PAGE_SIZE, limit - items.length));
        request.u8(/* LIST_ASIDE_REQUEST_PAGE_TOKEN_TAG */ 0x22).sized(pageToken);
        request.u8(/* LIST_ASIDE_REQUEST_INCLUDE_RECORDS_TAG */ 0x28).u8(1);
        if (method === "ListAside")
            request.u8(/* LIST_ASIDE_REQUEST_INCLUDE_PARTITIONS_TAG */ 0x30).u8(1);
        const page = await calls.send(`GroupService/${method}`, request.finish(), "proto", true);
        items.push(...contentsOf(page, /* LIST_ASIDE_RESPONSE_RECORDS_TAG */ 0x0a));
        pageToken = contentsOf(page, /* LIST_ASIDE_RESPONSE_NEXT_PAGE_TOKEN_TAG */ 0x12)[0] ?? EMPTY_BYTES;
        if (pageToken.length === 0)
            break;
    }
    return items;
}
export function decodeLetter(message) {
    const failTime = timeIn(message, /* ASIDE_RECORD_FAIL_TIME_UNIX_US_TAG */ 0x30);
    const member = textIn(message, /* ASIDE_RECORD_MEMBER_TAG */ 0x3a);
    return {
        ...decodeRecord(message, /* ASIDE_RECORD_IDENTITY_TAG */ 0x52),
        attempts: numberIn(message, /* ASIDE_RECORD_ATTEMPTS_TAG */ 0x10),
        reason: textIn(message, /* ASIDE_RECORD_REASON_TAG */ 0x1a),
        ...(failTime.getTime() > 0 && { failTime }),
        ...(member !== "" && { member }),
    };
}
export function decodeRetrying(message) {
    return { ...decodeLetter(message), dueTime: timeIn(message, /* ASIDE_RECORD_DUE_TIME_UNIX_US_TAG */ 0x40) };
}
export function decodeDelayed(message) {
    return {
        ...decodeRecord(message, /* DELAYED_RECORD_IDENTITY_TAG */ 0x32),
        dueTime: timeIn(message, /* DELAYED_RECORD_DUE_TIME_UNIX_US_TAG */ 0x10),
    };
}
function timeIn(message, tag) {
    return new Date(Math.ceil(numberIn(message, tag) / 1_000));
}
function decodeRecord(message, identityTag) {
    const field = new FieldCursor();
    field.reset(message);
    let partition;
    while (field.next())
        if (field.tag === /* ASIDE_RECORD_PARTITION_TAG */ 0x28)
            partition = field.safeInteger();
    const [record] = contentsOf(message, /* ASIDE_RECORD_RECORD_TAG */ 0x22).map((bytes) => {
        const consumed = new ConsumedRecord();
        consumed.decode(bytes, 0, bytes.length);
        return new Received(consumed, partition);
    });
    const origin = Number.parseInt(textIn(message, identityTag), 10);
    if (record && origin < (partition ?? 0))
        record.originalPartition = origin;
    return {
        offset: numberIn(message, /* ASIDE_RECORD_OFFSET_TAG */ 0x08),
        ...(partition !== undefined && { partition }),
        record,
    };
}
