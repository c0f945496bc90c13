// Generated from src/http/http2/message-sender.ts by "npm run generate -- code". Do not edit.
import { KIB, MIB } from "../../base/units.js";
import { FieldSection, WAITING_BYTES_MAX } from "../stream.js";
import { ConnectionError, FLAG_END_STREAM, FRAME_BYTES_MAX, INITIAL_WINDOW_BYTES, PROTOCOL_ERROR, } from "./frames.js";
import { encode } from "./hpack.js";
/** DATA that a connection sends in one turn of the event loop, so that others get their turn. */
const TURN_BYTES_MAX = MIB;
/** DATA of one stream before the next has its turn. */
const SHARE_BYTES = 64 * KIB;
/** Largest body that is sent in one step: it fits with its header wherever there is room for DATA. */
const WHOLE_BYTES_MAX = KIB;
const CONTINUE = new FieldSection(100, {});
/** A stream, as its connection sees it: what is sent on it, and what may still arrive. */
export class StreamState {
    id;
    /** Bytes that may still be sent; below 0 after the peer has lowered its windows. */
    sendWindow;
    /** Bytes that may still arrive. */
    receiveWindow;
    /** Bytes that `content-length` has announced and that have not arrived; below 0: it was not sent. */
    bodyBytesLeft;
    isOpen = true;
    hasHeader = false;
    /** The body is not sent, whatever is written. */
    isBodyless = false;
    /** Nothing more may be written. */
    isEnded = false;
    /** Everything was sent, including the end. */
    isSent = false;
    /** The writer was told to wait, and has not been told yet that there is room. */
    isDrainDue = false;
    /** The header, while it waits for the socket. */
    header;
    /** Pieces that wait; undefined when there are none. */
    waiting;
    trailer;
    constructor(id, sendWindow, receiveWindow, bodyBytesLeft) {
        this.id = id;
        this.sendWindow = sendWindow;
        this.receiveWindow = receiveWindow;
        this.bodyBytesLeft = bodyBytesLeft;
    }
    get pendingBytes() {
        return this.waiting?.byteLength ?? 0;
    }
}
/** Sends the messages of a connection, as far as the peer's windows and the socket allow. */
export class MessageSender {
    #frames;
    #date;
    #listener;
    /** What may be sent on all streams. */
    #window = INITIAL_WINDOW_BYTES;
    /** Set by the peer. */
    #frameBytesMax = FRAME_BYTES_MAX;
    /** Streams that can continue when the socket has room, in their order. */
    #ready = new Set();
    /** Streams that wait for the window of the connection. */
    #starved = new Set();
    /** Streams whose handler has finished and whose response has not, with the time since when nothing was sent. */
    #unfinished = new Map();
    #turnBytes = 0;
    #isWakeDue = false;
    /**
     * @param date the field of responses: empty for requests
     * @param listener called when the end of a message was sent
     */
    constructor(frames, date, listener) {
        this.#frames = frames;
        this.#date = date;
        this.#listener = listener;
    }
    sendContinue(stream) {
        if (stream.hasHeader || stream.isEnded)
            return;
        this.#frames.headers(stream.id, 0, encode(CONTINUE));
        this.#frames.flushSoon();
    }
    /** Sends a whole message: a small one in one step if possible, as nearly all unary responses are. */
    sendWhole(stream, header, body, trailer) {
        const { length } = body;
        const isAtOnce = length <= WHOLE_BYTES_MAX &&
            length <= this.#window &&
            length <= stream.sendWindow &&
            this.#turnBytes < TURN_BYTES_MAX &&
            !stream.hasHeader &&
            !stream.isEnded &&
            stream.method !== "HEAD" &&
            this.#frames.dataRoom() > 0;
        if (!isAtOnce) {
            this.sendHeader(stream, header, false);
            this.sendEnd(stream, body, trailer);
            return;
        }
        const frames = this.#frames;
        const trailerBlock = trailer.encoded ?? encode(trailer); // or throws
        frames.headers(stream.id, 0, header.encoded ?? encode(header), this.#date.encoded);
        frames.data(stream.id, 0, body, 0, length);
        frames.headers(stream.id, FLAG_END_STREAM, trailerBlock);
        frames.flushSoon();
        stream.sendWindow -= length;
        this.#window -= length;
        this.#turnBytes += length;
        stream.hasHeader = true;
        stream.isEnded = true;
        stream.isSent = true;
        this.#listener.onMessageSent(stream);
    }
    sendHeader(stream, header, isOnly) {
        if (stream.isEnded)
            return;
        encode(header); // or throws
        stream.header = header;
        stream.hasHeader = true;
        const { status } = header;
        stream.isBodyless = stream.method === "HEAD" || status === 204 || status === 304;
        if (isOnly)
            this.#endStream(stream);
        if (this.#frames.dataRoom() > 0)
            this.#sendHeaderNow(stream, header);
        else
            this.#putInLine(stream);
        this.#frames.flushSoon();
    }
    sendData(stream, bytes, onSent) {
        if (stream.isEnded)
            return false;
        if (stream.isBodyless) {
            if (onSent !== undefined)
                process.nextTick(onSent);
            return true;
        }
        const isNext = stream.waiting === undefined && stream.header === undefined;
        const sent = isNext ? this.#sendSome(stream, bytes, 0, bytes.length, false) : 0;
        this.#frames.flushSoon();
        if (isNext && sent === bytes.length) {
            if (onSent !== undefined)
                process.nextTick(onSent);
            if (this.#turnBytes < TURN_BYTES_MAX)
                return true;
        }
        else {
            stream.waiting ??= new PieceQueue();
            stream.waiting.add(bytes, sent, onSent);
        }
        this.#putInLine(stream);
        if (stream.pendingBytes < WAITING_BYTES_MAX && this.#turnBytes < TURN_BYTES_MAX)
            return true;
        stream.isDrainDue = true;
        return false;
    }
    sendEnd(stream, bytes, trailer) {
        if (stream.isEnded)
            return;
        if (trailer !== undefined)
            encode(trailer); // or throws
        stream.trailer = trailer;
        let isNext = stream.waiting === undefined && stream.header === undefined;
        if (bytes !== undefined && bytes.length > 0 && !stream.isBodyless) {
            const isLast = trailer === undefined;
            const sent = isNext ? this.#sendSome(stream, bytes, 0, bytes.length, isLast) : 0;
            if (sent < bytes.length) {
                stream.waiting ??= new PieceQueue();
                stream.waiting.add(bytes, sent, undefined);
                isNext = false;
            }
        }
        this.#endStream(stream);
        if (isNext && (stream.isSent || this.#frames.dataRoom() > 0))
            this.#finish(stream);
        else
            this.#putInLine(stream);
        this.#frames.flushSoon();
    }
    /** The peer accepts frames of so many bytes. @throws ConnectionError for an invalid value */
    allowFrames(bytesMax) {
        if (bytesMax < FRAME_BYTES_MAX || bytesMax > 0xff_ffff) {
            throw new ConnectionError(PROTOCOL_ERROR, "MAX_FRAME_SIZE is out of range");
        }
        this.#frameBytesMax = bytesMax;
    }
    /** Opens the window of the connection by `bytes`. @returns its new size */
    openWindow(bytes) {
        this.#window += bytes;
        for (const stream of this.#starved)
            this.#ready.add(stream);
        this.#starved.clear();
        return this.#window;
    }
    /** The same for one stream. `bytes` is below 0 when the client lowers its windows. */
    openStreamWindow(stream, bytes) {
        stream.sendWindow += bytes;
        if (stream.waiting !== undefined)
            this.#putInLine(stream);
        return stream.sendWindow;
    }
    /** Sends what waits. Call it in a new turn of the event loop, and when the socket has room. */
    sendReady() {
        if (this.#ready.size === 0)
            return;
        for (const stream of this.#ready) {
            if (this.#turnBytes >= TURN_BYTES_MAX || this.#frames.dataRoom() === 0)
                break;
            this.#ready.delete(stream);
            this.#sendShare(stream);
        }
        if (this.#ready.size > 0)
            this.#wakeSoon();
    }
    beginTurn() {
        this.#turnBytes = 0;
    }
    drop(stream) {
        if (this.#ready.size > 0)
            this.#ready.delete(stream);
        if (this.#starved.size > 0)
            this.#starved.delete(stream);
        if (this.#unfinished.size > 0)
            this.#unfinished.delete(stream);
    }
    /** Responses that have ended, and of which nothing was sent for `timeoutMs`. */
    stalled(nowMs, timeoutMs) {
        const found = [];
        for (const [stream, sinceMs] of this.#unfinished) {
            if (sinceMs < 0)
                this.#unfinished.set(stream, nowMs);
            else if (nowMs - sinceMs >= timeoutMs)
                found.push(stream);
        }
        return found;
    }
    /** Nothing more is written, so the rest of the request is not needed. */
    #endStream(stream) {
        stream.isEnded = true;
        stream.drop();
    }
    #sendHeaderNow(stream, header) {
        stream.header = undefined;
        const isOnly = stream.isEnded && stream.waiting === undefined && stream.trailer === undefined;
        const flags = isOnly ? FLAG_END_STREAM : 0;
        this.#frames.headers(stream.id, flags, encode(header), this.#date.encoded);
        if (!isOnly)
            return;
        stream.isSent = true;
        this.#finish(stream);
    }
    /**
     * Sends as much as windows, the socket and this turn allow.
     * @param endsStream the last byte of `piece` is the last one of the response
     * @returns where the rest begins
     */
    #sendSome(stream, piece, begin, end, endsStream) {
        let sent = begin;
        while (sent < end && this.#turnBytes < TURN_BYTES_MAX) {
            const windows = Math.min(this.#window, stream.sendWindow);
            const count = Math.min(end - sent, this.#frameBytesMax, windows, this.#frames.dataRoom());
            if (count <= 0)
                break;
            const isLast = endsStream && sent + count === piece.length;
            this.#frames.data(stream.id, isLast ? FLAG_END_STREAM : 0, piece, sent, sent + count);
            sent += count;
            stream.sendWindow -= count;
            this.#window -= count;
            this.#turnBytes += count;
            if (isLast)
                stream.isSent = true;
        }
        return sent;
    }
    /** Sends the next part of a stream's waiting data. Then other streams have their turn. */
    #sendShare(stream) {
        const { header, waiting } = stream;
        if (header !== undefined)
            this.#sendHeaderNow(stream, header);
        if (!stream.isOpen || stream.isSent)
            return;
        const isAllSent = waiting === undefined || this.#sendWaiting(stream, waiting);
        if (!stream.isOpen)
            return;
        if (!isAllSent) {
            this.#putInLine(stream);
        }
        else if (stream.isEnded) {
            this.#finish(stream);
        }
        else if (stream.isDrainDue) {
            stream.tellDrained();
        }
    }
    /** @returns true when nothing waits any more */
    #sendWaiting(stream, waiting) {
        if (this.#unfinished.size > 0 && stream.isEnded)
            this.#unfinished.set(stream, -1);
        let room = SHARE_BYTES;
        for (let piece = waiting.first; piece !== undefined && stream.isOpen; piece = waiting.first) {
            const begin = waiting.sentBytes;
            const end = Math.min(piece.length, begin + room);
            const endsStream = stream.isEnded && stream.trailer === undefined && waiting.isLast;
            const sent = this.#sendSome(stream, piece, begin, end, endsStream);
            waiting.advance(sent)?.(); // the callback may write more, or reset the stream
            room -= sent - begin;
            if (sent < piece.length)
                return false;
        }
        stream.waiting = undefined;
        return true;
    }
    /** Continues a stream as soon as that is possible. */
    #putInLine(stream) {
        if (stream.isEnded && !this.#unfinished.has(stream))
            this.#unfinished.set(stream, -1);
        if (stream.waiting !== undefined && stream.header === undefined) {
            if (stream.sendWindow <= 0)
                return; // until it opens
            if (this.#window <= 0) {
                this.#starved.add(stream);
                return;
            }
        }
        this.#ready.add(stream);
        this.#wakeSoon();
    }
    #finish(stream) {
        if (!stream.isSent) {
            const { trailer } = stream;
            if (trailer === undefined)
                this.#frames.data(stream.id, FLAG_END_STREAM, NOTHING, 0, 0);
            else
                this.#frames.headers(stream.id, FLAG_END_STREAM, encode(trailer));
        }
        stream.isSent = true;
        if (this.#unfinished.size > 0)
            this.#unfinished.delete(stream);
        this.#listener.onMessageSent(stream);
    }
    /** Continues in the next turn of the event loop. When the socket is full, it reports when it has room. */
    #wakeSoon() {
        if (this.#isWakeDue || this.#frames.isHeld || this.#frames.isSending)
            return;
        this.#isWakeDue = true;
        setImmediate(this.#wake);
    }
    #wake = () => {
        this.#isWakeDue = false;
        this.beginTurn();
        this.sendReady();
        this.#frames.flush();
    };
}
const NOTHING = new Uint8Array(0);
/** Pieces of a body that wait to be sent. */
class PieceQueue {
    #pieces = [];
    #callbacks = [];
    /** Bytes of the first piece that are sent. */
    #sentBytes = 0;
    byteLength = 0;
    get isLast() {
        return this.#pieces.length === 1;
    }
    get first() {
        return this.#pieces[0];
    }
    /** The position in {@link first} at which sending continues. */
    get sentBytes() {
        return this.#sentBytes;
    }
    /** @param sentBytes of `piece`, which is the first one if there are some */
    add(piece, sentBytes, onSent) {
        if (this.#pieces.length === 0)
            this.#sentBytes = sentBytes;
        this.#pieces.push(piece);
        this.#callbacks.push(onSent);
        this.byteLength += piece.length - sentBytes;
    }
    /** {@link first} was sent up to `sentBytes`. @returns the callback to call when that is all of it */
    advance(sentBytes) {
        this.byteLength -= sentBytes - this.#sentBytes;
        this.#sentBytes = sentBytes;
        if (sentBytes < (this.#pieces[0]?.length ?? 0))
            return undefined;
        this.#sentBytes = 0;
        this.#pieces.shift();
        return this.#callbacks.shift();
    }
}
