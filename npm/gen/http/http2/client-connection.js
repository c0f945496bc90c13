// Generated from src/http/http2/client-connection.ts by "npm run generate -- code". Do not edit.
import { domainToASCII } from "node:url";
import { KIB, MIB } from "../../base/units.js";
import { HTTP2_LIMITS } from "../limits.js";
import { FieldSection } from "../stream.js";
import { Endpoint } from "./endpoint.js";
import { PING_BYTES } from "./frame-writer.js";
import * as h2 from "./frames.js";
import { ConnectionError, readUint31, readUint32 } from "./frames.js";
import { HeaderReader, toResponseFields } from "./header-reader.js";
import { encode } from "./hpack.js";
import { StreamState } from "./message-sender.js";
/** Bytes of all responses that may be under way. The streams' windows limit what waits for its reader. */
const CONNECTION_WINDOW_BYTES = 8 * MIB;
/** The window of a response grows up to this multiple while it limits the rate, as on a long connection. */
const WINDOW_GROWTH_MAX = 8;
/** Bytes by which all windows of a connection may grow together. */
const GROWN_BYTES_MAX = 64 * MIB;
/** Of a header or a trailer, which may hold an error. */
const HEADER_BYTES_MAX = 64 * KIB;
/** Frames without data that may come while the server reads none of the answers. */
const UNREAD_ANSWERS_MAX = 10_000;
/** Characters of a server's GOAWAY that are shown in an error. */
const REASON_LENGTH_MAX = 200;
/** Responses with a lower status are followed by another one. */
const HTTP_OK = 200;
/** Connections are checked so often between two pings. A check may be late by that part of the interval. */
export const CHECKS_PER_PING = 4;
/** A connection counts as silent after so many checks without an answer to a ping. */
const SILENT_CHECKS = 4;
const PING_ALIVE = Buffer.alloc(PING_BYTES, "alive   ");
/** Requests have none. */
const NO_DATE = { encoded: new Uint8Array(0) };
/** The client's side of one connection of HTTP/2 (RFC 9113). */
export class ClientConnection extends Endpoint {
    #clock;
    /** First window of each response: bytes that may be under way, or wait while it is paused. */
    #windowBytes;
    #fields = new HeaderReader(HEADER_BYTES_MAX, HTTP2_LIMITS.headerFieldsMax, toResponseFields);
    #nextId = 1;
    /** The first fields of all requests, encoded. */
    #target;
    /** The reason that the server has given for the end. */
    #reason;
    #settle = () => { };
    /**
     * Streams that have got a body before a header. Servers on Bun's `node:http2` end a stream like this before they
     * reset it, so the reset is awaited first.
     */
    #beforeHeader = [];
    #grownBytes = 0;
    /** How long the server took to answer our SETTINGS; 0: it has not yet. */
    #roundTripMs = 0;
    #unreadAnswers = 0;
    /** Calls that were aborted. Servers end connections with many of those. */
    cancelCount = 0;
    #openedMs;
    /** When it became idle, or was last known to be alive. */
    #sinceMs;
    /** Checks since an unanswered ping; 0: there is none. */
    #unansweredChecks = 0;
    /** Something has arrived since the last check. */
    #hasRead = false;
    /** @param address of the server: with `scheme` a part of each request's header */
    constructor(socket, address, scheme, windowBytes, clock) {
        super(socket, true, NO_DATE, CONNECTION_WINDOW_BYTES, HTTP2_LIMITS);
        this.#clock = clock;
        this.#windowBytes = windowBytes;
        const target = { ":scheme": scheme, ":authority": authorityOf(address) };
        this.#target = encode(new FieldSection(undefined, target));
        this.#openedMs = clock.monotonicMs();
        this.#sinceMs = this.#openedMs;
        this.frames.preface();
        this.frames.settings([
            [h2.SETTING_ENABLE_PUSH, 0],
            [h2.SETTING_INITIAL_WINDOW_SIZE, windowBytes],
            [h2.SETTING_MAX_HEADER_LIST_SIZE, HEADER_BYTES_MAX],
        ]);
        this.frames.windowUpdate(0, CONNECTION_WINDOW_BYTES - h2.INITIAL_WINDOW_BYTES);
        socket.on("data", (chunk) => {
            if (this.state !== "ended")
                this.handle(chunk);
        });
        socket.on("end", () => this.destroy());
        socket.on("error", (error) => this.#end(this.#reason ?? error));
        socket.on("close", () => this.destroy());
    }
    // Its life.
    /** Calls `settle` when the server's SETTINGS have arrived, or when the connection has ended before. */
    whenSettled(settle) {
        this.#settle = settle;
    }
    /** False when it accepts no more calls. */
    get isOpen() {
        return this.state === "open";
    }
    get callCount() {
        return this.streams.size;
    }
    /** True when it has not answered a ping for some time. */
    get isSilent() {
        return this.#unansweredChecks >= SILENT_CHECKS;
    }
    /**
     * Begins a call.
     * @returns undefined when the connection accepts no more calls, or none at the moment
     * @throws {TypeError} when no header can hold a field
     */
    open(header) {
        if (this.state !== "open" || this.streams.size >= this.streamsMax)
            return undefined;
        const block = encode(header);
        const id = this.#nextId;
        this.#nextId += 2;
        const stream = new ClientStream(this, id, this.streamSendWindow, this.#windowBytes);
        this.streams.add(stream);
        this.frames.headers(id, 0, this.#target, block); // at once: ids must be sent in order
        this.frames.flushSoon();
        if (id === h2.STREAM_ID_MAX)
            this.leave();
        return stream;
    }
    /** Accepts no more calls, and ends after the last one. */
    leave() {
        if (this.state === "ended")
            return;
        this.state = "left";
        if (this.streams.size === 0)
            this.destroy();
    }
    /**
     * Closes an idle connection, pings a silent one, and ends one that does not answer. Counts checks, not time: after
     * a pause of this process, answers that arrived meanwhile must be read first.
     *
     * @param isKept it counts as in use even without calls
     */
    check(nowMs, limits, isKept = false) {
        const { pingIntervalMs, pingTimeoutMs, idleMs, mayHaveProxy } = limits;
        if (mayHaveProxy && this.#hasRead) {
            this.#unansweredChecks = 0;
            this.#sinceMs = nowMs;
        }
        this.#hasRead = false;
        if (this.#unansweredChecks > 0) {
            this.#unansweredChecks += 1;
            const silentMs = (this.#unansweredChecks - 1) * (pingIntervalMs / CHECKS_PER_PING);
            if (silentMs >= pingTimeoutMs)
                this.destroy();
        }
        else if (this.streams.size === 0 && !isKept) {
            if (nowMs - this.#sinceMs >= idleMs)
                this.destroy();
        }
        else if (nowMs - this.#sinceMs >= pingIntervalMs) {
            this.#unansweredChecks = 1;
            this.#sinceMs = nowMs;
            this.frames.ping(0, PING_ALIVE);
            if (mayHaveProxy)
                this.frames.settings([]);
        }
    }
    whenClosed(listener) {
        if (this.state === "ended")
            listener();
        else
            this.socket.once("close", listener);
    }
    destroy() {
        this.#end(this.#reason ?? new ConnectionError(h2.NO_ERROR, "the connection was lost"));
    }
    #end(failure) {
        if (this.state === "ended")
            return;
        this.state = "ended";
        this.incoming.stop();
        this.frames.flush();
        this.socket.destroy();
        for (const stream of this.streams.toArray())
            this.#close(stream, failure);
        this.#settle(failure);
    }
    read(chunk) {
        this.#hasRead = true;
        this.incoming.read(chunk);
        const streams = this.#beforeHeader;
        if (streams.length === 0)
            return;
        this.#beforeHeader = [];
        for (const stream of streams) {
            this.failStream(stream, h2.PROTOCOL_ERROR, "DATA arrived before the response headers");
        }
    }
    /** The server broke a rule of the connection. */
    fail(error) {
        const isPeers = error instanceof ConnectionError;
        const code = isPeers ? error.code : h2.INTERNAL_ERROR;
        this.frames.goaway(0, code, isPeers ? error.message : "");
        // With another protocol, the first byte is already wrong.
        const isOther = isPeers && this.state === "new";
        this.#end(isOther ? new ConnectionError(code, "it does not support HTTP/2") : error);
    }
    onSent() {
        this.#unreadAnswers = 0;
        super.onSent();
    }
    // What comes in.
    isIdle(id) {
        return id >= this.#nextId || (id & 1) === 0;
    }
    takesData(stream, id) {
        if (stream === undefined)
            this.checkBegun(id);
        else if (stream.response === undefined)
            this.#beforeHeader.push(stream);
        return stream?.response !== undefined;
    }
    onHeader(id, flags, bytes, begin, end) {
        this.checkBegun(id);
        const fields = this.#fields.read(bytes, begin, end);
        const stream = this.streams.get(id);
        if (stream === undefined)
            return;
        const isLast = (flags & h2.FLAG_END_STREAM) !== 0;
        const why = fields === undefined
            ? "the response headers are malformed"
            : takeFields(stream, fields, isLast);
        if (why !== undefined)
            this.failStream(stream, h2.PROTOCOL_ERROR, why);
        else if (isLast)
            this.onWhole(stream);
    }
    /** The response is complete, even if the request is not (RFC 9113, 8.1). */
    onWhole(stream) {
        if (stream.bodyBytesLeft > 0) {
            this.failStream(stream, h2.PROTOCOL_ERROR, "the body is shorter than its content-length");
            return;
        }
        this.endRequest(stream);
        if (!stream.isSent)
            this.#reset(stream, h2.CANCEL); // the server wants no more of it
        this.#close(stream, undefined);
    }
    onSettings(bytes, payload, end) {
        super.onSettings(bytes, payload, end);
        this.#settle();
    }
    onSettingsAck() {
        this.#roundTripMs ||= this.#clock.monotonicMs() - this.#openedMs;
    }
    onPingAck() {
        this.#unansweredChecks = 0;
    }
    onReset(stream, code) {
        const cause = new ConnectionError(code, `it reset the stream (HTTP/2 error ${code})`);
        this.#close(stream, cause, code === h2.REFUSED_STREAM);
    }
    /** The server accepts no more calls, and has not processed those after the last one that it names. */
    onGoaway(bytes, payload, end) {
        const lastId = readUint31(bytes, payload);
        const code = readUint32(bytes, payload + 4);
        const words = bytes
            .toString("latin1", payload + h2.GOAWAY_BYTES, end)
            .slice(0, REASON_LENGTH_MAX);
        const why = words.replace(/[^ -~]+/g, " ");
        const told = `it closed the connection (HTTP/2 error ${code}${why === "" ? "" : `: ${why}`})`;
        const cause = new ConnectionError(code, told);
        if (code !== h2.NO_ERROR)
            this.#reason = cause;
        for (const stream of this.streams.toArray()) {
            if (stream.id > lastId)
                this.#close(stream, cause, true);
        }
        if (this.state !== "ended")
            this.leave();
    }
    countControl(count) {
        this.#unreadAnswers = this.frames.isSending ? this.#unreadAnswers + count : 0;
        if (this.#unreadAnswers <= UNREAD_ANSWERS_MAX)
            return;
        throw new ConnectionError(h2.ENHANCE_YOUR_CALM, "the peer is not reading replies to its control frames");
    }
    // Called by streams.
    /** @returns false when the writer should wait */
    send(stream, bytes, onSent) {
        return this.messages.sendData(stream, bytes, onSent);
    }
    endRequest(stream, bytes) {
        this.messages.sendEnd(stream, bytes, undefined);
    }
    flush() {
        this.frames.flush();
    }
    cancel(stream) {
        if (!stream.isOpen)
            return;
        this.#reset(stream, h2.CANCEL);
        this.#close(stream, undefined);
    }
    onResumed(stream) {
        if (stream.isOpen)
            this.renewStreamWindow(stream);
    }
    onMessageSent() { }
    renewWindow() {
        if (this.receiveWindow >= CONNECTION_WINDOW_BYTES / 2)
            return;
        this.frames.windowUpdate(0, CONNECTION_WINDOW_BYTES - this.receiveWindow);
        this.receiveWindow = CONNECTION_WINDOW_BYTES;
    }
    renewStreamWindow(stream) {
        if (stream.isPaused || stream.receiveWindow >= stream.windowBytes / 2)
            return;
        this.#growWindow(stream);
        this.frames.windowUpdate(stream.id, stream.windowBytes - stream.receiveWindow);
        stream.receiveWindow = stream.windowBytes;
    }
    /** Doubles the window of a response when half of it was used within two round trips. */
    #growWindow(stream) {
        const { windowBytes } = stream;
        const nowMs = this.#clock.monotonicMs();
        const isFast = nowMs - stream.renewedMs < 2 * this.#roundTripMs;
        stream.renewedMs = nowMs;
        if (!isFast || windowBytes >= WINDOW_GROWTH_MAX * this.#windowBytes)
            return;
        if (this.#grownBytes + windowBytes > GROWN_BYTES_MAX)
            return;
        this.#grownBytes += windowBytes;
        stream.windowBytes += windowBytes;
    }
    failStream(stream, code, why) {
        const error = new ConnectionError(code, why);
        if (code === h2.FLOW_CONTROL_ERROR)
            throw error; // no server does this by mistake
        if (!stream.isOpen)
            return;
        this.#reset(stream, code);
        this.#close(stream, error);
    }
    #reset(stream, code) {
        this.cancelCount += 1;
        this.frames.reset(stream.id, code);
    }
    #close(stream, cause, isRefused = false) {
        if (!stream.isOpen)
            return;
        this.streams.delete(stream);
        this.#grownBytes -= stream.windowBytes - this.#windowBytes;
        this.messages.drop(stream);
        if (this.streams.size === 0)
            this.#sinceMs = this.#clock.monotonicMs();
        stream.close(cause, isRefused);
        if (this.state === "left" && this.streams.size === 0)
            this.destroy();
    }
}
/** The address as a header may hold it: other letters than those of ASCII are converted. */
function authorityOf(address) {
    if (/^[!-~]*$/.test(address))
        return address;
    return address.replace(/^[^:]*/, (name) => domainToASCII(name));
}
/** @returns what is wrong with a header or a trailer */
function takeFields(stream, fields, isLast) {
    if (stream.response !== undefined) {
        if (fields.status !== 0)
            return "the response has a second set of headers";
        if (!isLast)
            return "the trailers do not close the stream";
        stream.responseTrailer = fields;
        return undefined;
    }
    if (fields.status === 0)
        return "the response headers have no status";
    if (fields.status < HTTP_OK)
        return isLast ? "the stream closed without a final response" : undefined;
    stream.response = fields;
    stream.bodyBytesLeft = fields.bodyBytes;
    return undefined;
}
/** A request to a server, and its response. */
export class ClientStream extends StreamState {
    #connection;
    method = "";
    /** Bytes that may be under way, or wait while it is paused. */
    windowBytes;
    /** When its window was last opened. */
    renewedMs = 0;
    isPaused = false;
    response;
    responseTrailer;
    #reader;
    #ending;
    #drained;
    constructor(connection, id, sendWindow, windowBytes) {
        super(id, sendWindow, windowBytes, -1);
        this.#connection = connection;
        this.windowBytes = windowBytes;
    }
    /** True when its connection has not answered a ping for some time. */
    get isSilent() {
        return this.#connection.isSilent;
    }
    /** Passes the response to `reader`. Call it once, in the turn in which the call began. */
    read(reader) {
        this.#reader = reader;
        if (this.#ending !== undefined)
            reader.onEnd(this.#ending);
    }
    /** Nothing more is sent until {@link resume}, except what is under way. */
    pause() {
        this.isPaused = true;
    }
    resume() {
        this.isPaused = false;
        this.#connection.onResumed(this);
    }
    /**
     * Sends a piece of the body, which must not change before `onSent` is called. That may never happen if the call ends.
     * @returns false: wait for {@link whenDrained}
     */
    write(bytes, onSent) {
        return this.isEnded || this.#connection.send(this, bytes, onSent);
    }
    /** After a `write` that returned false: calls `listener` when everything was sent, or the call is over. */
    whenDrained(listener) {
        if (this.isDrainDue)
            this.#drained = listener;
        else
            listener();
    }
    end() {
        if (!this.isEnded)
            this.#connection.endRequest(this);
    }
    /** Sends the whole body, and writes it to the socket now instead of at the end of the turn. */
    sendWhole(body) {
        this.#connection.endRequest(this, body);
        this.#connection.flush();
    }
    /** Makes later calls use another connection. This one ends after its last call. */
    retireConnection() {
        if (this.isOpen)
            this.#connection.leave();
    }
    /** Aborts the call. The reader is not called any more. */
    cancel() {
        this.#reader = undefined;
        this.#connection.cancel(this);
    }
    // For the connection.
    takeBody(bytes) {
        this.#reader?.onData(bytes);
        return false;
    }
    /** The response may go on when the request has ended. */
    drop() { }
    tellDrained() {
        this.isDrainDue = false;
        const listener = this.#drained;
        this.#drained = undefined;
        listener?.();
    }
    /** @param cause why the response is not complete; undefined: it is */
    close(cause, isRefused) {
        this.isOpen = false;
        this.isEnded = true;
        this.waiting = undefined;
        this.tellDrained();
        this.#ending = {
            header: this.response?.headers,
            trailer: this.responseTrailer?.headers,
            isWhole: cause === undefined,
            isRefused,
            cause,
        };
        const reader = this.#reader;
        this.#reader = undefined;
        reader?.onEnd(this.#ending);
    }
}
