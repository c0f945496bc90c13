// Generated from src/sdk/streams.ts by "npm run generate -- code". Do not edit.
/**
 * Resumable streams: writes a `ReadableStream` to a key, and serves it as a `Response` from any process, also while it is
 * still being written. See docs/guides/typescript.md for an example.
 *
 * A stream is a `start` record, any number of `data` records, and an `end` or `abort` record. The header `body-part` has that
 * type. All records but the first also have `body-start`, the offset of the first, and `body-position`, the number of bytes
 * before them. A `data` record without a value is a heartbeat.
 */
import type { Duration, Topic } from "./types.js";
export interface WrittenStream {
    /**
     * Resolves when the whole stream has been appended. It rejects if the source or an append fails, or the key is deleted, and readers
     * then get an error too. If the program has not accessed it by then, the error is logged. On a serverless platform, pass it to `waitUntil`.
     */
    readonly finished: Promise<void>;
}
export interface ResumeOptions {
    /** Headers of the response. By default, it is plain text that must not be cached. */
    readonly headers?: ConstructorParameters<typeof Headers>[0];
    /** The number of bytes that the receiver already has, which are left out. Defaults to 0. */
    readonly skipBytes?: number;
    /** If true, a stream that has ended counts as absent. By default, it is served again. */
    readonly onlyActive?: boolean;
    /**
     * How long the writer may be silent before the body fails. Defaults to one minute. A writer whose source is idle appends a
     * heartbeat every 15 seconds.
     */
    readonly idleTimeout?: Duration;
    /** Cancels the call and the body. Canceling the body also stops the read. */
    readonly signal?: AbortSignal;
}
/**
 * Starts to append the chunks of `source` to a key, and resolves as soon as {@link resumeStream} finds the stream. Writing
 * continues whether or not anybody reads. Strings are stored as UTF-8.
 *
 * A key can have one stream after another. Do not append other records to it. A tombstone of the key stops the writer and
 * cancels the source, provided that the client may read the key.
 *
 * @throws {LogError} if the topic is compacted, or the first append fails. The source is then canceled.
 */
export declare function writeStream(topic: Topic, key: string | Uint8Array, source: ReadableStream<string> | ReadableStream<Uint8Array>): Promise<WrittenStream>;
/**
 * Serves the stream that was last written to a key: what has been written so far, and then the rest as it arrives. The body
 * continues through failovers. It fails with a `LogError`, and never just ends, if the stream was aborted, its writer has
 * stopped, or some of its records were removed.
 *
 * @returns a response with the status 200, or 204 if the key has no stream
 * @throws {LogError} if the key cannot be read, or its latest record is not part of a stream
 */
export declare function resumeStream(topic: Topic, key: string | Uint8Array, options?: ResumeOptions): Promise<Response>;
