// Generated from src/client-core/reader.ts by "npm run generate -- code". Do not edit.
import { Backoff } from "../base/backoff.js";
import { ByteWriter, readVarint } from "../base/bytes.js";
import { topicOfName } from "../base/partitions.js";
import { pause } from "../base/pause.js";
import { isStale } from "./servers.js";
import { encodeDuration } from "./wire.js";
/** The compiler checks these values against the generated enums, which would bring their library into a page. */
export const LINEARIZABLE = 1;
export const ASCENDING = 2;
const NEWEST_FIRST = 2;
/** How long a server may be silent before its connection counts as dead. It is asked for a sign in half the time. */
const SILENCE_MS_MIN = 2_000;
const SILENCE_MS_MAX = 10_000;
export const EVERYTHING = { key: new Uint8Array(0), isNewestFirst: false };
export class ReadMessage {
    constructor(fields) {
        const numbers = [];
        const found = { value: 0, next: 0 };
        for (const { no, data } of fields) {
            if (no === /* CONSUME_STREAM_RESPONSE_RECORDS_NUMBER */ 1)
                continue;
            readVarint(data, 0, found);
            numbers[no] = found.value;
        }
        this.fields = fields;
        this.resumeOffset = numbers[/* CONSUME_STREAM_RESPONSE_RESUME_OFFSET_NUMBER */ 2] ?? 0;
        this.highWatermark = numbers[/* CONSUME_STREAM_RESPONSE_HIGH_WATERMARK_NUMBER */ 3] ?? 0;
        this.cleanOffset = numbers[/* CONSUME_STREAM_RESPONSE_CLEAN_OFFSET_NUMBER */ 13] ?? 0;
        this.topicId = numbers[/* CONSUME_STREAM_RESPONSE_TOPIC_ID_NUMBER */ 4] ?? 0;
        this.partition = numbers[/* CONSUME_STREAM_RESPONSE_PARTITION_NUMBER */ 14];
        this.splitOffset = numbers[/* CONSUME_STREAM_RESPONSE_SPLIT_OFFSET_NUMBER */ 19] ?? 0;
    }
    /** Calls `visit` for each record until it returns false. The record is one object, filled anew. */
    forEachRecord(record, visit) {
        const size = { value: 0, next: 0 };
        for (const { no, data } of this.fields) {
            if (no !== /* CONSUME_STREAM_RESPONSE_RECORDS_NUMBER */ 1)
                continue;
            readVarint(data, 0, size);
            record.decode(data, size.next, data.length);
            if (!visit(record))
                return;
        }
    }
}
/**
 * Reads a topic. After a retryable failure, such as a restart of the server, it reconnects with backoff and continues at
 * the last `resume_offset`. A read with an end does so at most `triesMax` times in a row. The first connection must
 * reach a server, unless it `waitsForServer`, so that a wrong address fails at once.
 * A read with the newest record first ends after the oldest record.
 *
 * @throws the error of the call when the read cannot continue, or the signal's reason on abort
 */
export async function* read(options) {
    const { start, end, topicId, cleanOffset = 0, calls, signal } = options;
    const isNewestFirst = options.selection?.isNewestFirst === true;
    const hasEnd = end !== undefined || isNewestFirst;
    const position = { start, end, topicId, cleanOffset };
    const backoff = new Backoff(options.random);
    let mayRetry = options.waitsForServer;
    let isLost = false;
    let tries = 0;
    let partition;
    for (;;) {
        try {
            for await (const message of readOnce(options, position)) {
                const offset = message.resumeOffset;
                // A stalled server accepts a read with an end again and again, but never completes it.
                if (!hasEnd || offset !== position.start.offset)
                    tries = 0;
                position.start = { offset };
                // The read of a key continues in another partition after a split.
                message.topicId = position.topicId = message.topicId || position.topicId;
                message.cleanOffset = position.cleanOffset = message.cleanOffset || position.cleanOffset;
                message.partition = partition = message.partition ?? partition;
                if (position.end === "end")
                    position.end = message.highWatermark;
                if (isLost)
                    options.onResumed?.(offset);
                isLost = false;
                mayRetry = true;
                backoff.reset();
                yield message;
                if (isNewestFirst ? offset === 0 : position.end !== undefined && offset >= position.end) {
                    return;
                }
            }
            if (hasEnd)
                return;
        }
        catch (thrown) {
            signal.throwIfAborted();
            const failure = calls.failureOf(thrown);
            mayRetry ||= failure.reason === "TRANSACTION_PENDING" || (!hasEnd && isStale(failure));
            tries += 1;
            const isOften = hasEnd && tries > (options.triesMax ?? 0);
            if (isOften || !mayRetry || !failure.isRetryable)
                throw thrown;
            calls.onRetry?.(failure, tries, options.topic);
            if (!isLost)
                options.onLost?.(failure);
            isLost = true;
        }
        await pause(options.clock, backoff.nextDelayMs(), signal);
    }
}
/** One stream, until it ends, fails, or is silent for too long. */
export async function* readOnce(options, position) {
    const { calls } = options;
    const silence = new AbortController();
    const signal = AbortSignal.any([options.signal, silence.signal]);
    const silenceMs = calls.watchesSilence ? Number.POSITIVE_INFINITY : silenceMsOf(options);
    // A server sends nothing while it waits for a leader.
    let why = "the server did not respond, or found no leader in time";
    const stop = () => silence.abort(calls.timeoutError(why));
    let cancel = options.clock.schedule(silenceMs, stop);
    try {
        let offset;
        for await (const fields of calls.consumeStream(encodeRequest(options, position), signal)) {
            const message = new ReadMessage(fields);
            // The records before the end exist, so heartbeats do not extend the wait for them.
            if (position.end && offset === message.resumeOffset)
                continue;
            offset = message.resumeOffset;
            cancel();
            why = "the server stopped responding";
            yield message;
            cancel = options.clock.schedule(silenceMs, stop);
        }
    }
    catch (thrown) {
        throw silence.signal.aborted ? silence.signal.reason : thrown;
    }
    finally {
        cancel();
        silence.abort();
    }
}
function silenceMsOf({ answerMs = 0 }) {
    return Math.min(Math.max(answerMs || SILENCE_MS_MAX, SILENCE_MS_MIN), SILENCE_MS_MAX);
}
/** Encodes a ConsumeStreamRequest for one partition. If the name selects several, the refusal describes them. */
export function encodeRequest(options, { start, end, topicId, cleanOffset }) {
    const writer = new ByteWriter().u8(/* CONSUME_STREAM_REQUEST_TOPIC_TAG */ 0x0a).text(options.topic);
    if (start.offset !== undefined)
        writer.u8(/* CONSUME_STREAM_REQUEST_OFFSET_TAG */ 0x10).varint(start.offset);
    else if (start.lastRecords !== undefined)
        writer.u8(/* CONSUME_STREAM_REQUEST_LAST_RECORDS_TAG */ 0x18).varint(start.lastRecords);
    else if (start.timeUs !== undefined)
        writer.u8(/* CONSUME_STREAM_REQUEST_APPEND_TIME_UNIX_US_TAG */ 0x20).varint(start.timeUs);
    if (start.includesOpen)
        writer.u8(/* CONSUME_STREAM_REQUEST_INCLUDE_OPEN_TRANSACTIONS_TAG */ 0x70).u8(1);
    if (end === "end")
        writer.u8(/* CONSUME_STREAM_REQUEST_CONSISTENCY_TAG */ 0x28).u8(LINEARIZABLE);
    else if (end !== undefined)
        writer.u8(/* CONSUME_STREAM_REQUEST_END_OFFSET_TAG */ 0x38).varint(end);
    if (topicId !== 0)
        writer.u8(/* CONSUME_STREAM_REQUEST_TOPIC_ID_TAG */ 0x30).varint(topicId);
    if (!options.calls.watchesSilence) {
        writer
            .u8(/* CONSUME_STREAM_REQUEST_HEARTBEAT_INTERVAL_TAG */ 0x42)
            .sized(encodeDuration(silenceMsOf(options) / 2));
    }
    if (cleanOffset !== 0)
        writer.u8(/* CONSUME_STREAM_REQUEST_CLEAN_OFFSET_TAG */ 0x68).varint(cleanOffset);
    const { selection = EVERYTHING, topic } = options;
    encodeSelection(writer, selection);
    // The server must check that no other partition has records of a history.
    if (!selection.requiresUncompacted || topicOfName(topic) === topic)
        writer.varint(/* CONSUME_STREAM_REQUEST_ONE_PARTITION_NUMBER */ 20 << 3).u8(1);
    return writer.finish();
}
/** These fields are the same in a ConsumeRequest. */
export function encodeSelection(writer, selection) {
    const { key, isPrefix, isNewestFirst, requiresUncompacted } = selection;
    if (key.length > 0)
        writer.u8(/* CONSUME_STREAM_REQUEST_KEY_TAG */ 0x5a).sized(key);
    if (isPrefix)
        writer.u8(/* CONSUME_STREAM_REQUEST_KEY_IS_PREFIX_TAG */ 0x78).u8(1);
    if (isNewestFirst)
        writer.u8(/* CONSUME_STREAM_REQUEST_DIRECTION_TAG */ 0x60).u8(NEWEST_FIRST);
    // This tag has two bytes.
    if (requiresUncompacted)
        writer.varint(/* CONSUME_STREAM_REQUEST_REQUIRE_UNCOMPACTED_NUMBER */ 16 << 3).u8(1);
}
