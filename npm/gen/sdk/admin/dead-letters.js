// Generated from src/sdk/admin/dead-letters.ts by "npm run generate". Do not edit.
/** Lists dead letters. This call uses the binary encoding, so that their records are decoded like all others. */
import { ByteWriter, EMPTY_BYTES } from "../../base/bytes.js";
import { ConsumedRecord } from "../../client-core/consumed-record.js";
import { contentsOf, FieldCursor, numberIn } from "../../client-core/wire.js";
import { Received } from "../values/values.js";
const PAGE_SIZE = 1_000;
/** @throws {LogError} */
export async function listDeadLetters(calls, { topic, group }, limit) {
    const letters = [];
    let pageToken = EMPTY_BYTES;
    while (letters.length < limit) {
        const request = new ByteWriter().u8(/* LIST_ASIDE_REQUEST_TOPIC_TAG */ 0x0a).text(topic);
        request.u8(/* LIST_ASIDE_REQUEST_GROUP_TAG */ 0x12).text(group);
        request
            .u8(/* LIST_ASIDE_REQUEST_PAGE_SIZE_TAG */ 0x18)
            .varint(Math.min(PAGE_SIZE, limit - letters.length));
        request.u8(/* LIST_ASIDE_REQUEST_PAGE_TOKEN_TAG */ 0x22).sized(pageToken);
        request.u8(/* LIST_ASIDE_REQUEST_INCLUDE_RECORDS_TAG */ 0x28).u8(1);
        request.u8(/* LIST_ASIDE_REQUEST_INCLUDE_PARTITIONS_TAG */ 0x30).u8(1);
        const page = await calls.send("GroupService/ListAside", request.finish(), "proto", true);
        letters.push(...contentsOf(page, /* LIST_ASIDE_RESPONSE_RECORDS_TAG */ 0x0a).map(decodeLetter));
        pageToken = contentsOf(page, /* LIST_ASIDE_RESPONSE_NEXT_PAGE_TOKEN_TAG */ 0x12)[0] ?? EMPTY_BYTES;
        if (pageToken.length === 0)
            break;
    }
    return letters;
}
function decodeLetter(message) {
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
    return {
        offset: numberIn(message, /* ASIDE_RECORD_OFFSET_TAG */ 0x08),
        ...(partition !== undefined && { partition }),
        attempts: numberIn(message, /* ASIDE_RECORD_ATTEMPTS_TAG */ 0x10),
        reason: new TextDecoder().decode(contentsOf(message, /* ASIDE_RECORD_REASON_TAG */ 0x1a)[0]),
        record,
    };
}
