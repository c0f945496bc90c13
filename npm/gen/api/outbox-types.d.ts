// Generated from src/api/outbox-types.ts by "npm run generate". Do not edit.
import type { LogError } from "./log-error.js";
import type { DeletionMark, LogRecord, NewRecord, ReadOptions, RecordHeaders, Value } from "./types.js";
/** A record to append. It needs a key, by which it can be found again. */
export interface OutboxRecord {
    readonly key: string | Uint8Array;
    readonly value: Value;
    readonly headers?: Readonly<Record<string, string | Uint8Array>>;
    /** True for a deletion mark, whose value is empty. */
    readonly isDeletion?: boolean;
}
export interface OutboxOptions {
    /** Pages of an origin that use the same name share one outbox. Default `"default"`. */
    readonly name?: string;
    /**
     * Told when the log refuses a record, for example because there is no such topic, or a grant is missing. Return true to
     * drop the record. Otherwise it is tried again every 30 seconds, and those after it wait.
     */
    readonly onRefused?: (error: LogError, topic: string, record: OutboxRecord) => boolean | undefined;
}
export interface OutboxReadOptions extends ReadOptions {
    /** Reading goes on after the last record that was read by this name, also after a reload. `from` is for the first time. */
    readonly reader: string;
}
export interface Outbox {
    /**
     * Keeps a record, and resolves when the browser has it on disk. It is appended as soon as the log can be reached: once,
     * and in the order of the calls.
     *
     * @throws Error when the browser cannot keep it, for example because its storage is full; TypeError as
     *   `Topic.append` does
     */
    append(topic: string, record: OutboxRecord | (NewRecord<RecordHeaders> & Pick<OutboxRecord, "key">) | DeletionMark<RecordHeaders>): Promise<void>;
    /** So many records wait, of all pages that share the outbox. */
    count(): Promise<number>;
    /** Reads as `Topic.read` does, and remembers the position: a record counts as read when the next one is asked for. */
    read(topic: string, options: OutboxReadOptions): AsyncIterableIterator<LogRecord>;
    /** Stops sending. What waits is sent by other pages, or when the outbox is opened again. */
    close(): Promise<void>;
}
