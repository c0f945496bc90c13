// Generated from src/sdk/outbox/types.ts by "npm run generate -- code". Do not edit.
import type { LogError } from "../log-error.js";
import type { DeletionMark, LogRecord, NewRecord, ReadOptions, RecordHeaders, RecordOptions, Value } from "../types.js";
/**
 * A record to append through the outbox. The key is required: when the outcome of an append is unknown, the outbox
 * reads the records of that key to find out whether it succeeded.
 */
export interface OutboxRecord extends RecordOptions {
    readonly key: string | Uint8Array;
    readonly value: Value;
    readonly headers?: Readonly<Record<string, string | Uint8Array>>;
    /** True for a tombstone, whose value is empty. */
    readonly isDeletion?: boolean;
}
export interface OutboxOptions {
    /** The name of the outbox. Pages of the same origin that use the same name share it. Defaults to `"default"`. */
    readonly name?: string;
    /**
     * Called when the server rejects a record, for example because the topic does not exist or the client lacks
     * permission. Return true to discard the record. Otherwise it is retried every 30 seconds and blocks the records
     * behind it. Without this option, the refusal is logged.
     */
    readonly onRefused?: (error: LogError, topic: string, record: OutboxRecord) => boolean | undefined;
}
export interface OutboxReadOptions extends ReadOptions {
    /**
     * The name under which the read position is saved. A later read with the same name resumes at that position, even
     * after a reload. `from` applies only when no position has been saved yet.
     */
    readonly reader: string;
}
export interface Outbox {
    /**
     * Adds a record to the outbox and resolves when the browser has written it to disk. Records are appended as soon as
     * the server is reachable, exactly once and in the order in which they were added. A `delay` counts from when the
     * server receives the record.
     *
     * @throws {Error} if the browser cannot store the record, for example because its storage is full
     * @throws {TypeError} if the record has no key or cannot be stored without losing data
     */
    append(topic: string, record: OutboxRecord | (NewRecord<RecordHeaders> & Pick<OutboxRecord, "key">) | DeletionMark<RecordHeaders>, options?: RecordOptions): Promise<void>;
    /** Returns the number of records waiting to be sent, including those added by other pages that share the outbox. */
    count(): Promise<number>;
    /**
     * Reads like `Topic.read` and saves the position in the browser. A record counts as read when you request the next
     * one, so the last record may be delivered again after a crash.
     */
    read(topic: string, options: OutboxReadOptions): AsyncIterableIterator<LogRecord>;
    /** Stops sending. The remaining records are sent by another page, or when the outbox is next opened. */
    close(): Promise<void>;
}
