// Generated from src/http/http2/hpack.ts by "npm run generate -- code". Do not edit.
import { COMPRESSION_ERROR, ConnectionError } from "./frames.js";
/** The static table of HPACK (RFC 7541, appendix A). Its first entry has index 1. */
const STATIC_TABLE = [
    [":authority", ""],
    [":method", "GET"],
    [":method", "POST"],
    [":path", "/"],
    [":path", "/index.html"],
    [":scheme", "http"],
    [":scheme", "https"],
    [":status", "200"],
    [":status", "204"],
    [":status", "206"],
    [":status", "304"],
    [":status", "400"],
    [":status", "404"],
    [":status", "500"],
    ["accept-charset", ""],
    ["accept-encoding", "gzip, deflate"],
    ["accept-language", ""],
    ["accept-ranges", ""],
    ["accept", ""],
    ["access-control-allow-origin", ""],
    ["age", ""],
    ["allow", ""],
    ["authorization", ""],
    ["cache-control", ""],
    ["content-disposition", ""],
    ["content-encoding", ""],
    ["content-language", ""],
    ["content-length", ""],
    ["content-location", ""],
    ["content-range", ""],
    ["content-type", ""],
    ["cookie", ""],
    ["date", ""],
    ["etag", ""],
    ["expect", ""],
    ["expires", ""],
    ["from", ""],
    ["host", ""],
    ["if-match", ""],
    ["if-modified-since", ""],
    ["if-none-match", ""],
    ["if-range", ""],
    ["if-unmodified-since", ""],
    ["last-modified", ""],
    ["link", ""],
    ["location", ""],
    ["max-forwards", ""],
    ["proxy-authenticate", ""],
    ["proxy-authorization", ""],
    ["range", ""],
    ["referer", ""],
    ["refresh", ""],
    ["retry-after", ""],
    ["server", ""],
    ["set-cookie", ""],
    ["strict-transport-security", ""],
    ["transfer-encoding", ""],
    ["user-agent", ""],
    ["vary", ""],
    ["via", ""],
    ["www-authenticate", ""],
];
/**
 * Lengths of HPACK's Huffman codes, by symbol (RFC 7541, appendix B). The code is canonical:
 * among codes of one length the number rises with the symbol, so the lengths say it all.
 */
// biome-ignore format: a table
const CODE_BITS = [
    13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28, 28, 28, 28, 28,
    28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 28, 6, 10, 10, 12, 13, 6, 8, 11,
    10, 10, 8, 11, 8, 6, 6, 6, 5, 5, 5, 6, 6, 6, 6, 6, 6, 6, 7, 8,
    15, 6, 12, 10, 13, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7,
    7, 7, 7, 7, 7, 7, 7, 7, 8, 7, 8, 13, 19, 13, 14, 6, 15, 5, 6, 5,
    6, 5, 6, 6, 6, 5, 7, 7, 6, 6, 6, 5, 6, 7, 6, 5, 5, 6, 7, 7,
    7, 7, 7, 15, 11, 14, 13, 28, 20, 22, 20, 20, 22, 22, 22, 23, 22, 23, 23, 23,
    23, 23, 24, 23, 24, 24, 22, 23, 24, 23, 23, 23, 23, 21, 22, 23, 22, 23, 23, 24,
    22, 21, 20, 22, 22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23, 23, 21, 21, 22, 21,
    23, 22, 23, 23, 20, 22, 22, 22, 23, 22, 22, 23, 26, 26, 20, 19, 22, 23, 22, 25,
    26, 26, 26, 27, 27, 26, 24, 25, 19, 21, 26, 27, 27, 26, 27, 24, 21, 21, 26, 26,
    28, 27, 27, 27, 20, 24, 20, 21, 22, 21, 21, 23, 22, 22, 25, 25, 24, 24, 26, 23,
    26, 27, 26, 26, 27, 27, 27, 27, 27, 28, 27, 27, 27, 27, 27, 26, 30,
];
/** The last symbol, which is never sent as a whole: strings end with its first bits. */
const END_OF_STRING = 256;
/** The shortest code: no string is longer than its bits divided by it. */
const SHORTEST_CODE_BITS = 5;
/** Nodes of the code's tree that are no leaves. */
const NODES = 256;
const HAS_SYMBOL = 1 << 16;
const IS_WRONG = 1 << 17;
/** For a node and the next 4 bits: the node that follows, and a symbol in bits 8 to 15. */
const STEPS = new Int32Array(NODES * 16);
/** 1 for nodes at which a string may end: behind at most 7 bits of {@link END_OF_STRING}. */
const MAY_END = new Uint8Array(NODES);
fillTables();
/** Most bytes that `byteLength` encoded ones can stand for. */
function decodedBytesMax(byteLength) {
    return Math.floor((byteLength * 8) / SHORTEST_CODE_BITS);
}
/**
 * Decodes `bytes` from `from` to `end` into `target`, which has room for {@link decodedBytesMax}.
 * @returns how many bytes it wrote; -1 when the code is wrong
 */
function decodeHuffman(bytes, from, end, target) {
    let node = 0;
    let length = 0;
    for (let at = from; at < end; at += 1) {
        const byte = bytes[at];
        const high = STEPS[(node << 4) | (byte >> 4)];
        if (high >= HAS_SYMBOL) {
            if (high >= IS_WRONG)
                return -1;
            target[length] = high >> 8;
            length += 1;
        }
        const low = STEPS[((high & 0xff) << 4) | (byte & 15)];
        if (low >= HAS_SYMBOL) {
            if (low >= IS_WRONG)
                return -1;
            target[length] = low >> 8;
            length += 1;
        }
        node = low & 0xff;
    }
    return MAY_END[node] === 1 ? length : -1;
}
function fillTables() {
    const tree = [[0, 0]];
    const childrenOf = (node) => tree[node] ?? [0, 0];
    const bitsOf = (symbol) => CODE_BITS[symbol];
    const symbols = [...CODE_BITS.keys()].sort((left, right) => bitsOf(left) - bitsOf(right) || left - right);
    let code = 0;
    let codeBits = 0;
    for (const symbol of symbols) {
        code <<= bitsOf(symbol) - codeBits;
        codeBits = bitsOf(symbol);
        let node = 0;
        for (let bit = codeBits - 1; bit > 0; bit -= 1) {
            const side = (code >> bit) & 1;
            const children = childrenOf(node);
            if (children[side] === 0)
                children[side] = tree.push([0, 0]) - 1;
            node = children[side];
        }
        childrenOf(node)[code & 1] = ~symbol;
        code += 1;
    }
    for (let node = 0; node < NODES; node += 1) {
        for (let bits = 0; bits < 16; bits += 1)
            STEPS[(node << 4) | bits] = step(tree, node, bits);
    }
    for (let ones = 0, node = 0; ones < 8; ones += 1) {
        MAY_END[node] = 1;
        node = childrenOf(node)[1];
    }
}
/** Follows 4 bits, in which at most one symbol ends: the shortest code has 5. */
function step(tree, from, bits) {
    let node = from;
    let symbol = 0;
    for (let bit = 3; bit >= 0; bit -= 1) {
        const next = tree[node]?.[(bits >> bit) & 1] ?? 0;
        if (next === ~END_OF_STRING)
            return IS_WRONG;
        if (next < 0)
            symbol = HAS_SYMBOL | (~next << 8);
        node = Math.max(next, 0);
    }
    return node | symbol;
}
/** The meaning of a field for HTTP/2 itself, looked up once for each name. */
const REGULAR = 0;
export const METHOD = 1;
export const SCHEME = 2;
export const AUTHORITY = 3;
export const PATH = 4;
export const CONTENT_LENGTH = 5;
export const TE = 6;
export const HOST = 7;
/** A field with one value: of several the first one counts. */
export const SINGLE = 8;
export const COOKIE = 9;
export const SET_COOKIE = 10;
/** Not allowed in a request: a response's pseudo-header field, a capital, a field of HTTP/1.1's connection. */
export const FORBIDDEN = 11;
/** The same as in `node:http`, so that HTTP/2 behaves as HTTP/1.1. */
const SINGLE_NAMES = [
    "access-control-allow-credentials",
    "access-control-max-age",
    "access-control-request-method",
    "age",
    "authorization",
    "content-encoding",
    "content-language",
    "content-location",
    "content-md5",
    "content-range",
    "content-type",
    "date",
    "dnt",
    "etag",
    "expires",
    "from",
    "if-match",
    "if-modified-since",
    "if-none-match",
    "if-range",
    "if-unmodified-since",
    "last-modified",
    "location",
    "max-forwards",
    "proxy-authorization",
    "range",
    "referer",
    "retry-after",
    "tk",
    "upgrade-insecure-requests",
    "user-agent",
    "x-content-type-options",
];
const KINDS = new Map([
    ...SINGLE_NAMES.map((name) => [name, SINGLE]),
    [":method", METHOD],
    [":scheme", SCHEME],
    [":authority", AUTHORITY],
    [":path", PATH],
    ["content-length", CONTENT_LENGTH],
    ["te", TE],
    ["host", HOST],
    ["cookie", COOKIE],
    ["set-cookie", SET_COOKIE],
    ["connection", FORBIDDEN],
    ["keep-alive", FORBIDDEN],
    ["proxy-connection", FORBIDDEN],
    ["transfer-encoding", FORBIDDEN],
    ["upgrade", FORBIDDEN],
]);
/** A token of RFC 9110 in small letters. */
const NAME = /^[!#$%&'*+\-.^_`|~0-9a-z]+$/;
/** RFC 9113, 8.2.1: in HTTP/1.1 it would begin another line or end the header. */
const BAD_VALUE = /[\0\r\n]|^[ \t]|[ \t]$/;
/** Bytes that HPACK counts for a field in addition to its text. */
const FIELD_OVERHEAD_BYTES = 32;
/** A field of a header. One in the dynamic table is shared by all requests that refer to it. */
export class HeaderField {
    name;
    value;
    kind;
    /** As HPACK counts it. */
    byteLength;
    constructor(name, value, kind) {
        this.name = name;
        this.value = value;
        this.kind = BAD_VALUE.test(value) ? FORBIDDEN : kind;
        this.byteLength = name.length + value.length + FIELD_OVERHEAD_BYTES;
    }
}
export function kindOf(name) {
    return KINDS.get(name) ?? (NAME.test(name) ? REGULAR : FORBIDDEN);
}
/** Index 1 is the first. */
const STATIC_FIELDS = [["", ""], ...STATIC_TABLE].map(([name, value]) => new HeaderField(name, value, kindOf(name)));
/** The default size of a client's table, which we do not change. */
const TABLE_BYTES_MAX = 4096;
/** Places for as many fields as fit into the table. A power of two. */
const TABLE_PLACES = TABLE_BYTES_MAX / FIELD_OVERHEAD_BYTES;
/** Bits of a number after its prefix: more than any length or index has. */
const NUMBER_SHIFT_MAX = 21;
/** Huffman strings of all connections are decoded here, one at a time. */
let decoded = Buffer.allocUnsafeSlow(4096);
/** The HPACK decoder of one connection (RFC 7541). */
export class HeaderDecoder {
    #bytesMax;
    #fieldsMax;
    /** The dynamic table: a ring, made when it is first needed. */
    #table = [];
    /** Number of fields that were ever inserted. The last one has the lowest index. */
    #inserted = 0;
    #count = 0;
    #tableBytes = 0;
    #tableBytesMax = TABLE_BYTES_MAX;
    /** Position in the present block. */
    #at = 0;
    /** Increases whenever the dynamic table changes: until then the same block has the same meaning. */
    version = 0;
    /** True when the last block was over a limit: {@link decode} has returned a part of it. */
    isOverLimit = false;
    /** @param bytesMax of the fields of a block, as SETTINGS_MAX_HEADER_LIST_SIZE counts them */
    constructor(bytesMax, fieldsMax) {
        this.#bytesMax = bytesMax;
        this.#fieldsMax = fieldsMax;
    }
    /**
     * Decodes a complete block. One over the limits, too, since it changes the table.
     * @throws ConnectionError when it is invalid: no further block can be read then
     */
    decode(bytes, from, end) {
        const fields = [];
        let byteLength = 0;
        this.#at = from;
        this.isOverLimit = false;
        while (this.#at < end) {
            const byte = bytes[this.#at];
            let field;
            if (byte >= 0x80) {
                const isShort = byte < 0xff; // the index is in this byte
                if (isShort)
                    this.#at += 1;
                field = this.#indexed(isShort ? byte & 0x7f : this.#readNumber(bytes, end, 0x7f));
            }
            else if (byte >= 0x40) {
                field = this.#readLiteral(bytes, end, 0x3f);
                this.#insert(field);
            }
            else if (byte >= 0x20) {
                if (byteLength > 0)
                    throw wrong("a table size update follows a header field");
                this.#resize(this.#readNumber(bytes, end, 0x1f));
                continue;
            }
            else {
                field = this.#readLiteral(bytes, end, 0x0f);
            }
            byteLength += field.byteLength;
            if (byteLength > this.#bytesMax || fields.length >= this.#fieldsMax)
                this.isOverLimit = true;
            else
                fields.push(field);
        }
        return fields;
    }
    #indexed(index) {
        const back = index - STATIC_FIELDS.length;
        const field = back < 0
            ? STATIC_FIELDS[index]
            : back < this.#count
                ? this.#table[(this.#inserted - 1 - back) & (TABLE_PLACES - 1)]
                : undefined;
        if (index === 0 || field === undefined)
            throw wrong("invalid header table index");
        return field;
    }
    #readLiteral(bytes, end, mask) {
        const index = this.#readNumber(bytes, end, mask);
        const name = index > 0 ? this.#indexed(index).name : this.#readString(bytes, end);
        return new HeaderField(name, this.#readString(bytes, end), kindOf(name));
    }
    #readNumber(bytes, end, mask) {
        let value = bytes[this.#at] & mask;
        this.#at += 1;
        if (value < mask)
            return value;
        for (let shift = 0; shift <= NUMBER_SHIFT_MAX && this.#at < end; shift += 7) {
            const byte = bytes[this.#at];
            this.#at += 1;
            value += (byte & 0x7f) << shift;
            if (byte < 0x80)
                return value;
        }
        throw wrong("an integer is truncated or too large");
    }
    #readString(bytes, end) {
        if (this.#at >= end)
            throw wrong("a header field is truncated");
        const isHuffman = bytes[this.#at] >= 0x80;
        const length = this.#readNumber(bytes, end, 0x7f);
        const from = this.#at;
        this.#at += length;
        if (this.#at > end)
            throw wrong("a string is truncated");
        if (!isHuffman)
            return bytes.toString("latin1", from, this.#at);
        if (decodedBytesMax(length) > decoded.length) {
            decoded = Buffer.allocUnsafeSlow(2 * decodedBytesMax(length));
        }
        const decodedBytes = decodeHuffman(bytes, from, this.#at, decoded);
        if (decodedBytes < 0)
            throw wrong("a string has invalid Huffman coding");
        return decoded.toString("latin1", 0, decodedBytes);
    }
    #insert(field) {
        this.version += 1;
        this.#evict(this.#tableBytesMax - field.byteLength);
        if (field.byteLength > this.#tableBytesMax)
            return; // the table is empty then
        if (this.#table.length === 0)
            this.#table = new Array(TABLE_PLACES).fill(undefined);
        this.#table[this.#inserted & (TABLE_PLACES - 1)] = field;
        this.#inserted += 1;
        this.#count += 1;
        this.#tableBytes += field.byteLength;
    }
    #resize(bytesMax) {
        if (bytesMax > TABLE_BYTES_MAX)
            throw wrong("the header table size exceeds the limit");
        this.version += 1;
        this.#tableBytesMax = bytesMax;
        this.#evict(bytesMax);
    }
    /** Drops the oldest fields until the others have `bytesMax` at most. */
    #evict(bytesMax) {
        while (this.#count > 0 && this.#tableBytes > bytesMax) {
            const at = (this.#inserted - this.#count) & (TABLE_PLACES - 1);
            this.#tableBytes -= this.#table[at]?.byteLength ?? 0;
            this.#table[at] = undefined;
            this.#count -= 1;
        }
    }
}
function wrong(message) {
    return new ConnectionError(COMPRESSION_ERROR, message);
}
/**
 * Encodes fields as HPACK literals that are not put into the dynamic table. Such bytes are valid at any time on any
 * connection, so fields that are sent often are encoded once.
 */
/** An index of the static table for each name in it. */
const NAMES = new Map(STATIC_TABLE.map(([name], at) => [name, at + 1]).reverse());
const STATUS_INDEXES = new Map(STATIC_TABLE.flatMap(([name, value], at) => name === ":status" ? [[Number(value), at + 1]] : []));
const INDEXED = 0x80;
const INDEXED_MASK = 0x7f;
const LITERAL = 0;
const LITERAL_MASK = 0x0f;
const TEXT_MASK = 0x7f;
/** Most bytes of a number, and of the first byte of a literal. */
const NUMBER_BYTES_MAX = 6;
/** Characters that would begin another line in HTTP/1.1, or do not fit into a byte. */
const UNFIT = /[^\t\x20-\x7e\x80-\xff]/;
/** Sections of all connections are encoded here. */
let target = Buffer.allocUnsafeSlow(4096);
let length = 0;
/** Added by the connection: see {@link encodeDate}. */
const DATE = "date";
/** Encodes `section` once, and keeps the result there. @throws {TypeError} when no header can hold a field */
export function encode(section) {
    section.encoded ??= encodeSection(section.status, section.fields);
    return section.encoded;
}
function encodeSection(status, fields) {
    length = 0;
    const index = STATUS_INDEXES.get(status);
    if (index !== undefined)
        addNumber(index, INDEXED_MASK, INDEXED);
    else if (status !== undefined)
        addField(":status", String(status));
    for (const name in fields) {
        const value = fields[name];
        if (value === undefined || name === DATE)
            continue;
        if (kindOf(name) === FORBIDDEN)
            throw new TypeError(`The header "${name}" is not allowed in HTTP/2`);
        if (typeof value === "object")
            for (const one of value)
                addField(name, one);
        else
            addField(name, String(value));
    }
    return Uint8Array.prototype.slice.call(target, 0, length);
}
/** The `date` field of responses (RFC 9110, 6.6.1). */
export function encodeDate(wallUs) {
    length = 0;
    addField(DATE, new Date(Math.floor(wallUs / 1000)).toUTCString());
    return Uint8Array.prototype.slice.call(target, 0, length);
}
function addField(name, value) {
    makeRoom(name.length + value.length + 3 * NUMBER_BYTES_MAX);
    const index = NAMES.get(name) ?? 0;
    addNumber(index, LITERAL_MASK, LITERAL);
    if (index === 0)
        addText(name);
    if (UNFIT.test(value))
        throw new TypeError(`The value of the header "${name}" contains invalid characters`);
    addText(value);
}
function addText(text) {
    addNumber(text.length, TEXT_MASK, 0);
    length += target.write(text, length, "latin1");
}
function addNumber(value, mask, pattern) {
    if (value < mask) {
        target[length] = pattern | value;
        length += 1;
        return;
    }
    target[length] = pattern | mask;
    length += 1;
    let rest = value - mask;
    for (; rest >= 0x80; rest >>>= 7) {
        target[length] = (rest & 0x7f) | 0x80;
        length += 1;
    }
    target[length] = rest;
    length += 1;
}
function makeRoom(byteLength) {
    if (length + byteLength <= target.length)
        return;
    const larger = Buffer.allocUnsafeSlow(2 * (length + byteLength));
    larger.set(target.subarray(0, length));
    target = larger;
}
