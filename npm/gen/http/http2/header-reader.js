// Generated from src/http/http2/header-reader.ts by "npm run generate -- code". Do not edit.
// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds
import { copyBytes } from "../../platform/copy-bytes.js";
import { FIELD_BYTES } from "../stream.js";
import * as kind from "./hpack.js";
import { FORBIDDEN, HeaderDecoder, kindOf } from "./hpack.js";
const CONTENT_LENGTH = /^\d{1,15}$/;
/** The prototype of headers: without members, so that a field may have any name. None at all is slower. */
const NO_FIELDS = Object.create(null);
/** Longest header that is remembered. If all of its fields are in the tables, it has a byte or two for each. */
const KNOWN_BYTES_MAX = 256;
/** A power of two. */
const KNOWN_MAX = 32;
/** Bytes at the end of a header that select its place. */
const PLACE_BYTES = 4;
/**
 * Reads the headers that arrive on one connection, and recognizes those that were sent before. Headers of one method
 * differ in little but one of their last fields, the time-out of gRPC, behind which there may be an access token. So
 * the last bytes of a header select its place.
 */
export class HeaderReader {
    #decoder;
    #toHead;
    #known = [];
    isOverLimit = false;
    /** @param toHead returns undefined for malformed fields: {@link toRequestHead}, {@link toResponseFields} */
    constructor(bytesMax, fieldsMax, toHead) {
        this.#decoder = new HeaderDecoder(bytesMax, fieldsMax);
        this.#toHead = toHead;
    }
    /** @returns undefined when the header is malformed or over the limits @throws ConnectionError */
    read(bytes, begin, end) {
        const { version } = this.#decoder;
        this.isOverLimit = false;
        return this.#find(bytes, begin, end, version) ?? this.#decode(bytes, begin, end, version);
    }
    /** Reads the fields after a request's body, which are not used. @returns false when they are malformed */
    readTrailer(bytes, begin, end) {
        return this.#decoder.decode(bytes, begin, end).every(mayEnd);
    }
    /** Releases the headers that were seen: an idle connection needs none. */
    forget() {
        this.#known = [];
    }
    #find(bytes, begin, end, version) {
        const known = this.#known[placeOf(bytes, begin, end)];
        if (known === undefined || known.version !== version)
            return undefined;
        const { block } = known;
        if (end - begin !== block.length)
            return undefined;
        for (let at = 0; at < block.length; at += 1) {
            if (bytes[begin + at] !== block[at])
                return undefined;
        }
        return known.head;
    }
    #decode(bytes, begin, end, version) {
        const fields = this.#decoder.decode(bytes, begin, end);
        this.isOverLimit = this.#decoder.isOverLimit;
        const head = this.isOverLimit ? undefined : this.#toHead(fields);
        const mayReturn = version === this.#decoder.version && end - begin <= KNOWN_BYTES_MAX;
        if (head === undefined || !mayReturn)
            return head;
        if (this.#known.length === 0)
            this.#known = new Array(KNOWN_MAX).fill(undefined);
        const block = new Uint8Array(end - begin);
        copyBytes(bytes, begin, end, block, 0);
        this.#known[placeOf(bytes, begin, end)] = { block, version, head };
        return head;
    }
}
function placeOf(bytes, begin, end) {
    let place = 0;
    for (let at = Math.max(begin, end - PLACE_BYTES); at < end; at += 1) {
        place = place * 5 + bytes[at];
    }
    return place & (KNOWN_MAX - 1);
}
/** What the fields of a request mean. @returns undefined when they are malformed (RFC 9113, 8.1.1) */
export function toRequestHead(fields) {
    const headers = Object.create(NO_FIELDS);
    let method = "";
    let path = "";
    let scheme = "";
    let bodyBytes = -1;
    let isPseudoOver = false;
    let headerBytes = 0;
    for (const field of fields) {
        const { name, value } = field;
        const isPseudo = field.kind >= kind.METHOD && field.kind <= kind.PATH;
        if (isPseudo && isPseudoOver)
            return undefined;
        isPseudoOver = !isPseudo;
        headerBytes += FIELD_BYTES + name.length + value.length;
        switch (field.kind) {
            case kind.METHOD:
                if (method !== "")
                    return undefined;
                method = value;
                break;
            case kind.PATH:
                if (path !== "")
                    return undefined;
                path = value;
                break;
            case kind.SCHEME:
                if (scheme !== "")
                    return undefined;
                scheme = value;
                break;
            case kind.AUTHORITY:
            case kind.HOST:
                if (headers[name] !== undefined)
                    return undefined;
                headers[name] = value;
                break;
            case kind.CONTENT_LENGTH:
                if (bodyBytes >= 0 || !CONTENT_LENGTH.test(value))
                    return undefined;
                bodyBytes = Number(value);
                headers[name] = value;
                break;
            case kind.TE:
                if (value !== "trailers")
                    return undefined;
                headers[name] = value;
                break;
            case kind.FORBIDDEN:
                return undefined;
            default: {
                const earlier = headers[name];
                const isPlain = earlier === undefined && field.kind !== kind.SET_COOKIE;
                headers[name] = isPlain ? value : join(earlier, field);
            }
        }
    }
    const target = targetOf(method, scheme, path, headers[":authority"]);
    if (target === undefined)
        return undefined;
    const expectsContinue = headers["expect"] === "100-continue";
    return { method, target, headers, headerBytes, bodyBytes, expectsContinue };
}
/** The value of a field, after those of the same name. */
function join(earlier, field) {
    if (earlier === undefined)
        return field.kind === kind.SET_COOKIE ? [field.value] : field.value;
    if (typeof earlier !== "string")
        return [...earlier, field.value];
    if (field.kind === kind.SINGLE)
        return earlier;
    return `${earlier}${field.kind === kind.COOKIE ? "; " : ", "}${field.value}`;
}
/** RFC 9113, 8.3.1 and 8.5. @returns undefined when it is malformed */
function targetOf(method, scheme, path, authority) {
    if (method === "CONNECT") {
        return scheme === "" && path === "" && typeof authority === "string" ? authority : undefined;
    }
    const isPath = path.startsWith("/") || (path === "*" && method === "OPTIONS");
    return method !== "" && scheme !== "" && isPath ? path : undefined;
}
function mayEnd(field) {
    const isPseudo = field.kind >= kind.METHOD && field.kind <= kind.PATH;
    return !isPseudo && field.kind !== kind.FORBIDDEN;
}
const STATUS = /^[1-9]\d\d$/;
/** RFC 9113, 8.2.1. Space around a value is dropped, since gRPC's messages may end with it. */
const BAD_VALUE = /[\0\r\n]/;
/** What the fields of a response mean. @returns undefined when they are malformed (RFC 9113, 8.1.1) */
export function toResponseFields(decoded) {
    const headers = Object.create(NO_FIELDS);
    let status = 0;
    let bodyBytes = -1;
    for (const [at, field] of decoded.entries()) {
        const { name, value } = field;
        if (name === ":status") {
            if (at > 0 || !STATUS.test(value))
                return undefined;
            status = Number(value);
        }
        else if (name.startsWith(":")) {
            return undefined;
        }
        else if (field.kind === FORBIDDEN && (kindOf(name) === FORBIDDEN || BAD_VALUE.test(value))) {
            return undefined;
        }
        else if (name === "content-length") {
            if (!CONTENT_LENGTH.test(value))
                return undefined;
            bodyBytes = Number(value);
        }
        const earlier = headers[name];
        headers[name] = join(earlier, field);
    }
    return { status, headers, bodyBytes };
}
