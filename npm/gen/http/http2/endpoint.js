// Generated from src/http/http2/endpoint.ts by "npm run generate -- code". Do not edit.
import { FrameReader, HeaderFrames } from "./frame-reader.js";
import { FrameWriter, PING_BYTES } from "./frame-writer.js";
import * as h2 from "./frames.js";
import { ConnectionError, readUint31, readUint32 } from "./frames.js";
import { MessageSender } from "./message-sender.js";
/** Changing the windows of so many streams counts as one frame without data. */
const WINDOWS_PER_FRAME = 8;
/** Lengths of the frames that have only one. */
const LENGTHS = new Map([
    [h2.PRIORITY, h2.PRIORITY_BYTES],
    [h2.RST_STREAM, 4],
    [h2.PING, PING_BYTES],
    [h2.WINDOW_UPDATE, 4],
]);
/**
 * One side of a connection of HTTP/2 (RFC 9113): what client and server do alike with the frames that arrive. The
 * subclasses decide about streams.
 */
export class Endpoint {
    socket;
    /** Sends the messages of all streams. */
    messages;
    incoming;
    frames;
    streams = new StreamList();
    /** "new": no SETTINGS have arrived; "left": begins no more calls; "ended": further input is dropped. */
    state = "new";
    /** The header block that is arriving. */
    header;
    /** Since when a frame or header is incomplete, as of the last check; below 0: one was completed since. */
    partialMs = -1;
    /** The stream whose DATA is arriving; undefined when it is dropped. */
    #data;
    #isDataLast = false;
    /** A stream may have kept a view of the last chunk that was handled. Headers and other frames are always copied. */
    isChunkKept = false;
    /** Bytes that all bodies may still send. */
    receiveWindow;
    /** The peer's initial window for each new stream. */
    streamSendWindow = h2.INITIAL_WINDOW_BYTES;
    /** Calls that the peer allows at once. */
    streamsMax = Number.POSITIVE_INFINITY;
    /** @param windowBytes the window of all bodies */
    constructor(socket, isClient, date, windowBytes, { headerBlockBytesMax, continuationsMax }) {
        this.socket = socket;
        this.incoming = new FrameReader(this, isClient);
        this.frames = new FrameWriter(socket, this, isClient);
        this.messages = new MessageSender(this.frames, date, this);
        this.header = new HeaderFrames(headerBlockBytesMax, continuationsMax);
        this.receiveWindow = windowBytes;
    }
    /** The peer has applied our SETTINGS. */
    onSettingsAck() { }
    onGoaway(_bytes, _payload, _end) { }
    /** Handles what has arrived with `read`, and sends all answers together. */
    handle(chunk) {
        this.frames.isHeld = true;
        this.isChunkKept = false;
        this.messages.beginTurn();
        try {
            this.read(chunk);
        }
        catch (error) {
            this.fail(error);
        }
        this.frames.isHeld = false;
        this.messages.sendReady();
        this.frames.flushHandled();
    }
    /** The socket has room again. */
    onSent() {
        this.messages.beginTurn();
        this.messages.sendReady();
        this.frames.flush();
    }
    onData(flags, id, length, bodyBytes) {
        const isNew = this.state === "new";
        if (isNew || this.header.openId !== 0)
            this.header.checkOrder(isNew, h2.DATA, flags, id);
        const isLast = (flags & h2.FLAG_END_STREAM) !== 0;
        this.#isDataLast = isLast;
        this.#data = undefined;
        if (length === 0 && !isLast)
            this.countControl(1);
        this.receiveWindow -= length;
        if (this.receiveWindow < 0) {
            throw new ConnectionError(h2.FLOW_CONTROL_ERROR, "the flow-control window was exceeded");
        }
        const stream = this.streams.get(id);
        if (stream !== undefined)
            stream.receiveWindow -= length;
        if (!this.takesData(stream, id, length) || stream === undefined)
            return;
        if (stream.receiveWindow < 0) {
            this.failStream(stream, h2.FLOW_CONTROL_ERROR, "the flow-control window was exceeded");
            return;
        }
        if (stream.bodyBytesLeft >= 0) {
            stream.bodyBytesLeft -= bodyBytes;
            const isShort = isLast && stream.bodyBytesLeft > 0;
            if (isShort || stream.bodyBytesLeft < 0) {
                const why = `the body is ${isShort ? "shorter" : "longer"} than its content-length`;
                this.failStream(stream, h2.PROTOCOL_ERROR, why);
                return;
            }
        }
        this.#data = stream;
    }
    onBody(bytes, isLast) {
        const stream = this.#data;
        if (bytes.length > 0 && stream?.takeBody(bytes) === false)
            this.isChunkKept = true;
        if (!isLast)
            return;
        this.#data = undefined;
        this.renewWindow();
        if (stream === undefined || !stream.isOpen)
            return;
        if (this.#isDataLast)
            this.onWhole(stream);
        else
            this.renewStreamWindow(stream);
    }
    onFrame(type, flags, id, bytes, payload, end) {
        const { header } = this;
        const isNew = this.state === "new";
        if (isNew || header.openId !== 0)
            header.checkOrder(isNew, type, flags, id);
        if (header.openId === 0)
            this.partialMs = -1;
        if (type === h2.HEADERS && (flags & h2.HEADER_SHAPE) === h2.FLAG_END_HEADERS) {
            this.onHeader(id, flags, bytes, payload, end); // nothing but the header, as nearly all are
        }
        else if (type === h2.HEADERS) {
            const block = header.start(flags, id, bytes.subarray(payload, end));
            if (block !== undefined)
                this.onHeader(id, flags, block, 0, block.length);
        }
        else if (type === h2.CONTINUATION) {
            this.countControl(1);
            const block = header.goOn(flags, bytes.subarray(payload, end));
            if (block === undefined)
                return;
            this.partialMs = -1;
            this.onHeader(id, header.flags, block, 0, block.length);
        }
        else {
            checkShape(type, flags, id, end - payload);
            this.#onControl(type, flags, id, bytes, payload, end);
        }
    }
    #onControl(type, flags, id, bytes, payload, end) {
        switch (type) {
            case h2.WINDOW_UPDATE:
                this.countControl(1);
                this.#onWindowUpdate(id, readUint31(bytes, payload));
                break;
            case h2.SETTINGS:
                if (this.state !== "new")
                    this.countControl(1);
                if ((flags & h2.FLAG_ACK) !== 0)
                    this.onSettingsAck();
                else
                    this.onSettings(bytes, payload, end);
                break;
            case h2.PING: {
                this.countControl(1);
                const data = bytes.subarray(payload, end);
                if ((flags & h2.FLAG_ACK) === 0)
                    this.frames.ping(h2.FLAG_ACK, data);
                else
                    this.onPingAck(data);
                break;
            }
            case h2.RST_STREAM: {
                const stream = this.#openStream(id);
                if (stream === undefined)
                    this.countControl(1);
                else
                    this.onReset(stream, readUint32(bytes, payload));
                break;
            }
            case h2.GOAWAY:
                this.countControl(1);
                this.onGoaway(bytes, payload, end);
                break;
            case h2.PUSH_PROMISE:
                throw new ConnectionError(h2.PROTOCOL_ERROR, "PUSH_PROMISE is not allowed");
            case h2.PRIORITY:
                if (id === 0 || readUint31(bytes, payload) === id) {
                    throw new ConnectionError(h2.PROTOCOL_ERROR, "invalid PRIORITY frame");
                }
                this.countControl(1); // it is obsolete, and ignored
                break;
            default:
                this.countControl(1); // unknown types are ignored
                break;
        }
    }
    /** The stream of a frame; undefined when it has ended. @throws ConnectionError when it was never begun */
    #openStream(id) {
        const stream = this.streams.get(id);
        if (stream === undefined)
            this.checkBegun(id);
        return stream;
    }
    checkBegun(id) {
        if (this.isIdle(id))
            throw new ConnectionError(h2.PROTOCOL_ERROR, "a frame arrived on an idle stream");
    }
    #onWindowUpdate(id, added) {
        if (id === 0) {
            if (added === 0)
                throw new ConnectionError(h2.PROTOCOL_ERROR, "WINDOW_UPDATE has an increment of 0");
            checkWindow(this.messages.openWindow(added));
            return;
        }
        const stream = this.#openStream(id);
        if (stream === undefined)
            return;
        if (added === 0) {
            this.failStream(stream, h2.PROTOCOL_ERROR, "WINDOW_UPDATE has an increment of 0");
        }
        else if (this.messages.openStreamWindow(stream, added) > h2.WINDOW_BYTES_MAX) {
            this.failStream(stream, h2.FLOW_CONTROL_ERROR, "the flow-control window is too large");
        }
    }
    onSettings(bytes, payload, end) {
        if (this.state === "new")
            this.state = "open";
        for (let at = payload; at < end; at += h2.SETTING_BYTES) {
            this.#onSetting((bytes[at] << 8) | bytes[at + 1], readUint32(bytes, at + 2));
        }
        this.frames.settingsAck();
    }
    /** The size of the peer's header table does not matter: we use none. */
    #onSetting(name, value) {
        if (name === h2.SETTING_ENABLE_PUSH && value > 1) {
            throw new ConnectionError(h2.PROTOCOL_ERROR, "ENABLE_PUSH is neither 0 nor 1");
        }
        if (name === h2.SETTING_MAX_CONCURRENT_STREAMS)
            this.streamsMax = value;
        if (name === h2.SETTING_MAX_FRAME_SIZE)
            this.messages.allowFrames(value);
        if (name !== h2.SETTING_INITIAL_WINDOW_SIZE)
            return;
        checkWindow(value);
        this.countControl(this.streams.size / WINDOWS_PER_FRAME);
        const added = value - this.streamSendWindow;
        this.streamSendWindow = value;
        for (const stream of this.streams.toArray()) {
            checkWindow(this.messages.openStreamWindow(stream, added));
        }
    }
}
/** @throws ConnectionError for a length, or a stream, that frames of this type cannot have */
function checkShape(type, flags, id, length) {
    if (id !== 0 && (type === h2.SETTINGS || type === h2.PING || type === h2.GOAWAY)) {
        throw new ConnectionError(h2.PROTOCOL_ERROR, "a connection-level frame has a stream ID");
    }
    let isRight = length === (LENGTHS.get(type) ?? length);
    if (type === h2.GOAWAY)
        isRight = length >= h2.GOAWAY_BYTES;
    if (type === h2.SETTINGS) {
        isRight = (flags & h2.FLAG_ACK) === 0 ? length % h2.SETTING_BYTES === 0 : length === 0;
    }
    if (!isRight)
        throw new ConnectionError(h2.FRAME_SIZE_ERROR, "a frame has an invalid length");
}
function checkWindow(bytes) {
    if (bytes <= h2.WINDOW_BYTES_MAX)
        return;
    throw new ConnectionError(h2.FLOW_CONTROL_ERROR, "the flow-control window is too large");
}
/**
 * The open streams of a connection, in the order of their ids. There are few, and they come and go with every call:
 * `IndexedSet` has the reason against a Map.
 */
export class StreamList {
    #streams = [];
    size = 0;
    /** @param stream with a higher id than all others */
    add(stream) {
        this.#streams.push(stream);
        this.size += 1;
    }
    /** Mostly it is the last one. */
    get(id) {
        const streams = this.#streams;
        let high = streams.length - 1;
        const last = streams[high];
        if (last === undefined || last.id <= id)
            return last?.id === id ? last : undefined;
        let low = 0;
        while (low < high) {
            const middle = (low + high) >>> 1;
            if ((streams[middle]?.id ?? 0) < id)
                low = middle + 1;
            else
                high = middle;
        }
        return streams[low]?.id === id ? streams[low] : undefined;
    }
    delete(stream) {
        const streams = this.#streams;
        const place = streams.lastIndexOf(stream);
        if (place < 0)
            return;
        // In place: runtimes are slow at moving parts of an array.
        for (let at = place + 1; at < streams.length; at += 1)
            streams[at - 1] = streams[at];
        streams.pop();
        this.size -= 1;
    }
    /** A copy, since streams may be closed meanwhile. */
    toArray() {
        return this.#streams.slice();
    }
}
