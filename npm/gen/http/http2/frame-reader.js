// Generated from src/http/http2/frame-reader.ts by "npm run generate -- code". Do not edit.
// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds
import { partOf } from "../../platform/copy-bytes.js";
import * as h2 from "./frames.js";
import { ConnectionError, readUint24, readUint31 } from "./frames.js";
const NOTHING = Buffer.alloc(0);
/**
 * Splits the bytes of a peer into frames, wherever the network has cut them. DATA is passed on as it arrives, so at
 * most one other frame, of up to 16 KiB, is copied and held.
 */
export class FrameReader {
    #listener;
    /** False until the preface of a client has arrived. */
    #hasPreface;
    #isStopped = false;
    #isPaused = false;
    /** The beginning of an incomplete frame, or of the preface. */
    #held = NOTHING;
    #heldBytes = 0;
    /** Bytes of the current DATA that have not arrived: of its body, and of its padding. */
    #bodyBytes = 0;
    #paddingBytes = 0;
    /** @param isOfServer true for the frames of a server, which sends no preface */
    constructor(listener, isOfServer = false) {
        this.#listener = listener;
        this.#hasPreface = isOfServer;
    }
    /** True when a frame other than DATA is incomplete. */
    get isWithinFrame() {
        return this.#heldBytes > 0;
    }
    /** Stops reading, even within the present chunk. */
    stop() {
        this.#isStopped = true;
        this.#held = NOTHING;
    }
    /** Leaves the frames that follow in the present chunk to a later {@link read}. */
    pause() {
        this.#isPaused = true;
    }
    /** @returns the end of `chunk`, or where it is to be read again after a {@link pause} @throws ConnectionError */
    read(chunk) {
        this.#isPaused = false;
        const from = this.#heldBytes > 0 ? this.#complete(chunk) : 0;
        const rest = this.#walk(chunk, from);
        if (this.#isStopped)
            return chunk.length;
        if (this.#isPaused || rest === chunk.length)
            return rest;
        this.#heldBytes = chunk.length - rest;
        this.#held = Buffer.allocUnsafeSlow(this.#neededBytes(chunk, rest, this.#heldBytes));
        chunk.copy(this.#held, 0, rest);
        return chunk.length;
    }
    /** Handles complete frames, and DATA as far as it has arrived. @returns where the rest begins */
    #walk(chunk, from) {
        const end = chunk.length;
        let at = from;
        if (!this.#hasPreface) {
            this.#checkPreface(chunk, at);
            if (end - at < h2.PREFACE.length)
                return at;
            this.#hasPreface = true;
            at += h2.PREFACE.length;
        }
        while (at < end && !this.#isStopped && !this.#isPaused) {
            if (this.#bodyBytes > 0 || this.#paddingBytes > 0) {
                at = this.#walkData(chunk, at, end);
                continue;
            }
            const next = at + this.#neededBytes(chunk, at, end - at);
            if (next > end)
                break;
            if (chunk[at + 3] === h2.DATA)
                this.#beginData(chunk, at);
            else {
                const id = readUint31(chunk, at + 5);
                const payload = at + h2.FRAME_HEAD_BYTES;
                this.#listener.onFrame(chunk[at + 3], chunk[at + 4], id, chunk, payload, next);
            }
            at = next;
        }
        return at;
    }
    #checkPreface(chunk, at) {
        const length = Math.min(chunk.length - at, h2.PREFACE.length);
        if (h2.PREFACE.compare(chunk, at, at + length, 0, length) === 0)
            return;
        throw new ConnectionError(h2.PROTOCOL_ERROR, "invalid HTTP/2 connection preface");
    }
    #beginData(chunk, at) {
        const length = readUint24(chunk, at);
        const flags = chunk[at + 4];
        const isPadded = (flags & h2.FLAG_PADDED) !== 0;
        this.#paddingBytes = isPadded ? (chunk[at + h2.FRAME_HEAD_BYTES] ?? 0) : 0;
        this.#bodyBytes = length - this.#paddingBytes - (isPadded ? 1 : 0);
        if (this.#bodyBytes < 0) {
            throw new ConnectionError(h2.PROTOCOL_ERROR, "the padding is longer than the frame payload");
        }
        this.#listener.onData(flags, readUint31(chunk, at + 5), length, this.#bodyBytes);
        if (this.#bodyBytes === 0 && this.#paddingBytes === 0)
            this.#listener.onBody(NOTHING, true);
    }
    /** Passes on the part of a body that has arrived, and skips padding. @returns where the rest begins */
    #walkData(chunk, from, end) {
        const bodyEnd = Math.min(end, from + this.#bodyBytes);
        const paddingEnd = Math.min(end, bodyEnd + this.#paddingBytes);
        this.#bodyBytes -= bodyEnd - from;
        this.#paddingBytes -= paddingEnd - bodyEnd;
        const isLast = this.#bodyBytes === 0 && this.#paddingBytes === 0;
        if (bodyEnd > from) {
            this.#listener.onBody(partOf(chunk, from, bodyEnd), isLast);
        }
        else if (isLast) {
            this.#listener.onBody(NOTHING, true); // after its padding
        }
        return paddingEnd;
    }
    /** Completes what is held with the beginning of `chunk`. @returns where the rest of it begins */
    #complete(chunk) {
        let from = 0;
        for (;;) {
            const neededBytes = this.#neededBytes(this.#held, 0, this.#heldBytes);
            if (this.#heldBytes === neededBytes)
                break;
            if (from === chunk.length)
                return from;
            if (this.#held.length < neededBytes) {
                const larger = Buffer.allocUnsafeSlow(neededBytes);
                this.#held.copy(larger, 0, 0, this.#heldBytes);
                this.#held = larger;
            }
            const end = Math.min(from + neededBytes - this.#heldBytes, chunk.length);
            chunk.copy(this.#held, this.#heldBytes, from, end);
            this.#heldBytes += end - from;
            from = end;
        }
        const whole = this.#held;
        this.#held = NOTHING;
        this.#heldBytes = 0;
        this.#walk(whole, 0);
        return from;
    }
    /** Bytes that are needed from `at` on, where `count` have arrived: a frame, or DATA up to its body. */
    #neededBytes(bytes, at, count) {
        if (!this.#hasPreface)
            return h2.PREFACE.length;
        if (count < h2.FRAME_HEAD_BYTES)
            return h2.FRAME_HEAD_BYTES;
        const length = readUint24(bytes, at);
        if (length > h2.FRAME_BYTES_MAX) {
            throw new ConnectionError(h2.FRAME_SIZE_ERROR, "a frame is too large");
        }
        if (bytes[at + 3] !== h2.DATA)
            return h2.FRAME_HEAD_BYTES + length;
        const isPadded = ((bytes[at + 4] ?? 0) & h2.FLAG_PADDED) !== 0;
        return isPadded ? h2.FRAME_HEAD_BYTES + 1 : h2.FRAME_HEAD_BYTES;
    }
}
/**
 * Finds the header in a HEADERS frame and the CONTINUATION frames after it. Holds nothing of a complete one:
 * otherwise an idle connection would hold the bytes that arrived with its last header.
 */
export class HeaderFrames {
    #bytesMax;
    #framesMax;
    /** The stream whose header continues in the next frame; 0: there is none. */
    openId = 0;
    /** Flags of the HEADERS frame. */
    flags = 0;
    #parts = [];
    #partsBytes = 0;
    constructor(bytesMax, framesMax) {
        this.#bytesMax = bytesMax;
        this.#framesMax = framesMax;
    }
    /** Call it before each frame is handled. @throws ConnectionError when another frame must come first */
    checkOrder(isFirst, type, flags, id) {
        if (isFirst && (type !== h2.SETTINGS || (flags & h2.FLAG_ACK) !== 0)) {
            throw new ConnectionError(h2.PROTOCOL_ERROR, "SETTINGS must come first");
        }
        if (this.openId !== 0 && (type !== h2.CONTINUATION || id !== this.openId)) {
            throw new ConnectionError(h2.PROTOCOL_ERROR, "expected a CONTINUATION frame");
        }
    }
    /** Handles a HEADERS frame. @returns the header when it is complete */
    start(flags, id, payload) {
        this.flags = flags;
        let begin = 0;
        let end = payload.length;
        if ((flags & h2.FLAG_PADDED) !== 0) {
            end -= payload[0] ?? 0;
            begin += 1;
        }
        if ((flags & h2.FLAG_PRIORITY) !== 0) {
            if (begin + h2.PRIORITY_BYTES <= payload.length && readUint31(payload, begin) === id) {
                throw new ConnectionError(h2.PROTOCOL_ERROR, "a stream depends on itself");
            }
            begin += h2.PRIORITY_BYTES;
        }
        if (begin > end)
            throw new ConnectionError(h2.PROTOCOL_ERROR, "the padding is longer than the frame payload");
        const block = payload.subarray(begin, end);
        if ((flags & h2.FLAG_END_HEADERS) !== 0)
            return block;
        this.openId = id;
        this.#partsBytes = 0;
        this.#add(block);
        return undefined;
    }
    /** Handles a CONTINUATION frame. @returns the header when it is complete */
    goOn(flags, payload) {
        if (this.openId === 0) {
            throw new ConnectionError(h2.PROTOCOL_ERROR, "unexpected CONTINUATION frame");
        }
        this.#add(payload);
        if ((flags & h2.FLAG_END_HEADERS) === 0)
            return undefined;
        const whole = Buffer.concat(this.#parts);
        this.#parts = [];
        this.openId = 0;
        return whole;
    }
    #add(part) {
        this.#parts.push(Buffer.from(part));
        this.#partsBytes += part.length;
        if (this.#partsBytes <= this.#bytesMax && this.#parts.length <= this.#framesMax)
            return;
        throw new ConnectionError(h2.ENHANCE_YOUR_CALM, "the header block is too large");
    }
}
