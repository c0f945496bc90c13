// Generated from src/sdk/values/values.ts by "npm run generate -- code". Do not edit.
import { ByteWriter, concat, EMPTY_BYTES, encodeText } from "../../base/bytes.js";
import { suggestion, wrongKind } from "../../base/option-names.js";
import { clientTimeUsOf, DECODED_TAGS, isExpiry, ttlMsOf, } from "../../client-core/consumed-record.js";
import { encodeClientTime, encodeErases } from "../../client-core/records.js";
import { lossOf, toJson } from "./json.js";
/** A symbol, so that `{ ...record }` keeps the remainder and JSON does not show it. */
export const REMAINDER = Symbol.for("proglog.remainder");
/** The value of a header to which a Kafka producer gave null. It is empty, and is appended as null again. */
export const NULL_VALUE = new Uint8Array(0);
export const RECORD_OPTIONS = { id: 1, delay: 1, notBefore: 1, ttl: 1 };
export const RECORD_ADVICE = "Use { key, value, headers }";
const NEW_PROPERTIES = {
    key: 1,
    value: 1,
    headers: 1,
    isDeletion: 1,
    clientTime: 1,
    ...RECORD_OPTIONS,
};
/** A record that was read gets another offset, append time and writer when it is appended. */
const READ_PROPERTIES = {
    ...NEW_PROPERTIES,
    offset: 1,
    time: 1,
    text: 1,
    json: 1,
    writer: 1,
    expiryTime: 1,
    isExpiry: 1,
    originalOffset: 1,
    originalPartition: 1,
    partition: 1,
    cursor: 1,
};
/** The server adds headers with this prefix, and an append cannot set them. */
const RESERVED_PREFIX = "proglog-";
/** Used again and again: their memory costs more than all that is written. */
const [HEAD, BEFORE, AFTER] = [new ByteWriter(), new ByteWriter(), new ByteWriter()];
/** A batch of one record, without its options. Concatenating such batches gives a batch of several records. */
export function encodeParts(parts, after = fieldsAfterValue(parts)) {
    const value = bytesOf(parts.value);
    const before = withField(BEFORE.reset(), /* RECORD_KEY_TAG */ 0x0a, parts.key);
    if (value.length > 0)
        before.u8(/* RECORD_VALUE_TAG */ 0x12).varint(value.length);
    const head = HEAD.reset().u8(/* PRODUCE_REQUEST_RECORDS_TAG */ 0x12);
    head.varint(before.size + value.length + after.length);
    return concat([head.bytes, before.bytes, value, after]);
}
export function fieldsAfterValue({ headers, isDeletion, otherFields }) {
    const after = AFTER.reset();
    for (const [name, value] of headers) {
        const header = withField(BEFORE.reset().u8(/* HEADER_NAME_TAG */ 0x0a).text(name), /* HEADER_VALUE_TAG */ 0x12, value);
        if (value === NULL_VALUE)
            header.u8(/* HEADER_IS_NULL_TAG */ 0x18).u8(1);
        after.u8(/* RECORD_HEADERS_TAG */ 0x1a).sized(header.bytes);
    }
    if (isDeletion)
        after.u8(/* RECORD_DELETION_TAG */ 0x28).u8(1);
    return after.raw(otherFields).finish();
}
/** An empty field is left out. */
function withField(writer, tag, content) {
    return content.length === 0 ? writer : writer.u8(tag).sized(bytesOf(content));
}
/** @param isJson a string is stored as JSON too @throws {TypeError} for what cannot be stored in full */
export function partsOf(given, isJson = false) {
    const content = textOrBytes(given, "value");
    const record = content === undefined ? Object(given) : { value: content };
    const { key = "", value, headers, isDeletion = false, [REMAINDER]: remainder } = record;
    if (value === undefined && !isDeletion) {
        throw new TypeError("Cannot append the record: expected a string, bytes or { key, value, headers }");
    }
    if (typeof isDeletion === "string")
        throw new TypeError("Cannot use a string as isDeletion: expected true or false");
    const isCopy = wasRead(record);
    for (const name in record) {
        if (Object.hasOwn(isCopy ? READ_PROPERTIES : NEW_PROPERTIES, name))
            continue;
        if (record[name] === undefined)
            continue;
        throw new TypeError(`Cannot append a record with the property "${name}": move it into value or headers${suggestion(name, NEW_PROPERTIES)}`);
    }
    const parts = {
        key: toContent(key, "key"),
        value: value === undefined
            ? ""
            : isJson && typeof value === "string"
                ? toJson(value)
                : (textOrBytes(value, "value") ?? toJson(value)),
        input: value,
        headers: headersOf(headers, remainder),
        isDeletion: Boolean(isDeletion),
        options: ownOptionsOf(record),
        otherFields: otherFieldsOf(record.clientTime, remainder),
    };
    // Other clients can append a tombstone with a value, or without a key. It may be copied, but not given a value.
    const isTombstone = parts.value.length === 0 ? isCopy || parts.key.length > 0 : value === remainder?.value;
    if (!isDeletion || isTombstone)
        return parts;
    throw new TypeError("Cannot append a tombstone: it must have a key and no value");
}
function otherFieldsOf(clientTime, remainder) {
    const { clientTimeUs: readUs, otherFields = EMPTY_BYTES } = remainder ?? {};
    if (clientTime === undefined)
        return otherFields;
    const timeMs = clientTime instanceof Date ? clientTime.getTime() : undefined;
    const isKept = readUs !== undefined && Object.is(timeMs, dateOf(readUs).getTime());
    if (!isKept && !Number.isFinite(timeMs))
        throw wrongKind(clientTime, "clientTime", "a valid Date");
    const timeUs = isKept ? readUs : BigInt(timeMs) * 1000n;
    return concat([encodeClientTime(timeUs), otherFields]);
}
function dateOf(timeUs) {
    return new Date(Number(timeUs / 1000n));
}
/** @returns undefined if `source` has none of the options */
export function optionsOf({ id, delay, notBefore, ttl }) {
    const isPlain = id === undefined && delay === undefined && notBefore === undefined && ttl === undefined;
    return isPlain ? undefined : { id, delay, notBefore, ttl };
}
/**
 * The options that a record has itself. The ID of a record that was read is left out, because the copy would be dropped
 * as a duplicate. Such an ID is not enumerable, unlike one that the program has set, as in `{ ...record, id }`.
 */
export function ownOptionsOf(record) {
    const options = optionsOf(record);
    const isInherited = options?.id !== undefined && wasRead(record) && !Object.keys(record).includes("id");
    return isInherited ? optionsOf({ ...options, id: undefined }) : options;
}
function wasRead({ offset, time, }) {
    return offset !== undefined && time !== undefined;
}
/** All headers that a record would be stored with. @throws {TypeError} */
export function headerPairsOf(record) {
    return headersOf(record.headers, Reflect.get(record, REMAINDER));
}
function headersOf(headers, remainder) {
    if (headers === undefined || headers === null)
        return [];
    const isList = typeof headers === "object" && Symbol.iterator in headers;
    const isObject = typeof headers === "object" && !isList && lossOf(headers) === undefined;
    const pairs = isObject
        ? Object.entries(headers)
        : isList
            ? [...headers]
            : [headers];
    const found = pairs.map((pair) => {
        if (Array.isArray(pair) && pair.length === 2 && typeof pair[0] === "string") {
            const name = toContent(pair[0], "header name");
            return [name, toContent(pair[1], `header "${name}"`)];
        }
        throw new TypeError("Cannot use the headers: expected an object or [name, value] pairs");
    });
    if (remainder === undefined || isList)
        return found;
    // A name that still has the value that was read gets all of its values back, in their places.
    const all = remainder.headers.map(({ name, value }) => [name, value]);
    const [read, given] = [new Map(all), new Map(found)];
    const isUnchanged = (name) => read.get(name) === given.get(name);
    return [
        ...all.filter(([name]) => isUnchanged(name)),
        ...found.filter(([name]) => !isUnchanged(name)),
    ];
}
/** @param what names the value, for the message @throws {TypeError} */
export function toBytes(value, what) {
    return bytesOf(toContent(value, what));
}
/** As {@link toBytes}, without encoding a text. */
export function toContent(value, what) {
    const found = textOrBytes(value, what);
    if (found !== undefined)
        return found;
    throw new TypeError(`Cannot use ${typeof value} as the ${what}: expected a string or bytes`);
}
function textOrBytes(value, what) {
    if (typeof value === "string") {
        if (value.isWellFormed())
            return value;
        throw new TypeError(`Cannot use a lone surrogate in the ${what}: call toWellFormed()`);
    }
    if (value instanceof Uint8Array)
        return value;
    if (value instanceof ArrayBuffer)
        return new Uint8Array(value);
    if (!ArrayBuffer.isView(value))
        return undefined;
    return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
}
export function bytesOf(content) {
    return typeof content === "string" ? encodeText(content) : content;
}
const UTF8 = new TextDecoder("utf-8", { ignoreBOM: true });
export class Received {
    #id;
    #cursorAt;
    /** @param record is not kept: the next one is read into it @param cursorAt gets the offset after the record */
    constructor(record, partition, cursorAt) {
        this.#cursorAt = cursorAt;
        this.offset = record.offset;
        if (partition !== undefined)
            this.partition = partition;
        this.time = new Date(record.appendTimeUs / 1_000);
        // Responses are never in shared memory.
        this.key = record.key;
        this.value = record.value;
        this.isDeletion = record.isDeletion();
        let otherFields = record.otherFields();
        let clientTimeUs;
        if (otherFields.length > 0) {
            clientTimeUs = clientTimeUsOf(record);
            if (clientTimeUs !== undefined)
                this.clientTime = dateOf(clientTimeUs);
            const ttl = ttlMsOf(record, otherFields);
            if (ttl !== undefined)
                this.ttl = ttl;
            if (ttl)
                this.expiryTime = new Date(+this.time + ttl);
            if (this.isDeletion && isExpiry(record))
                this.isExpiry = true;
            otherFields = record.otherFields(DECODED_TAGS);
        }
        // Without the field, a copy would count as a new deletion, and erase a history that this tombstone has kept.
        if (this.isDeletion && record.erases() === undefined)
            otherFields = concat([otherFields, encodeErases(false)]);
        const headers = [];
        for (const header of record.headers()) {
            if (!header.name.startsWith(RESERVED_PREFIX)) {
                headers.push(header.isNull ? { name: header.name, value: NULL_VALUE } : header);
                continue;
            }
            const [name, text] = [header.name.slice(RESERVED_PREFIX.length), UTF8.decode(header.value)];
            if (name === "id")
                this.#id = text;
            if (name === "writer")
                this.writer = text;
            if (name === "not-before")
                this.notBefore = new Date(Math.ceil(Number(text) / 1_000));
            if (name === "original-offset")
                this.originalOffset = Number(text);
        }
        // A header may have any name, also "__proto__".
        this.headers = Object.fromEntries(headers.map(({ name, value }) => [name, value]));
        // An object has each name once, and names that are numbers first.
        const names = Object.keys(this.headers);
        const isComplete = otherFields.length === 0 && headers.every(({ name }, at) => name === names[at]);
        const { isDeletion, value } = this;
        if (!isComplete || clientTimeUs !== undefined || (isDeletion && value.length > 0))
            this[REMAINDER] = { headers, clientTimeUs, otherFields, value };
    }
    /** A getter, so that neither a spread nor an append passes it on. See {@link ownOptionsOf}. */
    get id() {
        return this.#id;
    }
    get cursor() {
        return this.#cursorAt?.(this.offset + 1);
    }
    text() {
        return UTF8.decode(this.value);
    }
    json() {
        return JSON.parse(this.text());
    }
}
