// Generated from src/sdk/append/record-options.ts by "npm run generate -- code". Do not edit.
/** The IDs, due times and times to live of records in a request, and the duplicates in its response. */
import { ByteWriter, concat } from "../../base/bytes.js";
import { writeOptions } from "../../client-core/produce-request.js";
import { encodeTtl, TTL_MS_MAX } from "../../client-core/records.js";
import { contentsOf, encodeDuration, FieldCursor, numberIn } from "../../client-core/wire.js";
import { invalid, toMs, toName } from "../input.js";
const ID_LENGTH_MAX = 256;
export const NOTHING_APPENDED = {
    count: 0,
    firstOffset: undefined,
    lastOffset: undefined,
};
/**
 * Encodes a RecordOptions message without its index.
 * @param own the options on the record @param given those of the call, which take precedence
 * @returns undefined if there are no options
 * @throws {TypeError}
 */
export function encodeOptions(own, given) {
    if (own === undefined && given === undefined)
        return undefined;
    const id = given?.id === undefined ? own?.id : given.id;
    const hasDue = given?.delay !== undefined || given?.notBefore !== undefined;
    const { delay, notBefore } = (hasDue ? given : own) ?? {};
    const writer = new ByteWriter(32);
    if (id !== undefined) {
        if (toName(id, "id").length > ID_LENGTH_MAX) {
            throw new TypeError(`Cannot use an id of more than ${ID_LENGTH_MAX} characters`);
        }
        writer.u8(/* RECORD_OPTIONS_ID_TAG */ 0x12).text(id);
    }
    if (delay !== undefined && notBefore !== undefined) {
        throw new TypeError("Cannot use both delay and notBefore for one record");
    }
    if (delay !== undefined) {
        writer.u8(/* RECORD_OPTIONS_DELAY_TAG */ 0x1a).sized(encodeDuration(Math.ceil(toMs(delay, "delay"))));
    }
    if (notBefore !== undefined) {
        writer.u8(/* RECORD_OPTIONS_NOT_BEFORE_UNIX_US_TAG */ 0x20).varint(toNotBeforeUs(notBefore));
    }
    return writer.size === 0 ? undefined : writer.finish();
}
/** @param given the options of the call, which take precedence @throws {TypeError} */
export function ttlOf(parts, given) {
    const ttl = given?.ttl === undefined ? parts.options?.ttl : given.ttl;
    if (ttl === undefined)
        return undefined;
    if (parts.isDeletion || parts.key.length === 0)
        throw new TypeError("Cannot use a ttl for a tombstone or a record without a key");
    const ttlMs = Math.ceil(toMs(ttl, "ttl"));
    if (ttlMs > TTL_MS_MAX)
        throw invalid(ttl, "ttl", "at most 100,000 days, or 0 for never");
    return ttlMs;
}
/** Adds the time to live to the encoded fields: unlike the other options, it is a part of the record. @throws {TypeError} */
export function withTtl(parts, given) {
    const ttlMs = ttlOf(parts, given);
    if (ttlMs === undefined)
        return parts;
    return { ...parts, otherFields: concat([parts.otherFields, encodeTtl(ttlMs)]) };
}
/** @throws {TypeError} */
export function toNotBeforeUs(notBefore) {
    const timeUs = notBefore instanceof Date ? notBefore.getTime() * 1_000 : Number.NaN;
    if (Number.isSafeInteger(timeUs) && timeUs >= 0)
        return timeUs;
    throw invalid(notBefore, "notBefore", "a Date between the years 1970 and 2255");
}
/** The fields of a ProduceRequest that follow these records. */
export function optionFields(records) {
    const request = new ByteWriter(32);
    for (const [index, { options }] of records.entries()) {
        if (options?.length)
            writeOptions(request, index, options);
    }
    return request.bytes;
}
/** The result of each of the `count` records of a batch. */
export function resultsOf({ firstOffset, time, answer }, count, partition) {
    const duplicates = duplicatesIn(answer);
    // The original may be in the partition that its key had before the topic grew.
    const places = duplicates.size > 0 ? contentsOf(answer, /* PRODUCE_RESPONSE_RECORDS_TAG */ 0x52) : [];
    let nextOffset = firstOffset;
    return Array.from({ length: count }, (_, index) => {
        const offset = duplicates.get(index);
        if (offset !== undefined) {
            const place = places[index];
            const home = place ? numberIn(place, /* PRODUCED_RECORD_PARTITION_TAG */ 0x08) : partition;
            return { offset, time, isDuplicate: true, ...(home !== undefined && { partition: home }) };
        }
        const own = nextOffset;
        nextOffset += 1;
        return partition === undefined ? { offset: own, time } : { offset: own, time, partition };
    });
}
/** Adds a batch of `recordCount` records to the result of the batches before it. */
export function withBatch(before, { firstOffset, answer }, recordCount) {
    const count = recordCount - duplicatesIn(answer).size;
    const duplicateCount = (before.duplicateCount ?? 0) + recordCount - count;
    return {
        count: before.count + count,
        firstOffset: before.firstOffset ?? (count > 0 ? firstOffset : undefined),
        lastOffset: count > 0 ? firstOffset + count - 1 : before.lastOffset,
        ...(duplicateCount > 0 && { duplicateCount }),
    };
}
/** Maps the index of each record that was not appended to the offset of the first record with its ID. */
function duplicatesIn(answer) {
    const duplicates = new Map();
    const field = new FieldCursor();
    field.reset(answer);
    while (field.next()) {
        if (field.tag !== /* PRODUCE_RESPONSE_DUPLICATE_RECORDS_TAG */ 0x3a)
            continue;
        const item = answer.subarray(field.start, field.end);
        const index = numberIn(item, /* DUPLICATE_RECORD_INDEX_TAG */ 0x08);
        duplicates.set(index, numberIn(item, /* DUPLICATE_RECORD_OFFSET_TAG */ 0x10));
    }
    return duplicates;
}
