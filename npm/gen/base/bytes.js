// Generated from src/base/bytes.ts by "npm run generate -- code". Do not edit.
// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds
/** Thrown by an encoder for a value that its field cannot hold. Nothing may be written or sent then. */
export class UnfitValueError extends Error {
    name = "UnfitValueError";
}
export const U8_MAX = 0xff;
export const U32_MAX = 0xffff_ffff;
const U48_MAX = 2 ** 48 - 1;
/** @throws UnfitValueError unless `value` is an integer of 0 to `max` */
export function checkFits(value, max) {
    if (Number.isSafeInteger(value) && value >= 0 && value <= max)
        return;
    throw new UnfitValueError(`Cannot encode ${value}: expected an integer from 0 to ${max}`);
}
const UTF8_ENCODER = new TextEncoder();
const UTF8_DECODER = /* @__PURE__ */ new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
/** `text` in UTF-8. @throws UnfitValueError for half a surrogate pair, which has none */
export function encodeText(text) {
    if (text.isWellFormed())
        return UTF8_ENCODER.encode(text);
    throw new UnfitValueError("Cannot encode a string with a lone surrogate");
}
/** The one empty array; do not write to it (there is nothing to write to). */
export const EMPTY_BYTES = new Uint8Array(0);
export function concat(parts) {
    let size = 0;
    for (const part of parts)
        size += part.length;
    const result = new Uint8Array(size);
    let at = 0;
    for (const part of parts) {
        result.set(part, at);
        at += part.length;
    }
    return result;
}
export function bytesEqual(left, right) {
    if (left.length !== right.length)
        return false;
    for (let at = 0; at < left.length; at += 1)
        if (left[at] !== right[at])
            return false;
    return true;
}
/** A view of the same memory; cheap, but not free, so hot loops keep theirs. */
export function viewOf(bytes) {
    return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}
/**
 * Reads an unsigned 64-bit little-endian integer as a number.
 *
 * Above 2^53 the result is rounded: check it with `Number.isSafeInteger` (a
 * rounded value never passes, since it is 2^53 or more).
 */
export function readU64(view, at) {
    // With a position that the compiler holds as a double, a read takes ten times as long on Bun 1.4.
    const low = at | 0;
    if (low !== at)
        throw new RangeError(`Position ${at} is outside the view`);
    return view.getUint32(low, true) + view.getUint32(low + 4, true) * 2 ** 32;
}
/**
 * Writes an unsigned 64-bit little-endian integer.
 * @throws UnfitValueError unless it is a safe integer, 0 or more
 */
export function writeU64(view, at, value) {
    checkFits(value, Number.MAX_SAFE_INTEGER);
    view.setUint32(at, value >>> 0, true);
    view.setUint32(at + 4, Math.floor(value / 2 ** 32), true);
}
/**
 * Reads an unsigned 32-bit little-endian integer. Without a DataView: making one costs more than
 * an integer, and its calls are not always compiled away on Bun.
 */
export function readU32(bytes, at) {
    const low = bytes[at] | (bytes[at + 1] << 8) | (bytes[at + 2] << 16);
    return (low | (bytes[at + 3] << 24)) >>> 0;
}
/** As {@link readU32}, of 48 bits. */
export function readU48(bytes, at) {
    return readU32(bytes, at) + ((bytes[at + 5] << 8) | bytes[at + 4]) * 2 ** 32;
}
/** Writes an unsigned 32-bit little-endian integer; of a larger integer the low 32 bits. */
export function writeU32(bytes, at, value) {
    bytes[at] = value;
    bytes[at + 1] = value >>> 8;
    bytes[at + 2] = value >>> 16;
    bytes[at + 3] = value >>> 24;
}
/** Most bytes of a varint that holds a safe integer: 53 bits, 7 a byte. */
export const VARINT_BYTES_MAX = 8;
/** Bytes that `value`, a safe integer of 0 or more, takes as a varint (protobuf's encoding). */
export function varintSize(value) {
    if (value >= 2 ** 28)
        return 4 + varintSize(Math.floor(value / 2 ** 28));
    if (value < 2 ** 14)
        return value < 2 ** 7 ? 1 : 2;
    return value < 2 ** 21 ? 3 : 4;
}
/**
 * Writes `value` as a varint. @returns the place after it
 * @throws UnfitValueError unless it is a safe integer, 0 or more
 */
export function writeVarint(target, at, value) {
    let rest = value;
    let next = at;
    // Integers of 32 bits are several times faster to take apart.
    if (value >>> 0 !== value) {
        checkFits(value, Number.MAX_SAFE_INTEGER);
        rest = Math.floor(value / 2 ** 28);
        const low = value - rest * 2 ** 28;
        target[next] = low | 128;
        target[next + 1] = (low >>> 7) | 128;
        target[next + 2] = (low >>> 14) | 128;
        target[next + 3] = (low >>> 21) | 128;
        next += 4;
    }
    for (; rest > 127; rest >>>= 7, next += 1)
        target[next] = rest | 128;
    target[next] = rest;
    return next + 1;
}
/**
 * Reads a varint of at most {@link VARINT_BYTES_MAX} bytes into `result`, which
 * the caller keeps and reuses, so that hot loops allocate nothing.
 */
export function readVarint(source, at, result) {
    let value = 0;
    let scale = 1;
    for (let next = at; next < at + VARINT_BYTES_MAX; next += 1) {
        const byte = source[next];
        if (byte === undefined)
            break;
        value += (byte & 127) * scale;
        if (byte < 128) {
            result.value = value;
            result.next = Number.isSafeInteger(value) ? next + 1 : -1;
            return;
        }
        scale *= 128;
    }
    result.value = 0;
    result.next = -1;
}
/**
 * Grows as it is written. For small things: checkpoints, commands, headers. Not for hot loops.
 * Every method throws {@link UnfitValueError} for a value that {@link ByteReader} would not give back.
 */
export class ByteWriter {
    #bytes;
    #size = 0;
    /** @param bytes room to begin with */
    constructor(bytes = 256) {
        this.#bytes = new Uint8Array(bytes);
    }
    u8(value) {
        checkFits(value, U8_MAX);
        this.#reserve(1);
        this.#bytes[this.#size] = value;
        this.#size += 1;
        return this;
    }
    u32(value) {
        checkFits(value, U32_MAX);
        this.#reserve(4);
        writeU32(this.#bytes, this.#size, value);
        this.#size += 4;
        return this;
    }
    u48(value) {
        checkFits(value, U48_MAX);
        this.#reserve(6);
        const high = Math.floor(value / 2 ** 32);
        writeU32(this.#bytes, this.#size, value - high * 2 ** 32);
        this.#bytes[this.#size + 4] = high;
        this.#bytes[this.#size + 5] = high >>> 8;
        this.#size += 6;
        return this;
    }
    u64(value) {
        checkFits(value, Number.MAX_SAFE_INTEGER);
        return this.u32(value % 2 ** 32).u32(Math.floor(value / 2 ** 32));
    }
    varint(value) {
        this.#reserve(VARINT_BYTES_MAX);
        this.#size = writeVarint(this.#bytes, this.#size, value);
        return this;
    }
    /** Bytes as they are, without a length. */
    raw(bytes) {
        this.#reserve(bytes.length);
        this.#bytes.set(bytes, this.#size);
        this.#size += bytes.length;
        return this;
    }
    /** Length as a varint, then the bytes. */
    sized(bytes) {
        return this.varint(bytes.length).raw(bytes);
    }
    /** As {@link sized}, in UTF-8. */
    text(value) {
        return this.sized(encodeText(value));
    }
    /** The number of bytes that were written. */
    get size() {
        return this.#size;
    }
    /** A copy of what was written. */
    finish() {
        return this.#size === 0 ? EMPTY_BYTES : this.#bytes.slice(0, this.#size);
    }
    /** What was written, as a view: valid until the writer is used again. */
    get bytes() {
        return this.#bytes.subarray(0, this.#size);
    }
    /** Begins anew, in the same memory. */
    reset() {
        this.#size = 0;
        return this;
    }
    #reserve(count) {
        if (this.#size + count <= this.#bytes.length)
            return;
        const grown = new Uint8Array(Math.max(this.#bytes.length * 2, this.#size + count));
        grown.set(this.#bytes.subarray(0, this.#size));
        this.#bytes = grown;
    }
}
/** Thrown by {@link ByteReader} when bytes end too early or hold an impossible value. */
export class MalformedBytesError extends Error {
    name = "MalformedBytesError";
}
/**
 * Bytes of a version, or with a tag, that this program does not know: a newer one wrote them. They must be
 * neither passed over nor cut.
 */
export class NewerFormatError extends MalformedBytesError {
}
/** True when bytes mean nothing to any program, rather than only to this one. */
export function isMalformed(error) {
    return error instanceof MalformedBytesError && !(error instanceof NewerFormatError);
}
/** Shared by all calls, which are synchronous. */
const read = { value: 0, next: -1 };
/** Reads what {@link ByteWriter} wrote. Throws {@link MalformedBytesError}, never reads beyond the end. */
export class ByteReader {
    #bytes;
    #at = 0;
    constructor(bytes, at = 0) {
        this.#bytes = bytes;
        this.#at = at;
    }
    /** Where it reads next in {@link bytes}. */
    get at() {
        return this.#at;
    }
    /** All that it reads, for loops that are hot: they {@link skip} what they have read themselves. */
    get bytes() {
        return this.#bytes;
    }
    skip(count) {
        this.#take(count);
    }
    get remaining() {
        return this.#bytes.length - this.#at;
    }
    u8() {
        return this.#bytes[this.#take(1)];
    }
    u32() {
        return readU32(this.#bytes, this.#take(4));
    }
    u48() {
        return readU48(this.#bytes, this.#take(6));
    }
    u64() {
        const at = this.#take(8);
        const value = readU32(this.#bytes, at) + readU32(this.#bytes, at + 4) * 2 ** 32;
        if (!Number.isSafeInteger(value))
            throw new MalformedBytesError("A number is above 2^53-1");
        return value;
    }
    varint() {
        const first = this.#bytes[this.#at] ?? 128;
        if (first < 128) {
            this.#at += 1;
            return first;
        }
        readVarint(this.#bytes, this.#at, read);
        if (read.next < 0)
            throw new MalformedBytesError(`Invalid varint at byte ${this.#at}`);
        this.#at = read.next;
        return read.value;
    }
    /** A view, not a copy. */
    raw(count) {
        const start = this.#take(count);
        return this.#bytes.subarray(start, start + count);
    }
    /** A varint length, then the bytes. */
    sized() {
        return this.raw(this.varint());
    }
    text() {
        try {
            return UTF8_DECODER.decode(this.sized());
        }
        catch (cause) {
            if (cause instanceof MalformedBytesError)
                throw cause;
            throw new MalformedBytesError("A string is not valid UTF-8", { cause });
        }
    }
    #take(count) {
        const start = this.#at;
        if (count < 0 || start + count > this.#bytes.length) {
            throw new MalformedBytesError(`The data is truncated: expected at least ${start + count} bytes, got ${this.#bytes.length}`);
        }
        this.#at += count;
        return start;
    }
}
/** `records` side by side, in new memory. */
export function spansOf(records) {
    const count = records.length;
    const starts = new Uint32Array(count);
    const ends = new Uint32Array(count);
    let end = 0;
    for (let at = 0; at < count; at += 1) {
        starts[at] = end;
        end += records[at]?.length ?? 0;
        ends[at] = end;
    }
    return { bytes: concat(records), starts, ends, count };
}
