// Generated from src/client-core/wire.ts by "npm run generate -- code". Do not edit.
import { ByteWriter, MalformedBytesError, readVarint } from "../base/bytes.js";
const WIRE_VARINT = 0;
const WIRE_FIXED64 = 1;
const WIRE_SIZED = 2;
const WIRE_FIXED32 = 5;
/** Bytes of the longest varint, one of 64 bits. */
const VARINT_BYTES_MAX = 10;
/** Walks the fields of a protobuf message without making anything of them. One cursor serves many messages. */
export class FieldCursor {
    #bytes = new Uint8Array(0);
    #at = 0;
    #limit = 0;
    #value = 0;
    /** Field number and wire type, as they stand on the wire. */
    tag = 0;
    tagEnd = 0;
    /** Where the field's content lies; of a sized field without its length. */
    start = 0;
    end = 0;
    reset(bytes, start = 0, end = bytes.length) {
        this.#bytes = bytes;
        this.#at = start;
        this.#limit = end;
    }
    /** Goes to the next field; false at the end. @throws {MalformedBytesError} */
    next() {
        if (this.#at >= this.#limit)
            return false;
        this.tag = this.#varint();
        this.tagEnd = this.#at;
        this.start = this.#at;
        switch (this.tag & 7) {
            case WIRE_VARINT:
                this.#value = this.#varint();
                break;
            case WIRE_SIZED: {
                const size = this.#varint();
                this.start = this.#at;
                this.#at += size;
                break;
            }
            case WIRE_FIXED64:
                this.#at += 8;
                break;
            case WIRE_FIXED32:
                this.#at += 4;
                break;
            default:
                throw new MalformedBytesError(`A field has the unknown wire type ${this.tag & 7}`);
        }
        if (this.#at > this.#limit)
            throw new MalformedBytesError("A field extends past the end of its message");
        this.end = this.#at;
        return true;
    }
    /** The field as an integer of 0 or more. @throws {MalformedBytesError} above 2^53-1. */
    safeInteger() {
        if (Number.isSafeInteger(this.#value))
            return this.#value;
        throw new MalformedBytesError("A number is above 2^53-1");
    }
    /** The field as a bool. */
    isTrue() {
        return this.#value !== 0;
    }
    /** Rounded above 2^53: tags and lengths are small, and {@link safeInteger} refuses it. */
    #varint() {
        let value = 0;
        let scale = 1;
        for (let count = 0; count < VARINT_BYTES_MAX && this.#at < this.#limit; count += 1) {
            const byte = this.#bytes[this.#at] ?? 0;
            this.#at += 1;
            value += (byte & 127) * scale;
            if (byte < 128)
                return value;
            scale *= 128;
        }
        throw new MalformedBytesError("A varint is not terminated");
    }
}
/** The field of `message` at which `field` stands, as a signed integer of 64 bits. Few pages need this. */
export function int64At(message, { start, end }) {
    let value = 0n;
    for (let at = start; at < end; at += 1) {
        value |= BigInt((message[at] ?? 0) & 127) << BigInt(7 * (at - start));
    }
    return BigInt.asIntN(64, value);
}
/** The fields of a message, as views of its bytes. @throws {MalformedBytesError} */
export function splitFields(message) {
    const fields = [];
    const cursor = new FieldCursor();
    cursor.reset(message);
    while (cursor.next()) {
        fields.push({ no: cursor.tag >>> 3, data: message.subarray(cursor.tagEnd, cursor.end) });
    }
    return fields;
}
/** A google.protobuf.Duration. @param ms 0 or more */
export function encodeDuration(ms) {
    const seconds = Math.floor(ms / 1_000);
    const nanos = Math.round((ms - seconds * 1_000) * 1_000_000);
    const writer = new ByteWriter().u8(/* DURATION_SECONDS_TAG */ 0x08).varint(seconds);
    return writer.u8(/* DURATION_NANOS_TAG */ 0x10).varint(nanos).finish();
}
/** The milliseconds of a google.protobuf.Duration of 0 or more, rounded up. */
export function decodeDuration(message) {
    const nanos = numberIn(message, /* DURATION_NANOS_TAG */ 0x10);
    return numberIn(message, /* DURATION_SECONDS_TAG */ 0x08) * 1_000 + Math.ceil(nanos / 1_000_000);
}
/** Returns the integer field with this tag, or 0 if the message has none. */
export function numberIn(message, tag) {
    return optionalNumberIn(message, tag) ?? 0;
}
export function optionalNumberIn(message, tag) {
    const field = new FieldCursor();
    field.reset(message);
    let found;
    while (field.next())
        if (field.tag === tag)
            found = field.safeInteger();
    return found;
}
/** The contents of all fields with this tag, which has a length. */
export function contentsOf(message, tag) {
    const contents = [];
    const field = new FieldCursor();
    field.reset(message);
    while (field.next())
        if (field.tag === tag)
            contents.push(message.subarray(field.start, field.end));
    return contents;
}
/** Returns the text field with this tag, or "" if the message has none. */
export function textIn(message, tag) {
    return new TextDecoder().decode(contentsOf(message, tag).at(-1));
}
/** Decodes the content of a repeated integer field. */
export function decodePacked(packed) {
    const numbers = [];
    for (const found = { value: 0, next: 0 }; found.next < packed.length; numbers.push(found.value))
        readVarint(packed, found.next, found);
    return numbers;
}
/** Encodes the content of a repeated integer field. */
export function encodePacked(numbers) {
    const writer = new ByteWriter();
    for (const number of numbers)
        writer.varint(number);
    return writer.finish();
}
