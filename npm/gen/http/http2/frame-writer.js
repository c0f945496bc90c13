// Generated from src/http/http2/frame-writer.ts by "npm run generate -- code". Do not edit.
import { TLSSocket } from "node:tls";
import { KIB, MIB } from "../../base/units.js";
import { copyBytes } from "../../platform/copy-bytes.js";
import { IS_BUN, lastInTurn } from "../../platform/runtime.js";
import * as h2 from "./frames.js";
import { writeUint32 } from "./frames.js";
/** Sizes of a connection's buffers: the first is enough for a usual turn, the last is for bulk data. */
const SIZES = [2 * KIB, 8 * KIB, 32 * KIB, 512 * KIB];
/** Bytes of unused buffers of each size that are kept for the next connection. */
const FREE_BYTES_MAX = 8 * MIB;
/** Bytes of one write, which stay in memory when a client stops reading. Larger ones cost a third less CPU. */
const WRITE_BYTES_MAX = 32 * KIB;
const BULK_WRITE_BYTES_MAX = 512 * KIB;
/** A client that has read so much is reading: sockets buffer less. */
const PROOF_BYTES = 8 * MIB;
/** DATA leaves room for frames that do not wait, so that no larger buffer is needed for them. */
const OTHERS_BYTES = KIB;
/** DATA goes into the next buffer when there is less room than this. */
const DATA_BYTES_MIN = KIB;
/** Bytes that may be copied while the socket has not taken the last write. */
const AHEAD_BYTES_MAX = 8 * KIB;
/**
 * Sets the size of our dynamic table to 0. A client that allows a smaller table than the default must be told so (RFC
 * 7541, 4.2); nginx allows none.
 */
const EMPTY_TABLE = 0x20;
const NUMBER_BYTES = 4;
export const PING_BYTES = 8;
/**
 * The answer to a PING waits so long for a response to go with. grpc-go sends a PING after each response, and an answer by
 * itself would wake it for nothing.
 */
const PING_ANSWER_MS = 1;
const NOTHING = Buffer.alloc(0);
const free = SIZES.map(() => []);
/**
 * Writes the frames of a connection. Frames of one turn of the event loop are written together. A connection has a
 * buffer only while there is something to send.
 */
export class FrameWriter {
    #socket;
    #listener;
    /** With TLS, Node reports later that bytes were sent. Elsewhere most are sent at once, and looking is cheaper. */
    #isTold;
    #isToServer;
    /** True while frames are being handled: their answers are sent together, by {@link flush}. */
    isHeld = false;
    /** DATA frames that were written. */
    dataCount = 0;
    #bytes = NOTHING;
    #length = 0;
    /** The write that the socket has not taken completely. */
    #sending;
    /** Bytes that the socket has taken since the last {@link stalledMs}, and when it last took some. */
    #takenBytes = 0;
    #movedMs = -1;
    #hasSentHeaders = false;
    #isFlushDue = false;
    /**
     * Only answers to PINGs wait. Some clients measure the time of each response by them, so data that arrived with the
     * PING, such as an append for the journal, is handled first.
     */
    #isPatient = false;
    #isTimed = false;
    #isEnding = false;
    /** @param isToServer the peer is another server: there are few of them, so they get the larger writes at once */
    constructor(socket, listener, isToServer = false) {
        this.#socket = socket;
        this.#isToServer = isToServer;
        this.#listener = listener;
        this.#isTold = !IS_BUN && socket instanceof TLSSocket;
    }
    /** Bytes that wait behind what the socket has not taken yet. */
    get aheadBytes() {
        return this.#sending === undefined ? 0 : this.#length;
    }
    /** True while the socket has not taken what was written to it. */
    get isSending() {
        return this.#sending !== undefined;
    }
    /** For how long the socket has taken none of the waiting bytes. Call it about every second. */
    stalledMs(nowMs) {
        const hasMoved = this.#sending === undefined || this.#takenBytes > 0;
        if (hasMoved || this.#movedMs < 0)
            this.#movedMs = nowMs;
        this.#takenBytes = 0; // a client that has read much may have stopped
        return nowMs - this.#movedMs;
    }
    // Frames.
    /** Bytes that the body of a DATA frame may have now; 0: the socket must take some first. */
    dataRoom() {
        let bytesMax = AHEAD_BYTES_MAX;
        if (this.#sending === undefined) {
            const isBulk = this.#isToServer || this.#takenBytes >= PROOF_BYTES;
            bytesMax = isBulk ? BULK_WRITE_BYTES_MAX : WRITE_BYTES_MAX;
            bytesMax -= OTHERS_BYTES;
        }
        const room = bytesMax - this.#length - h2.FRAME_HEAD_BYTES;
        if (room >= DATA_BYTES_MIN)
            return room;
        if (this.#sending !== undefined)
            return 0;
        this.flush();
        return this.dataRoom();
    }
    data(id, flags, body, begin, end) {
        const length = end - begin;
        const at = this.#begin(h2.DATA, flags, id, length);
        copyBytes(body, begin, end, this.#bytes, at);
        this.dataCount += 1;
    }
    /** @param block encoded with HPACK, followed by `date` */
    headers(id, flags, block, date = NOTHING) {
        const openingBytes = this.#hasSentHeaders ? 0 : 1;
        const length = openingBytes + block.length + date.length;
        if (length > h2.FRAME_BYTES_MAX) {
            this.#longHeaders(id, flags, block, date);
            return;
        }
        let at = this.#begin(h2.HEADERS, flags | h2.FLAG_END_HEADERS, id, length);
        if (openingBytes > 0)
            this.#bytes[at] = EMPTY_TABLE;
        this.#hasSentHeaders = true;
        at += openingBytes;
        this.#bytes.set(block, at);
        if (date.length > 0)
            this.#bytes.set(date, at + block.length);
    }
    #longHeaders(id, flags, block, date) {
        const opening = this.#hasSentHeaders ? NOTHING : Buffer.of(EMPTY_TABLE);
        this.#hasSentHeaders = true;
        const whole = Buffer.concat([opening, block, date]);
        for (let from = 0; from < whole.length; from += h2.FRAME_BYTES_MAX) {
            const part = whole.subarray(from, from + h2.FRAME_BYTES_MAX);
            const isLast = from + part.length === whole.length;
            const type = from === 0 ? h2.HEADERS : h2.CONTINUATION;
            const ownFlags = (from === 0 ? flags : 0) | (isLast ? h2.FLAG_END_HEADERS : 0);
            const at = this.#begin(type, ownFlags, id, part.length);
            this.#bytes.set(part, at);
        }
    }
    /** Begins a connection, as its client. */
    preface() {
        this.#length = h2.PREFACE.length;
        this.#grow(0);
        this.#bytes.set(h2.PREFACE);
    }
    settings(pairs) {
        let at = this.#begin(h2.SETTINGS, 0, 0, pairs.length * h2.SETTING_BYTES);
        for (const [name, value] of pairs) {
            this.#bytes[at] = 0;
            this.#bytes[at + 1] = name;
            writeUint32(this.#bytes, at + 2, value);
            at += h2.SETTING_BYTES;
        }
        this.flushSoon();
    }
    settingsAck() {
        this.#begin(h2.SETTINGS, h2.FLAG_ACK, 0, 0);
        this.flushSoon();
    }
    windowUpdate(id, addedBytes) {
        this.#number(h2.WINDOW_UPDATE, id, addedBytes);
    }
    reset(id, code) {
        this.#number(h2.RST_STREAM, id, code);
    }
    /** @param payload has {@link PING_BYTES} */
    ping(flags, payload) {
        const isAlone = this.#length === 0 || this.#isPatient;
        const at = this.#begin(h2.PING, flags, 0, PING_BYTES);
        copyBytes(payload, 0, PING_BYTES, this.#bytes, at);
        if (flags !== h2.FLAG_ACK) {
            this.flushSoon();
            return;
        }
        this.#isPatient = isAlone;
        if (!isAlone || this.#isTimed)
            return;
        this.#isTimed = true;
        setTimeout(this.#onTime, PING_ANSWER_MS);
    }
    #onTime = () => {
        this.#isTimed = false;
        if (this.#isPatient)
            this.flush();
    };
    /** @param why shown by tools at the client; ASCII */
    goaway(lastId, code, why = "") {
        const at = this.#begin(h2.GOAWAY, 0, 0, 2 * NUMBER_BYTES + why.length);
        writeUint32(this.#bytes, at, lastId);
        writeUint32(this.#bytes, at + NUMBER_BYTES, code);
        this.#bytes.write(why, at + 2 * NUMBER_BYTES, "latin1");
        this.flushSoon();
    }
    #number(type, id, value) {
        const at = this.#begin(type, 0, id, NUMBER_BYTES);
        writeUint32(this.#bytes, at, value);
        this.flushSoon();
    }
    /** Makes room for a frame and writes its head. @returns where the payload goes */
    #begin(type, flags, id, length) {
        this.#isPatient = false;
        const at = this.#length;
        this.#length = at + h2.FRAME_HEAD_BYTES + length;
        if (this.#length > this.#bytes.length)
            this.#grow(at);
        const bytes = this.#bytes;
        bytes[at] = length >>> 16;
        bytes[at + 1] = length >>> 8;
        bytes[at + 2] = length;
        bytes[at + 3] = type;
        bytes[at + 4] = flags;
        writeUint32(bytes, at + 5, id);
        return at + h2.FRAME_HEAD_BYTES;
    }
    #grow(usedBytes) {
        const larger = take(this.#length);
        if (this.#bytes.length > 0) {
            copyBytes(this.#bytes, 0, usedBytes, larger, 0);
            release(this.#bytes);
        }
        this.#bytes = larger;
    }
    // The socket.
    flushSoon() {
        if (this.isHeld || this.#isFlushDue)
            return;
        this.#isFlushDue = true;
        lastInTurn(this.#onTurn);
    }
    #onTurn = () => {
        this.#isFlushDue = false;
        this.flush();
    };
    /** Call it after frames were handled. If there are only answers to PINGs, they follow soon. */
    flushHandled() {
        if (!this.#isPatient || this.#isEnding)
            this.flush();
    }
    flush() {
        if (this.#sending !== undefined)
            return;
        this.#isPatient = false;
        if (this.#length > 0) {
            const bytes = this.#bytes;
            const length = this.#length;
            this.#bytes = NOTHING;
            this.#length = 0;
            this.#write(bytes, length);
        }
        const isOver = this.#isEnding && this.#sending === undefined;
        if (isOver && !this.#socket.writableEnded)
            this.#socket.end();
    }
    /** Ends our side of the connection when everything was sent. */
    end() {
        this.#isEnding = true;
        this.flush();
    }
    #write(bytes, length) {
        const socket = this.#socket;
        if (socket.destroyed || socket.writableEnded)
            return;
        const written = bytes.subarray(0, length);
        if (this.#isTold) {
            this.#sending = bytes;
            socket.write(written, this.#onWritten);
            return;
        }
        socket.write(written);
        if (socket.writableLength === 0) {
            this.#takenBytes += length;
            release(bytes);
        }
        else {
            this.#sending = bytes;
            socket.write("", this.#onWritten); // called when the bytes before it are gone
        }
    }
    #onWritten = (error) => {
        const bytes = this.#sending;
        this.#sending = undefined;
        if (error || bytes === undefined)
            return; // the socket closes
        this.#takenBytes += bytes.length;
        release(bytes);
        this.#listener.onSent();
    };
}
function take(byteLength) {
    let at = 0;
    while ((SIZES[at] ?? byteLength) < byteLength)
        at += 1;
    return free[at]?.pop() ?? Buffer.allocUnsafeSlow(SIZES[at] ?? 2 * byteLength);
}
function release(bytes) {
    const { length } = bytes;
    const unused = free[SIZES.indexOf(length)];
    if (unused !== undefined && unused.length * length < FREE_BYTES_MAX)
        unused.push(bytes);
}
