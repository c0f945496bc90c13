// Generated from src/sdk/streams.ts by "npm run generate -- code". Do not edit.
/**
 * Resumable streams: writes a `ReadableStream` to a key, and serves it as a `Response` from any process, also while it is
 * still being written. See docs/guides/typescript.md for an example.
 *
 * A stream is a `start` record, any number of `data` records, and an `end` or `abort` record. The header `body-part` has that
 * type. All records but the first also have `body-start`, the offset of the first, and `body-position`, the number of bytes
 * before them. A `data` record without a value is a heartbeat.
 */
import { Backoff } from "../base/backoff.js";
import { concat, EMPTY_BYTES } from "../base/bytes.js";
import { BOOLEAN, checkNoOptions, SIGNAL } from "../base/option-names.js";
import { pause } from "../base/pause.js";
import { WEB_RANDOM } from "../client-core/random.js";
import { AdminCalls } from "./admin/calls.js";
import { CLOCK } from "./clock.js";
import { failureReason } from "./groups/failure-reason.js";
import { checkKnown, toMs } from "./input.js";
import { LogError } from "./log-error.js";
import { report } from "./logging.js";
const PART = "body-part";
const START = "body-start";
const POSITION = "body-position";
/** The most bytes in one record. The source is not read while this much waits for an append. */
const RECORD_BYTES_MAX = 2 ** 16;
/** A topic or a server allows less than that. */
const TOO_LARGE = ["RECORD_TOO_LARGE", "BATCH_TOO_LARGE"];
const HEARTBEAT_MS = 15_000;
const IDLE_MS = 60_000;
/** How long a topic is assumed to stay uncompacted. Reading its settings takes a call, which reaches all its partitions. */
const UNCOMPACTED_MS = 10_000;
/** The monotonic time at which that ends, for each handle. */
const uncompacted = new WeakMap();
const DEFAULT_HEADERS = {
    "content-type": "text/plain; charset=utf-8",
    "cache-control": "no-store",
    "x-content-type-options": "nosniff",
};
const ENCODER = new TextEncoder();
const DECODER = new TextDecoder();
export async function writeStream(topic, key, source, extra) {
    checkNoOptions(extra);
    if (!key?.length)
        throw new TypeError("Cannot write a stream without a key");
    if (typeof source?.getReader !== "function") {
        throw new TypeError("Cannot write the stream: expected a ReadableStream");
    }
    const chunks = new Chunks(source);
    const first = await refuseCompacted(topic)
        .then(() => topic.append({ key, value: "", headers: { [PART]: "start" } }))
        .catch((error) => {
        chunks.cancel(error);
        throw error;
    });
    const { offset } = first;
    const writing = appendChunks(new KeyWriter(topic, key, first), offset, chunks);
    let finished;
    writing.catch((error) => {
        if (finished !== undefined)
            return;
        const [log = { host: { logger: undefined } }] = topic.internals?.() ?? [];
        const text = `topic ${topic.name}: the stream that begins at offset ${offset} is incomplete: ${failureReason(error)}`;
        report(log, "error", text, { topic: topic.name, offset, error });
    });
    return {
        get finished() {
            // This promise has no handler, so it rejects like that of any other call.
            finished ??= writing.then();
            return finished;
        },
    };
}
/** @throws {LogError} TOPIC_COMPACTED */
async function refuseCompacted(topic) {
    const [log] = topic.internals?.() ?? [];
    if (log === undefined)
        return;
    const { clock } = log.calls;
    if (clock.monotonicMs() < (uncompacted.get(topic) ?? 0))
        return;
    const { name } = topic;
    const request = {
        topic: name,
        consistency: "READ_CONSISTENCY_COMMITTED",
    };
    // If this call fails, the append reports the cause or outlasts it.
    const found = await new AdminCalls(log).once("TopicService/GetTopic", request).catch(() => { });
    if (found === undefined)
        return;
    const settings = found["topic"]?.["effectiveSettings"];
    if (settings?.["compaction"] === true) {
        throw new LogError(`Cannot write a stream to topic "${name}": it is compacted, so it keeps only the latest record of each key. Use a topic without compaction`, { code: "failed_precondition", reason: "TOPIC_COMPACTED", metadata: { topic: name } });
    }
    uncompacted.set(topic, clock.monotonicMs() + UNCOMPACTED_MS);
}
/** One append is in flight at a time, so a failure leaves no gap. */
async function appendChunks(writer, start, chunks) {
    let position = 0;
    const append = async (part, value = EMPTY_BYTES) => {
        const headers = { [PART]: part, [START]: `${start}`, [POSITION]: `${position}` };
        await writer.append(value, headers);
        position += value.length;
    };
    let bytesMax = RECORD_BYTES_MAX;
    /** Halves its records for as long as the server finds them too large. */
    const appendData = async (bytes) => {
        const begin = position;
        do {
            const value = bytes.subarray(position - begin, position - begin + bytesMax);
            await append("data", value).catch((error) => {
                if (error.mayBeDone || value.length <= 1 || !TOO_LARGE.includes(error.reason))
                    throw error;
                bytesMax = Math.ceil(value.length / 2);
            });
        } while (position - begin < bytes.length);
    };
    try {
        for (let bytes = await chunks.take(); bytes; bytes = await chunks.take())
            await appendData(bytes);
    }
    catch (error) {
        chunks.cancel(error);
        // The error's text is not stored, because readers are often end users. If this fails, they notice the silence.
        await append("abort").catch(() => { });
        throw error;
    }
    await append("end");
}
/** Appends to a key until that is deleted. A record after the tombstone would bring the key back. */
class KeyWriter {
    #topic;
    #key;
    #first;
    /** The key has no tombstone from the first record up to this offset. */
    #lastOffset;
    /** It is named only if the topic is partitioned by client. */
    #partition;
    #mayRead = true;
    constructor(topic, key, first) {
        this.#topic = topic;
        this.#key = key;
        this.#first = first;
        this.#lastOffset = first.offset;
    }
    /** @throws {LogError} with the code `not_found` if the key was deleted */
    async append(value, headers) {
        const [key, partition] = [this.#key, this.#partition];
        const record = { key, value, headers };
        if (!this.#mayRead)
            return void (await this.#topic.append(record));
        const decide = async ([last]) => {
            if (last === undefined || !(await this.#isDeletedUpTo(last)))
                return [record];
            throw new LogError("Cannot write the stream: its key was deleted", { code: "not_found" });
        };
        try {
            const { lastOffset } = await this.#topic.transact([key], decide, { partition });
            this.#lastOffset = lastOffset ?? this.#lastOffset;
        }
        catch (thrown) {
            const reason = thrown instanceof LogError && !thrown.mayBeDone ? thrown.reason : undefined;
            if (reason === "ACCESS_DENIED")
                this.#mayRead = false;
            else if (reason === "PARTITION_REQUIRED" && partition === undefined)
                this.#partition = this.#first.partition ?? 0;
            else
                throw thrown;
            await this.append(value, headers);
        }
    }
    /** Another stream may have begun after the tombstone. */
    async #isDeletedUpTo({ isDeletion, offset, partition }) {
        if (isDeletion || offset === this.#lastOffset)
            return isDeletion;
        const from = this.#lastOffset + 1;
        for await (const record of this.#topic.read({ key: this.#key, partition, from }))
            if (record.isDeletion)
                return true;
        return false;
    }
}
/** Reads a source ahead, so that the chunks that arrive during an append form one record. */
class Chunks {
    #reader;
    #parts = [];
    #byteCount = 0;
    #outcome;
    #onData = () => { };
    #onRoom = () => { };
    constructor(source) {
        this.#reader = source.getReader();
        void this.#fill();
    }
    /** @returns no bytes when a heartbeat is due, and undefined at the end @throws the error of the source */
    async take() {
        if (this.#byteCount === 0 && this.#outcome === undefined) {
            let cancel = () => { };
            await new Promise((resolve) => {
                this.#onData = resolve;
                cancel = CLOCK.schedule(HEARTBEAT_MS, resolve);
            });
            cancel();
        }
        if (this.#byteCount === 0 && this.#outcome !== undefined) {
            if (this.#outcome === "ended")
                return undefined;
            throw this.#outcome.error;
        }
        const all = this.#parts.length === 1 ? this.#parts[0] : concat(this.#parts);
        const rest = all.subarray(RECORD_BYTES_MAX);
        this.#parts = rest.length > 0 ? [rest] : [];
        this.#byteCount = rest.length;
        this.#onRoom();
        return all.subarray(0, RECORD_BYTES_MAX);
    }
    cancel(reason) {
        this.#reader.cancel(reason).catch(() => { });
    }
    /** Never rejects. */
    async #fill() {
        /** The first half of a surrogate pair that ended the previous string. */
        let held = "";
        try {
            for (;;) {
                const { done, value } = (await this.#reader.read());
                if (typeof value === "string") {
                    const text = held + value;
                    held = /[\ud800-\udbff]/.test(text.slice(-1)) ? text.slice(-1) : "";
                    this.#add(ENCODER.encode(text.slice(0, text.length - held.length)));
                }
                else if (done || value instanceof Uint8Array) {
                    this.#add(ENCODER.encode(held));
                    held = "";
                    if (done)
                        break;
                    this.#add(new Uint8Array(value));
                }
                else {
                    throw new TypeError("Cannot write the stream: its chunks must be strings or bytes");
                }
                while (this.#byteCount >= RECORD_BYTES_MAX) {
                    await new Promise((resolve) => {
                        this.#onRoom = resolve;
                    });
                }
            }
            this.#outcome = "ended";
        }
        catch (error) {
            this.#outcome = { error };
        }
        this.#onData();
    }
    #add(bytes) {
        if (bytes.length === 0)
            return;
        this.#parts.push(bytes);
        this.#byteCount += bytes.length;
        this.#onData();
    }
}
/**
 * Serves the stream that was last written to a key: what has been written so far, and then the rest as it arrives. The body
 * continues through failovers. It fails with a `LogError`, and never just ends, if the stream was aborted, its writer has
 * stopped, or some of its records were removed.
 *
 * @returns a response with the status 200, or 204 if the key has no stream
 * @throws {LogError} if the key cannot be read, or its latest record is not part of a stream
 */
export async function resumeStream(topic, key, options = {}) {
    checkKnown(options, {
        headers: 1,
        skipBytes: 1,
        onlyActive: BOOLEAN,
        idleTimeout: 1,
        signal: SIGNAL,
    });
    const { skipBytes = 0, onlyActive = false, idleTimeout = IDLE_MS, signal } = options;
    if (!Number.isSafeInteger(skipBytes) || skipBytes < 0) {
        throw new TypeError(`Cannot use ${skipBytes} as skipBytes: expected an integer of 0 or more`);
    }
    const idleMs = toMs(idleTimeout, "idleTimeout");
    const headers = new Headers(options.headers);
    for (const [name, value] of Object.entries(DEFAULT_HEADERS)) {
        if (!headers.has(name))
            headers.set(name, value);
    }
    // A proxy or a framework that compresses the body holds it back.
    if (!/\bno-transform\b/.test(headers.get("cache-control") ?? "")) {
        headers.append("cache-control", "no-transform");
    }
    const [last] = await topic.latest([key], signal && { signal });
    const part = last && headerOf(last, PART);
    if (last === undefined || last.isDeletion || (onlyActive && /^(end|abort)$/.test(part ?? ""))) {
        return new Response(null, { status: 204, headers: { "cache-control": "no-store" } });
    }
    const start = part === "start" ? last.offset : Number(headerOf(last, START));
    if (!Number.isSafeInteger(start) || start < 0) {
        throw failure("failed_precondition", "the latest record of the key is not part of a stream");
    }
    const stop = new AbortController();
    const stopping = signal === undefined ? stop.signal : AbortSignal.any([signal, stop.signal]);
    const chunks = chunksOf(follow(topic, key, last.partition, start, stopping), start, skipBytes, () => CLOCK.schedule(idleMs, () => {
        stop.abort(failure("deadline_exceeded", `its writer has been silent for ${idleMs} ms`));
    }));
    const body = new ReadableStream({
        async pull(controller) {
            const { done, value } = await chunks.next();
            if (done)
                controller.close();
            else
                controller.enqueue(value);
        },
        cancel(reason) {
            stop.abort(reason);
            chunks.return(undefined).catch(() => { });
        },
    });
    return new Response(body, { headers });
}
/** @param watch starts the timer of the writer's silence, and returns a function that cancels it */
async function* chunksOf(records, start, skipBytes, watch) {
    let position = 0;
    let cancel = watch();
    try {
        for await (const record of records) {
            if (record.isDeletion)
                throw failure("not_found", "its key was deleted");
            if (headerOf(record, START) !== `${start}`)
                continue;
            cancel();
            const part = headerOf(record, PART);
            if (part === "abort")
                throw failure("aborted", "its writer has failed");
            if (headerOf(record, POSITION) !== `${position}`) {
                throw failure("data_loss", "some of its records were removed");
            }
            if (part === "end")
                return undefined;
            // A copy, because a runtime may detach the buffer, which other records share.
            const bytes = record.value.slice(Math.max(0, skipBytes - position));
            position += record.value.length;
            if (bytes.length > 0)
                yield bytes;
            cancel = watch();
        }
        throw failure("canceled", "the log was closed");
    }
    finally {
        cancel();
    }
}
/** Follows a key. Unlike `read`, it also retries its first request, which may fall into a failover. */
async function* follow(topic, key, partition, start, signal) {
    const backoff = new Backoff(WEB_RANDOM);
    for (let from = start;; await pause(CLOCK, backoff.nextDelayMs(), signal)) {
        try {
            for await (const record of topic.read({ key, partition, from, follow: true, signal })) {
                from = record.offset + 1;
                yield record;
            }
            return;
        }
        catch (thrown) {
            if (!(thrown instanceof LogError && thrown.isRetryable))
                throw thrown;
        }
    }
}
function headerOf({ headers }, name) {
    return headers[name] && DECODER.decode(headers[name]);
}
function failure(code, why) {
    return new LogError(`Cannot resume the stream: ${why}`, { code });
}
