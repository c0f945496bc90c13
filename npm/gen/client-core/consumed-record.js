// Generated from src/client-core/consumed-record.ts by "npm run generate -- code". Do not edit.
import { concat, EMPTY_BYTES } from "../base/bytes.js";
import { contentsOf, decodeDuration, FieldCursor, int64At, numberIn } from "./wire.js";
const MAIN_TAGS = [
    /* RECORD_KEY_TAG */ 0x0a,
    /* RECORD_VALUE_TAG */ 0x12,
    /* RECORD_HEADERS_TAG */ 0x1a,
    /* RECORD_DELETION_TAG */ 0x28,
];
const TTL_TAG = /* RECORD_TTL_NUMBER */ 1701 * 8 + 2;
const DELETION_CAUSE_TAG = /* RECORD_DELETION_CAUSE_NUMBER */ 1702 * 8;
/** `DeletionCause.EXPIRY`. The library does not load the generated messages. */
const EXPIRY = 2;
/** The other fields that the functions of this file decode. */
export const DECODED_TAGS = [/* RECORD_CLIENT_TIME_UNIX_US_TAG */ 0x20, TTL_TAG, DELETION_CAUSE_TAG];
const UTF8 = new TextDecoder("utf-8", { ignoreBOM: true });
/**
 * One record as it came, its parts as places in `bytes`. One object is filled
 * again and again: take from it what is to be kept.
 */
export class ConsumedRecord {
    bytes = new Uint8Array(0);
    offset = 0;
    /** Microseconds since 1970. */
    appendTimeUs = 0;
    /** Set only in a response that covers several partitions. */
    partition;
    keyStart = 0;
    keyEnd = 0;
    valueStart = 0;
    valueEnd = 0;
    #recordStart = 0;
    #recordEnd = 0;
    #cursor = new FieldCursor();
    /**
     * Fills this from the ConsumedRecord message in `bytes[start, end)`.
     * @throws {MalformedBytesError} when it is none.
     */
    decode(bytes, start, end) {
        this.bytes = bytes;
        this.offset = 0;
        this.appendTimeUs = 0;
        this.partition = undefined;
        this.#recordStart = 0;
        this.#recordEnd = 0;
        this.keyStart = 0;
        this.keyEnd = 0;
        this.valueStart = 0;
        this.valueEnd = 0;
        const cursor = this.#cursor;
        cursor.reset(bytes, start, end);
        while (cursor.next()) {
            if (cursor.tag === /* CONSUMED_RECORD_OFFSET_TAG */ 0x08)
                this.offset = cursor.safeInteger();
            else if (cursor.tag === /* CONSUMED_RECORD_APPEND_TIME_UNIX_US_TAG */ 0x10)
                this.appendTimeUs = cursor.safeInteger();
            else if (cursor.tag === /* CONSUMED_RECORD_RECORD_TAG */ 0x1a) {
                this.#recordStart = cursor.start;
                this.#recordEnd = cursor.end;
            }
            else if (cursor.tag === /* CONSUMED_RECORD_PARTITION_TAG */ 0x30)
                this.partition = cursor.safeInteger();
        }
        this.#recordCursor();
        while (cursor.next()) {
            if (cursor.tag === /* RECORD_VALUE_TAG */ 0x12) {
                this.valueStart = cursor.start;
                this.valueEnd = cursor.end;
            }
            else if (cursor.tag === /* RECORD_KEY_TAG */ 0x0a) {
                this.keyStart = cursor.start;
                this.keyEnd = cursor.end;
            }
        }
    }
    get key() {
        return this.bytes.subarray(this.keyStart, this.keyEnd);
    }
    get value() {
        return this.bytes.subarray(this.valueStart, this.valueEnd);
    }
    /** Decoded anew each time. */
    headers() {
        const headers = [];
        const cursor = this.#recordCursor();
        while (cursor.next()) {
            if (cursor.tag === /* RECORD_HEADERS_TAG */ 0x1a)
                headers.push(decodeHeader(this.bytes, cursor));
        }
        return headers;
    }
    isDeletion() {
        let found = false;
        const cursor = this.#recordCursor();
        while (cursor.next())
            if (cursor.tag === /* RECORD_DELETION_TAG */ 0x28)
                found = cursor.isTrue();
        return found;
    }
    /** See `Record.erases` in record.proto. */
    erases() {
        let found;
        const cursor = this.#recordCursor();
        while (cursor.next())
            if (cursor.tag === /* RECORD_ERASES_NUMBER */ 1700 * 8)
                found = cursor.isTrue();
        return found;
    }
    /**
     * The encoded fields besides key, value, headers and deletion: the client time, and those of newer versions.
     * @param omittedTags are left out too
     */
    otherFields(omittedTags) {
        const parts = [];
        const cursor = this.#recordCursor();
        for (let start = this.#recordStart; cursor.next(); start = cursor.end) {
            if (!MAIN_TAGS.includes(cursor.tag) && !omittedTags?.includes(cursor.tag))
                parts.push(this.bytes.subarray(start, cursor.end));
        }
        return parts.length === 0 ? EMPTY_BYTES : concat(parts);
    }
    /** The cursor, before the first field of the record. */
    #recordCursor() {
        this.#cursor.reset(this.bytes, this.#recordStart, this.#recordEnd);
        return this.#cursor;
    }
}
/** The producer's own time, microseconds since 1970; undefined when it gave none. */
export function clientTimeUsOf(record) {
    const fields = record.otherFields();
    if (fields.length === 0)
        return undefined;
    let found;
    const cursor = new FieldCursor();
    cursor.reset(fields);
    while (cursor.next())
        if (cursor.tag === /* RECORD_CLIENT_TIME_UNIX_US_TAG */ 0x20)
            found = int64At(fields, cursor);
    return found;
}
/** See `Record.ttl` in record.proto. @param fields the record's other fields, if the caller has them */
export function ttlMsOf(record, fields = record.otherFields()) {
    const duration = fields.length === 0 ? undefined : contentsOf(fields, TTL_TAG).at(-1);
    return duration && decodeDuration(duration);
}
/** Whether the record is the tombstone of a key that has expired. */
export function isExpiry(record) {
    return numberIn(record.otherFields(), DELETION_CAUSE_TAG) === EXPIRY;
}
function decodeHeader(bytes, field) {
    const cursor = new FieldCursor();
    cursor.reset(bytes, field.start, field.end);
    let name = "";
    let value = new Uint8Array(0);
    let isNull = false;
    while (cursor.next()) {
        if (cursor.tag === /* HEADER_NAME_TAG */ 0x0a)
            name = UTF8.decode(bytes.subarray(cursor.start, cursor.end));
        else if (cursor.tag === /* HEADER_VALUE_TAG */ 0x12)
            value = bytes.slice(cursor.start, cursor.end);
        else if (cursor.tag === /* HEADER_IS_NULL_TAG */ 0x18)
            isNull = cursor.isTrue();
    }
    return isNull && value.length === 0 ? { name, value, isNull } : { name, value };
}
