// Generated from src/http/http2/frames.ts by "npm run generate -- code". Do not edit.
// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds
/** Frames, settings and error codes of HTTP/2 (RFC 9113). */
export const PREFACE = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "latin1");
export const FRAME_HEAD_BYTES = 9;
/** Largest payload of a frame unless the peer allows more. We never do. */
export const FRAME_BYTES_MAX = 16_384;
export const WINDOW_BYTES_MAX = 0x7fff_ffff;
/** The window until the peer sets one. */
export const INITIAL_WINDOW_BYTES = 65_535;
export const STREAM_ID_MAX = 0x7fff_ffff;
export const DATA = 0;
export const HEADERS = 1;
export const PRIORITY = 2;
export const RST_STREAM = 3;
export const SETTINGS = 4;
export const PUSH_PROMISE = 5;
export const PING = 6;
export const GOAWAY = 7;
export const WINDOW_UPDATE = 8;
export const CONTINUATION = 9;
export const FLAG_ACK = 1;
export const FLAG_END_STREAM = 1;
export const FLAG_END_HEADERS = 4;
export const FLAG_PADDED = 8;
export const FLAG_PRIORITY = 32;
/** Flags that determine where the header is in a HEADERS frame, and whether it is complete. */
export const HEADER_SHAPE = FLAG_END_HEADERS | FLAG_PADDED | FLAG_PRIORITY;
/** The optional priority in a HEADERS frame. */
export const PRIORITY_BYTES = 5;
/** Of a GOAWAY frame, without its text. */
export const GOAWAY_BYTES = 8;
export const SETTING_ENABLE_PUSH = 2;
export const SETTING_MAX_CONCURRENT_STREAMS = 3;
export const SETTING_INITIAL_WINDOW_SIZE = 4;
export const SETTING_MAX_FRAME_SIZE = 5;
export const SETTING_MAX_HEADER_LIST_SIZE = 6;
export const SETTING_BYTES = 6;
export const NO_ERROR = 0;
export const PROTOCOL_ERROR = 1;
export const INTERNAL_ERROR = 2;
export const FLOW_CONTROL_ERROR = 3;
export const STREAM_CLOSED = 5;
export const FRAME_SIZE_ERROR = 6;
export const REFUSED_STREAM = 7;
export const CANCEL = 8;
export const COMPRESSION_ERROR = 9;
export const ENHANCE_YOUR_CALM = 11;
/** A peer has broken a rule or a limit of the whole connection, which ends with GOAWAY. */
export class ConnectionError extends Error {
    code;
    constructor(code, message) {
        super(message);
        this.code = code;
    }
}
export function readUint24(bytes, at) {
    return (bytes[at] << 16) | (bytes[at + 1] << 8) | bytes[at + 2];
}
export function readUint32(bytes, at) {
    return ((bytes[at] << 24) | readUint24(bytes, at + 1)) >>> 0;
}
/** 31 bits; the first one is reserved. */
export function readUint31(bytes, at) {
    return ((bytes[at] & 0x7f) << 24) | readUint24(bytes, at + 1);
}
export function writeUint32(bytes, at, value) {
    bytes[at] = value >>> 24;
    bytes[at + 1] = value >>> 16;
    bytes[at + 2] = value >>> 8;
    bytes[at + 3] = value;
}
