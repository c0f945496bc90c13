// Generated from src/sdk/read/backlog.ts by "npm run generate -- code". Do not edit.
/**
 * Reads what a following reader has to catch up with, in windows that grow with the link and the reader's pace (ADR 92).
 * A window is received in full whatever the reader does, so a slow reader holds no connection and no memory of a server.
 */
import { ByteWriter } from "../../base/bytes.js";
import { MESSAGE_BYTES_MAX, nextWindow, PAGE_BYTES_MIN } from "../../client-core/link-window.js";
import { ReadMessage } from "../../client-core/reader.js";
import { splitFields } from "../../client-core/wire.js";
const WINDOW_BYTES_MAX = 16_000_000;
const PAGE_RECORDS_MAX = 100_000;
/** The memory of a record that waits, besides its bytes. */
const RECORD_OVERHEAD_BYTES = 128;
/** A range is planned for this part of its window, because cutting it short closes a connection of HTTP/1.1. */
const RANGE_PART = 0.8;
const RANGE_MS_MAX = 5_000;
export class Backlog {
    #calls;
    #first;
    #signal;
    /** Undefined until the first response. */
    #offset;
    #highWatermark = 0;
    #topicId = 0;
    #cleanOffset = 0;
    #windowBytes = PAGE_BYTES_MIN;
    /** @param request a ConsumeStreamRequest @param signal must be aborted when the read ends */
    constructor(calls, request, signal) {
        this.#calls = calls;
        this.#first = request;
        this.#signal = signal;
    }
    /** Begins the request for what follows the messages so far. */
    request() {
        const writer = new ByteWriter().raw(this.#first);
        if (this.#offset === undefined)
            return writer;
        // These fields have the same tags in ConsumeRequest and ConsumeStreamRequest. The last value of a field counts.
        writer.u8(/* CONSUME_REQUEST_OFFSET_TAG */ 0x10).varint(this.#offset);
        writer.u8(/* CONSUME_REQUEST_TOPIC_ID_TAG */ 0x30).varint(this.#topicId);
        return writer.u8(/* CONSUME_REQUEST_CLEAN_OFFSET_TAG */ 0x68).varint(this.#cleanOffset);
    }
    /** Moves past a message, and returns it. */
    pass(fields) {
        const message = new ReadMessage(fields);
        this.#topicId = message.topicId || this.#topicId;
        this.#cleanOffset = message.cleanOffset || this.#cleanOffset;
        this.#offset = message.resumeOffset;
        this.#highWatermark = message.highWatermark;
        return fields;
    }
    /** Reads to the end of the topic. It holds at most two windows. */
    async *catchUp() {
        const { clock } = this.#calls;
        let [startOffset, startMs] = [this.#offset, clock.monotonicMs()];
        let fetching = this.#page();
        for (;;) {
            const messages = await fetching;
            const [offset, nowMs] = [this.#offset ?? 0, clock.monotonicMs()];
            const bytes = messages.reduce((sum, message) => sum + memoryOf(message), 0);
            const offsetsPerByte = (offset - (startOffset ?? offset)) / bytes;
            // The time includes the reader's work on the previous window, so a slow reader keeps a small one.
            const limits = [PAGE_BYTES_MIN, WINDOW_BYTES_MAX];
            this.#windowBytes = nextWindow(this.#windowBytes, bytes, nowMs - startMs, ...limits);
            [startOffset, startMs] = [offset, nowMs];
            const isAtEnd = offset >= this.#highWatermark;
            const readsAhead = !isAtEnd && this.#windowBytes > 2 * PAGE_BYTES_MIN;
            const ahead = readsAhead ? this.#window(offset, offsetsPerByte) : undefined;
            // Its failure is reported after the messages before it.
            ahead?.catch(() => { });
            for (let message = messages.shift(); message; message = messages.shift()) {
                this.#signal.throwIfAborted();
                yield message;
            }
            if (isAtEnd)
                return;
            fetching = ahead ?? this.#page();
        }
    }
    /** The last window is a page, because a range never reaches the end of a topic that keeps growing. */
    #window(offset, offsetsPerByte) {
        const planned = Math.floor(RANGE_PART * this.#windowBytes * offsetsPerByte);
        const count = Math.min(planned, this.#highWatermark - offset);
        return count > MESSAGE_BYTES_MAX * offsetsPerByte ? this.#range(offset + count) : this.#page();
    }
    async #page() {
        const request = this.request().u8(/* CONSUME_REQUEST_MAX_RECORDS_TAG */ 0x38).varint(PAGE_RECORDS_MAX);
        request
            .u8(/* CONSUME_REQUEST_MAX_BYTES_TAG */ 0x40)
            .varint(Math.min(this.#windowBytes, MESSAGE_BYTES_MAX));
        const response = await this.#calls.call("LogService/Consume", request.finish(), this.#signal);
        return [this.pass(splitFields(response))];
    }
    /** Reads more than one response can hold. It returns fewer records if they exceed the window, or after a failure. */
    async #range(endOffset) {
        const request = this.request().u8(/* CONSUME_STREAM_REQUEST_END_OFFSET_TAG */ 0x38).varint(endOffset);
        const stop = new AbortController();
        const cancel = this.#calls.clock.schedule(RANGE_MS_MAX, () => stop.abort());
        const signal = AbortSignal.any([this.#signal, stop.signal]);
        const messages = [];
        let bytes = 0;
        try {
            for await (const message of this.#calls.consumeStream(request.finish(), signal)) {
                messages.push(this.pass(message));
                bytes += memoryOf(message);
                if (bytes >= this.#windowBytes)
                    break;
            }
        }
        catch {
            // The next call is a page, which reports the failure if it lasts.
            this.#windowBytes = PAGE_BYTES_MIN;
        }
        finally {
            cancel();
            stop.abort();
        }
        return messages;
    }
}
function memoryOf(message) {
    return message.reduce((sum, { data }) => sum + data.length + RECORD_OVERHEAD_BYTES, 0);
}
