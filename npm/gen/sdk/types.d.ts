// Generated from src/sdk/types.ts by "npm run generate -- code". Do not edit.
/** The public types of the client. Editors show these comments as the API documentation. */
import type { JobHandle, JobRef } from "./jobs/types.js";
/** A length of time: milliseconds, or a text in the units of the CLI, such as `"30s"`, `"10m"`, `"1h30m"` or `"7d"`. */
export type Duration = number | string;
/**
 * The value of a record. A string is stored as UTF-8, bytes are stored unchanged, and any other value is stored as
 * JSON. A value that JSON cannot represent without losing data, such as a `Map` or `NaN`, is rejected with a
 * `TypeError`.
 */
export type Value = string | ArrayBuffer | ArrayBufferView | number | boolean | null | {
    readonly [name: string]: unknown;
} | (object & JsonObject);
/** Excludes maps, sets, promises, functions, streams, and bodies such as a Blob. */
interface JsonObject {
    readonly [Symbol.toStringTag]?: never;
    readonly [Symbol.hasInstance]?: never;
    readonly [Symbol.asyncIterator]?: never;
    readonly getReader?: never;
    readonly arrayBuffer?: never;
}
/**
 * The headers of a record: an object, or an iterable of `[name, value]` pairs such as a `Map` or the `Headers` of
 * `fetch`. Use pairs to give a name more than one value.
 */
export type RecordHeaders = Readonly<Record<string, string | Uint8Array>> | Iterable<readonly [name: string, value: string | Uint8Array]>;
/** The ID, the due time and the time to live of a record. They can be set on the record, or passed to `append`. */
export interface RecordOptions {
    /**
     * Deduplicates the record: 1 to 256 characters. If a record with the same key and ID was appended within the topic's
     * `deduplicationWindow`, by any process, this one is not appended, whatever its value.
     */
    readonly id?: string | undefined;
    /**
     * Consumer groups receive the record only after this time, which the topic's `maxDelay` limits. `read` returns it
     * immediately.
     */
    readonly delay?: Duration | undefined;
    /** Like `delay`, but a point in time on the server's clock. A record can have only one of the two. */
    readonly notBefore?: Date | undefined;
    /**
     * The record's key expires this long after the append, unless it gets another record before. 0 means never, and the default
     * is the topic's `keyTtl`. It needs a key, and the permission `delete`.
     */
    readonly ttl?: Duration | undefined;
}
/** A record to append. */
export interface NewRecord<Headers extends RecordHeaders = Readonly<Record<string, string | Uint8Array>>> extends RecordOptions {
    readonly value: Value;
    /**
     * Identifies the entity that the record belongs to, such as an order. You can read the records of a single key, and a
     * consumer group processes the records of each key in order.
     */
    readonly key?: string | Uint8Array;
    readonly headers?: Headers;
    /** When the event happened. It is stored for readers, and has no effect on order, retention or reads by time. */
    readonly clientTime?: Date | undefined;
}
/**
 * A tombstone: a record that marks its key as deleted. It erases the earlier records of the key, unless the topic's
 * `eraseDeletedKeys` is false. It cannot be delayed: to delete a key later, append its record with a `ttl`.
 */
export interface DeletionMark<Headers extends RecordHeaders = Readonly<Record<string, string | Uint8Array>>> extends Omit<RecordOptions, "ttl"> {
    readonly key: string | Uint8Array;
    readonly isDeletion: true;
    readonly headers?: Headers;
    readonly clientTime?: Date | undefined;
}
/**
 * Anything that can be appended. A string or a `Uint8Array` becomes the value of a record without a key.
 *
 * You can also append a record that you have read. The copy keeps the key, the value, all headers (including repeated
 * names) and `clientTime`. It keeps `notBefore` and `ttl`, which starts again, and gets a new `offset`, `time` and `writer`.
 * It has an ID only if you set one, as in `{ ...record, id: record.id }`.
 */
export type AnyRecord = string | Uint8Array | NewRecord<RecordHeaders> | DeletionMark<RecordHeaders> | LogRecord;
/**
 * A byte array that `Response`, `Blob` and `crypto.subtle` accept. This is `Uint8Array<ArrayBuffer>`, written in a form
 * that TypeScript versions before 5.7 understand.
 */
export type Bytes = ReturnType<Uint8Array["slice"]>;
/**
 * A record read from a topic. Its key, value and headers are views of a larger buffer, which stays in memory while they
 * are referenced. Copy any bytes that you keep for a long time.
 */
export interface LogRecord {
    /** The position of the record in the topic, or in its partition. */
    readonly offset: number;
    /** The partition that holds the record, starting at 0. Present only if the topic is partitioned. */
    readonly partition?: number | undefined;
    /** The time at which the server appended the record. */
    readonly time: Date;
    /** The time that the producer gave the record, if any. For a Kafka producer, this is its timestamp. */
    readonly clientTime?: Date | undefined;
    /** The key, or an empty array if the record has no key. */
    readonly key: Bytes;
    readonly value: Bytes;
    /** The headers by name. If a name occurs more than once, this object holds its last value. */
    readonly headers: Readonly<Record<string, Bytes>>;
    /** True if the record is a tombstone, which marks its key as deleted. */
    readonly isDeletion: boolean;
    /** Present if the server has appended this tombstone because its key has expired. */
    readonly isExpiry?: true | undefined;
    /** The time to live in milliseconds, from the append or from the topic's `keyTtl`. 0 means for ever. */
    readonly ttl?: number | undefined;
    /** `time` plus `ttl`: when the key expires, unless it gets another record before. */
    readonly expiryTime?: Date | undefined;
    /** The ID with which the record was appended, if any. Neither a spread nor an append of the record copies it. */
    readonly id?: string | undefined;
    /** The time at which a delayed record is due for consumer groups. */
    readonly notBefore?: Date | undefined;
    /** The authenticated caller that appended the record, if the topic has `stampWriter`. An append cannot forge it. */
    readonly writer?: string | undefined;
    /** A consumer group receives a delayed record under a new offset. This is the offset that `append` returned. */
    readonly originalOffset?: number | undefined;
    /** A consumer group may receive a record from another partition after a split. This is the one to which it was appended. */
    readonly originalPartition?: number | undefined;
    /** See {@link Resumable}. Only the records of `read` have one. */
    readonly cursor?: string | undefined;
    /** Decodes the value as UTF-8. */
    text(): string;
    /**
     * Parses the value as JSON. A value that was appended as a string is stored without quotes, so read it with `text`.
     *
     * @throws {SyntaxError} if the value is not valid JSON
     */
    json<T = unknown>(): T;
}
/** What the records of `read` have besides the properties of a {@link LogRecord}. */
export interface Resumable {
    /**
     * The position of the read after this record, in all partitions that it covers. Pass it as `from` to resume without a
     * gap or a repeat. It is a URL-safe text that is valid only for this topic, and not for a later one of the same name.
     * The text is made when you get this property, and a spread of the record does not copy it.
     */
    readonly cursor: string;
}
/**
 * The offset and append time of an acknowledged record. With the default settings, the record has been synced to disk,
 * and in a cluster on a majority of the topic's replicas.
 */
export interface Appended {
    readonly offset: number;
    readonly time: Date;
    /** The partition to which the offset belongs. Present only if the topic is partitioned. */
    readonly partition?: number;
    /**
     * Present if nothing was appended because the record repeats an `id`. `offset` is then that of the first record with
     * this ID, and `time` may belong to another record.
     */
    readonly isDuplicate?: true;
}
export interface AppendOptions extends RecordOptions {
    /**
     * Appends the record only if it would get this offset, that is, if the topic still ends here. Otherwise the append
     * fails with the reason `OFFSET_MISMATCH`. A partitioned topic also needs `partition`.
     */
    readonly ifNextOffset?: number;
    /**
     * Appends to this partition, starting at 0. By default, a record goes to the partition of its key, or else to that of
     * its `id`, or else to any. In a topic that is partitioned by key, another partition than the key's is refused.
     */
    readonly partition?: number | undefined;
    /** Cancels the wait for the response. The record may still be appended: check `mayBeDone` on the error. */
    readonly signal?: AbortSignal;
}
/** The result of `appendAll` or `transact`. */
export interface AppendedAll {
    /** The number of records that were appended. */
    readonly count: number;
    /**
     * The offsets of the first and the last record, or undefined if no record was appended. With `appendAll`, records
     * from other writers may lie between the two. They are also undefined if the records went to several partitions.
     */
    readonly firstOffset: number | undefined;
    readonly lastOffset: number | undefined;
    /** The number of records that were not appended because they repeat an `id`. Present only if there were any. */
    readonly duplicateCount?: number;
    /** What each partition got, in the order of their numbers. Present only if a partitioned topic got any record. */
    readonly partitions?: readonly AppendedToPartition[];
}
/** The records that one call has appended to one partition. */
export interface AppendedToPartition {
    readonly partition: number;
    readonly count: number;
    readonly firstOffset: number;
    readonly lastOffset: number;
}
export interface ReadOptions {
    /**
     * Where to start reading:
     *
     * - `"start"` (default): at the oldest retained record.
     * - `"end"`: after the newest record.
     * - The `cursor` of a record, a batch, a list or a page: after it.
     * - An offset: at that offset. A partitioned topic needs `partition` for this, or a `key` that determines one.
     * - A negative number `-n`: at the last `n` records.
     * - A `Date`: at the first record appended at or after that time.
     */
    readonly from?: "start" | "end" | number | Date | (string & {});
    /**
     * Ends the read before the first record that was appended at or after this time, or before this offset. A partitioned
     * topic needs `partition` for an offset, or a `key` that determines one. It cannot be combined with `follow`.
     */
    readonly until?: number | Date | undefined;
    /** Reads only the records with this key, which must be 1 to 1,024 bytes long. `undefined` is refused, so omit the property. */
    readonly key?: string | Uint8Array;
    /**
     * Reads only the records whose key begins with this prefix, in all partitions. It must be 1 to 1,024 bytes long,
     * and cannot be combined with `key`. `undefined` is refused.
     */
    readonly keyPrefix?: string | Uint8Array | undefined;
    /** Reads only this partition, starting at 0. By default, the read merges all partitions. */
    readonly partition?: number | undefined;
    /**
     * If true, keeps waiting for new records. By default, the read stops at the offset where the topic ended when the
     * read started.
     */
    readonly follow?: boolean;
    /**
     * Called once, after the loop has processed the records that all partitions had when the read began, even if there were
     * none. Use it to tell an empty result from one that is still loading. The read awaits it, and fails if it throws.
     */
    readonly onCaughtUp?: (() => unknown) | undefined;
    /** Cancels the read. The iterator throws the signal's reason. */
    readonly signal?: AbortSignal;
}
export interface InvalidOption {
    /** Called for each record that does not match the schema, which is then skipped. Without it, the read throws the error. */
    readonly onInvalid?: (error: InvalidRecord) => unknown;
}
export interface BatchReadOptions extends Omit<ReadOptions, "onCaughtUp">, InvalidOption {
}
/** Consecutive records of a read. Store what you derive from them atomically with `cursor`. */
export interface RecordBatch<Read = LogRecord> {
    /** Up to 1,000 records. There are none if only the other properties have changed. */
    readonly records: readonly (Read & Resumable)[];
    /** The position after the batch. Pass it as `from` to resume without a gap or a repeat. */
    readonly cursor: string;
    /** True once this batch and the earlier ones have all records that existed when the read began. */
    readonly isCaughtUp: boolean;
}
export interface ListKeysOptions extends Pick<ReadOptions, "keyPrefix" | "partition" | "signal">, InvalidOption {
    /** `"newest"` (default) lists the key with the most recent record first, and `"key"` lists in ascending order of the keys' bytes. */
    readonly order?: "newest" | "key" | undefined;
    /** With the order `"key"`, lists only the keys above this one. */
    readonly startAfter?: string | Uint8Array | undefined;
    /** Returns the records with empty values. A schema is then not applied. */
    readonly omitValues?: boolean | undefined;
    /** Lists one page of 1 to 1,000 keys, and sets `nextPageToken`. By default, the list has all keys. */
    readonly limit?: number | undefined;
    /** Continues a list with the same `keyPrefix`, `order` and `partition`, as of the same `cursor`. */
    readonly pageToken?: string | undefined;
}
/**
 * The latest record of each key. Iterating loads the pages as they are needed. After a `break` or an
 * error, another loop continues with the next record.
 */
export interface KeyList<Read = LogRecord> extends AsyncIterable<Read> {
    /**
     * The position as of which the keys are listed. Pass it to `read` as `from` to get exactly the later changes.
     * That read fails with `DELETIONS_MISSED` when retention removes one of the keys. List them again in that case.
     */
    readonly cursor: string;
    /** Present if keys follow those of `limit`. It is URL-safe, and any client can pass it as `pageToken`. */
    readonly nextPageToken?: string | undefined;
}
export type DeleteKeysOptions = ({
    readonly key: string | Uint8Array;
} | {
    readonly keyPrefix: string | Uint8Array;
}) & {
    /**
     * Waits until no replica has the records in any file, or until `signal` aborts. The erasure begins at once in any case.
     * In a topic that keeps the history of deleted keys, it fails with `ERASURE_OFF`.
     */
    readonly erase?: boolean | undefined;
    readonly signal?: AbortSignal;
};
export interface DeletedKeys {
    /** The number of keys. A key counts once for each partition that had it. */
    readonly count: number;
    /** The number of unfinished jobs of these keys that were canceled. It is always set. */
    readonly canceledJobs?: number;
    /** True if their earlier records stay readable, because the topic has `eraseDeletedKeys: false`. */
    readonly keepsHistory: boolean;
}
export interface PageOptions extends Pick<ReadOptions, "key" | "keyPrefix" | "partition" | "signal">, InvalidOption {
    /**
     * The page has the records before this position. The default is the end of the topic.
     *
     * - A cursor, usually `older` of the previous page. That of a record lies after it, so the page includes that record.
     * - An offset, which is excluded. A partitioned topic needs `partition` for this, or a `key` that determines one.
     */
    readonly before?: string | number | undefined;
    /** The number of records, from 1 to 1,000. Defaults to 100. Only the last page has fewer. */
    readonly limit?: number | undefined;
}
/** Consecutive records, and the positions on both sides of them. A program can keep the positions, which are URL-safe. */
export interface Page<Read = LogRecord> {
    /** The newest record comes first. */
    readonly records: readonly Read[];
    /** Pass it as `before` to get the next page. It is undefined if there is no older record. */
    readonly older: string | undefined;
    /** The position after the page. Pass it to `read` as `from` to get exactly the newer records. */
    readonly cursor: string;
}
export interface PartitionOption {
    /** Uses this partition, starting at 0. By default, the hash of the key selects one. */
    readonly partition?: number | undefined;
}
export interface KeyHistoryOptions extends PartitionOption {
    readonly key: string | Uint8Array;
    /** The offset at which to start, such as the one after the last record of a snapshot. The default is the key's first record. */
    readonly from?: number | undefined;
}
export interface ExpectedKey extends PartitionOption {
    readonly key: string | Uint8Array;
    /** The offset of the key's last record, or null if the key must have no record or be deleted. */
    readonly lastOffset: number | null;
}
/**
 * The result of a staged record, which the commit fills in. Pass it to `cursorCovers`, `jobIdentity` or `Group.job`. If
 * the response to the commit was lost, it is filled in only if the transaction has read or expected the record's key.
 */
export interface Staged {
    /** The offset of the record, or of the first record with its ID. */
    readonly offset: number | undefined;
    /** Undefined unless the topic is partitioned. */
    readonly partition: number | undefined;
    /** True if the record was not appended, because it repeats an ID. */
    readonly isDuplicate: boolean | undefined;
}
/**
 * Reads and appends on any topics of one client, which take effect together or not at all. It is committed when its handler
 * or function returns, and cannot be used afterwards. See docs/guides/transactions.md.
 */
export interface Transaction {
    /**
     * Stages a record without sending a request. If the topic's schema or middleware refuses it, the transaction fails. An
     * `id`, `delay` or `notBefore` takes effect only with the commit. If all records repeat an ID, the commit appends
     * nothing. If only some do, it fails with `DUPLICATE_RECORD`.
     *
     * @throws {TypeError} if the record or an option is invalid, or the transaction has ended
     */
    append<Written>(topic: Topic<Written, unknown>, record: [Written][Written extends unknown ? 0 : never], options?: PartitionOption & RecordOptions): Staged;
    /**
     * Returns the latest record of each key, from any partitions. The transaction commits only if these keys are then
     * unchanged. For a key that it has staged, the result is the staged record, whose `offset` is -1. In a topic that is
     * partitioned by client, it searches all partitions unless you pass `partition`.
     *
     * @throws {LogError} if the server rejects the request or the timeout expires
     */
    latest<Read>(topic: Topic<unknown, Read>, keys: readonly (string | Uint8Array)[], options?: PartitionOption): Promise<readonly (Read | undefined)[]>;
    /**
     * Returns the records of a key, oldest first, followed by those that the transaction has staged. The transaction commits
     * only if the key is then unchanged. `Topic.read` sets no such condition.
     *
     * @throws {LogError} if the server rejects the request or cannot be reached
     */
    read<Read>(topic: Topic<unknown, Read>, options: KeyHistoryOptions): Promise<readonly Read[]>;
    /**
     * Makes the commit depend on the last record of a key, however old that is. If the key has another, the transaction
     * fails with `OFFSET_MISMATCH`, and is not run again. Staged records do not count.
     *
     * @throws {TypeError} if an option is invalid, or the transaction has ended
     */
    expect(topic: Topic<unknown, unknown>, options: ExpectedKey): void;
    /** Makes the commit leave out the records that repeat an ID, and append the others. */
    skipDuplicates(): void;
}
/** Information about the delivery of a record to a handler. */
export interface Delivery {
    /** The number of this attempt to process the record, starting at 1. */
    readonly attempt: number;
    /** True if a failure of this attempt makes the record a dead letter. A worker always sets it. */
    readonly isLastAttempt?: boolean | undefined;
    /**
     * Identifies the record. It is the same on every attempt, and differs for every other record of any partition or topic.
     * Store it with the result of the work, or pass it to another service, so that a repeated delivery has no effect.
     */
    readonly idempotencyKey: string;
    /**
     * Aborted when the lease on the record is lost, for example after a long network outage, after `handlerTimeout` or
     * `shutdownTimeout`, and with a `JobCanceledError` when the job is canceled. Stop processing the record, because another
     * member may now receive it. The result of a handler that has accessed an aborted signal does not count.
     */
    readonly signal: AbortSignal;
    /**
     * Asks for the record to be delivered again after `delay`, which can be up to 7 days, without using an attempt. It takes
     * effect when the handler returns, and not if it throws. Later records with the same key wait for this one.
     *
     * @throws {TypeError} if `delay` is invalid
     */
    retryAfter(delay: Duration): void;
}
/** A worker adds this to each delivery, job and batch. It is separate, so that other handlers can be called without it. */
export interface WithTransaction {
    /**
     * What the handler stages here is appended atomically with the acknowledgment, and so exactly once. If a key that it has
     * read has changed, the record is delivered again without using an attempt. The jobs of a batch share one transaction.
     */
    readonly transaction: Transaction;
}
/**
 * Processes one record for a consumer group. The record is acknowledged when the handler returns or its promise
 * resolves. If the handler throws, the record is retried after a delay. After the group's last attempt, or a
 * `PermanentError`, it is dead-lettered.
 */
export type Handler<Read = LogRecord> = (record: Read, delivery: Delivery) => unknown;
/** A record with its delivery. */
export interface Job<Read = LogRecord> extends Delivery {
    readonly record: Read;
    /**
     * Fails only this record when the handler returns. The later records of its key in the batch are then delivered again
     * without using an attempt, so do not process them. If the batch has used its transaction, that is discarded, and the
     * handler is called again with the remaining jobs.
     */
    fail(error: unknown): void;
}
/**
 * Processes records of one partition, which are in offset order. A return acknowledges them all. After an error, the handler
 * is called again with smaller parts of the batch, and only a job that fails alone uses an attempt.
 */
export type BatchHandler<Read = LogRecord> = (jobs: readonly Job<Read>[], batch: Pick<Delivery, "signal">) => unknown;
/** A {@link Handler} that may use its transaction. */
export type TransactionHandler<Read = LogRecord> = (record: Read, delivery: Delivery & WithTransaction) => unknown;
/** A {@link BatchHandler} that may use its transaction. */
export type TransactionBatchHandler<Read = LogRecord> = (jobs: readonly (Job<Read> & WithTransaction)[], batch: Pick<Delivery, "signal"> & WithTransaction) => unknown;
export interface RunOptions {
    /**
     * The maximum number of records to process at the same time, from 1 to 1,000. Records with the same key are processed
     * one at a time, in order. Defaults to 1.
     */
    readonly concurrency?: number;
    /**
     * Called when a partition of a partitioned topic has become unavailable, for example because it has no leader. The
     * worker continues with the other partitions, and resumes this one when it is back. By default, this is logged.
     */
    readonly onUnavailable?: (partition: number, message: string) => void;
    /** Stops the worker gracefully: `run` waits for the handlers in progress and then resolves. */
    readonly signal?: AbortSignal;
    /**
     * The time limit of each call of the handler, after which its signal is aborted and the attempt fails. If it still runs a
     * second later, the worker continues without it, so it may overlap the next records of its key. By default there is none.
     */
    readonly handlerTimeout?: Duration;
    /**
     * How long a worker that stops waits for its handlers. It then aborts their signals, waits for at most another second,
     * and releases their records without using an attempt. By default it waits indefinitely.
     */
    readonly shutdownTimeout?: Duration;
    /** This worker begins at most `records` records within any period `per`. While it waits, other workers get the records. */
    readonly rateLimit?: {
        readonly records: number;
        readonly per: Duration;
    };
}
export interface BatchOptions extends RunOptions {
    /** The most records in a batch, from 1 to 1,000. Defaults to 100. The worker does not wait for a batch to fill. */
    readonly batchSize?: number;
}
/** A consumer group: workers that share the records of a topic. The server tracks which records they have processed. */
export interface Group<Read = LogRecord> {
    readonly name: string;
    /**
     * Calls `handle` for the records of the consumer group, and waits for new ones until `options.signal` is aborted or
     * the log is closed. Each record is processed at least once, by one member at a time. The client renews the lease
     * while the handler runs, provided that the handler does not block the event loop.
     *
     * @throws {LogError} if the first request reaches no server or an error is not retryable. Later connection failures are retried,
     *   and with `waitForServer` the first request is too.
     */
    run(handle: TransactionHandler<Read>, options?: RunOptions): Promise<void>;
    /** Like `run`, but passes several records to each call of `handle`. `concurrency` counts batches. */
    runBatches(handle: TransactionBatchHandler<Read>, options?: BatchOptions): Promise<void>;
    /** Returns a handle to one job, without sending a request. */
    job(job: JobRef): JobHandle;
    /** Stops deliveries to all workers, which finish the jobs that they hold. Like `resume`, it needs the action `manage`. */
    pause(): Promise<void>;
    resume(): Promise<void>;
}
/** The records that `transact` appends atomically. Return undefined or an empty array to append nothing. */
export type Decision<Written = AnyRecord> = readonly Written[] | undefined;
export interface TransactOptions {
    /** Uses only this partition, starting at 0. `transact` needs it in a topic that is partitioned by client. */
    readonly partition?: number | undefined;
    /** Cancels the call. An append that is already in flight may still succeed: check `mayBeDone` on the error. */
    readonly signal?: AbortSignal;
}
/**
 * A handle to a topic: an ordered, append-only sequence of records, or one such sequence for each partition. Programs
 * implement this interface in fakes and wrappers, so further calls are functions, such as `listKeys` and `readPage`.
 */
export interface Topic<Written = AnyRecord, Read = LogRecord, Reading = ReadOptions> {
    readonly name: string;
    /**
     * Appends a record and resolves when the server has acknowledged it. Concurrent appends are batched automatically. If
     * the connection is lost, the client retries until `timeoutMs` expires, and its retries never create a duplicate.
     *
     * @throws {LogError} if the server rejects the record or the timeout expires
     * @throws {TypeError} if the record cannot be stored without losing data
     */
    append(record: Written, options?: AppendOptions): Promise<Appended>;
    /**
     * Appends many records in order, taking them from `records` as fast as the server can store them. The call is not
     * atomic: if it fails, `appendedCount` on the error is the number of records that were appended before the failure.
     * A partitioned topic keeps the order of the records within each key.
     *
     * @throws {LogError} if an append fails. An error thrown by `records` is rethrown.
     */
    appendAll(records: Iterable<Written> | AsyncIterable<Written>, options?: TransactOptions): Promise<AppendedAll>;
    /**
     * Reads records in offset order. After a lost connection, the read resumes without skipping or repeating a record.
     * All reads with `follow: true` share one connection, regardless of their topics and keys.
     *
     * The partitions of a topic are merged by append time, and the records of a key stay in order. If a partition cannot be
     * read, a read without `follow` fails. A read with `follow` retries, and continues with the others unless the topic is
     * partitioned by client and the read has not caught up.
     *
     * @throws {LogError} if the first request fails or an error is not retryable. Without `follow`, the read also fails
     *   after 10 consecutive retries.
     */
    read(options?: Reading): AsyncIterableIterator<Read & Resumable>;
    /**
     * Returns the latest record of each key, in the order of `keys`. The result is undefined for a key that has no record.
     *
     * Each partition is read as of one moment during the call, so the result includes everything that was acknowledged before.
     * It may have only a part of a concurrent transaction on several partitions, which `Transaction.latest` prevents. In a
     * topic that is partitioned by client, it searches all partitions for the record with the latest append time.
     *
     * @throws {LogError} if the server rejects the request or the timeout expires
     */
    latest(keys: readonly (string | Uint8Array)[], options?: TransactOptions): Promise<readonly (Read | undefined)[]>;
    /**
     * Performs an atomic read-modify-write on 1 to 1,000 keys, using optimistic concurrency. It reads the latest record
     * of each key, passes the records to `decide`, and appends the result atomically if none of the keys has changed in
     * the meantime. On a conflict it reads and calls `decide` again, for up to `timeoutMs`, so `decide` should have no side effects.
     * The keys and the records must belong to one partition; otherwise the call fails with `KEYS_SPAN_PARTITIONS`.
     *
     * Use it only if the caller's grant is limited to keys, or the topic forbids transactions. Otherwise use
     * `log.transaction`.
     *
     * @throws {LogError} if the read or the append fails. If `decide` throws, nothing is appended and its error is
     *   rethrown.
     */
    transact(keys: readonly (string | Uint8Array)[], decide: (records: readonly (Read | undefined)[]) => Decision<Written> | Promise<Decision<Written>>, options?: TransactOptions): Promise<AppendedAll>;
    /** Returns a handle to a consumer group of this topic. To create the group, use `log.createQueue`. */
    group(name: string): Group<Read>;
}
/** A validator that implements [Standard Schema](https://standardschema.dev), as those of Zod and Valibot do. */
export interface Schema<Input = unknown, Output = Input> {
    readonly "~standard": {
        readonly version: 1;
        readonly validate: (value: unknown) => SchemaResult<Output> | Promise<SchemaResult<Output>>;
        readonly types?: {
            readonly input: Input;
            readonly output: Output;
        } | undefined;
    };
}
export type SchemaResult<Output> = {
    readonly value: Output;
    readonly issues?: undefined;
} | {
    readonly issues: readonly SchemaIssue[];
};
/** One way in which a value does not match a schema. */
export interface SchemaIssue {
    readonly message: string;
    readonly path?: readonly (PropertyKey | {
        readonly key: PropertyKey;
    })[] | undefined;
}
export interface TopicOptions<Input = unknown, Output = unknown> {
    /**
     * Types and validates the values. The schema's input is stored as JSON, even a string, and readers get its output as
     * `data`. A value that does not match causes a `SchemaError`, which a worker treats like an `UnknownJobError`. A value
     * that is not JSON becomes a dead letter at once.
     */
    readonly schema: Schema<Input, Output>;
}
/** A record to append to a topic with a schema. */
export interface TypedNewRecord<Input> extends Omit<NewRecord<RecordHeaders>, "value"> {
    readonly value: Input;
}
/** A record read from a topic with a schema. `data` is the schema's output for its value. A tombstone has none. */
export type TypedRecord<Output> = LogRecord & ({
    readonly isDeletion: false;
    readonly data: Output;
} | {
    readonly isDeletion: true;
    readonly data: undefined;
});
/** The `SchemaError` of a record that was read. */
export interface InvalidRecord extends Error {
    readonly issues: readonly SchemaIssue[];
    readonly record: LogRecord;
}
export interface TypedReadOptions extends ReadOptions, InvalidOption {
}
/** A handle to a topic whose values are validated when they are appended and when they are read. */
export type TypedTopic<Input, Output = Input> = Topic<TypedNewRecord<Input> | DeletionMark<RecordHeaders> | LogRecord, TypedRecord<Output>, TypedReadOptions>;
/** Each message is complete without its details, which repeat its parts for structured logs. */
export interface Logger {
    warn(message: string, details: LogDetails): void;
    error(message: string, details: LogDetails): void;
}
export interface LogDetails {
    /** Empty if the message concerns the whole client. */
    readonly topic: string;
    readonly group?: string;
    /** As `jobIdentity` returns it. */
    readonly job?: string;
    readonly partition?: number | undefined;
    readonly offset?: number;
    readonly attempt?: number;
    /** What was thrown. */
    readonly error?: unknown;
}
/** Certificates and keys in PEM format: the contents of files, not their names. */
export interface TlsOptions {
    /** The CAs that may have issued the server's certificate. They replace those that the runtime trusts. */
    readonly ca?: string | Uint8Array | undefined;
    /** The client's certificate, followed by any intermediate ones. */
    readonly cert?: string | Uint8Array | undefined;
    /** The unencrypted private key of `cert`. */
    readonly key?: string | Uint8Array | undefined;
}
export interface ConnectOptions {
    /**
     * A private CA and a client certificate, on Node.js, Bun and Deno. All URLs must begin with `https://`. The client then
     * uses neither `fetch` nor its proxy. Browsers and Cloudflare Workers refuse this option.
     */
    readonly tls?: TlsOptions | undefined;
    /** Receives failed attempts, dead letters, and the warnings of tails, queues and schedules. By default they go to the console. */
    readonly logger?: Logger | undefined;
    /** An access token or JWT, or a function that returns one. The function is called before each request. */
    readonly token?: string | (() => string | Promise<string>);
    /**
     * The timeout of an append in milliseconds, including retries and time spent waiting behind earlier appends. It also
     * limits how long `latest`, and each request of `readPage` and `listKeys`, retries. Defaults to 30,000.
     */
    readonly timeoutMs?: number;
    /**
     * If true, the program may start before its server. `run` and reads with `follow: true` then wait for it until they are
     * canceled, `createTopic` and administration wait for `timeoutMs`, and other reads retry 10 times. By default these
     * calls fail if their first request reaches no server, so that a wrong address is noticed.
     */
    readonly waitForServer?: boolean;
    /**
     * Whether calls go straight to the leader of their topic, which saves the cluster the work of forwarding them. Browsers
     * ignore this option, and always rely on forwarding.
     *
     * - `true`, the default: the client calls a leader at one of the URLs that you passed to `connect`. If you have no
     *   `token`, and all URLs have the form `http://HOST:PORT`, it also uses the address that the leader advertises.
     * - A function: it receives the advertised address of a leader as a URL, such as `https://log-2.example.com:8400`. If
     *   it returns true, the client may send calls there, with your token.
     * - `false`: the client calls one server at a time, which forwards calls to the leader.
     */
    readonly direct?: boolean | ((url: string) => boolean);
    /**
     * A `SharedWorker` whose script calls `serveTabs` from `proglog/worker`. With it, all browser tabs that follow topics
     * share one connection. Without it, each tab opens its own. Pass undefined if the browser does not support shared
     * workers.
     */
    readonly worker?: {
        readonly port: {
            postMessage(message: unknown): void;
        };
        addEventListener(type: "error", listener: () => void): void;
    } | undefined;
}
/** A number of bytes, or a text in the units of the CLI, such as `"64MiB"`. */
export type Size = number | string;
/** The settings of a topic. docs/reference/api.md has their ranges, under `TopicSettings`. */
export interface TopicSettings {
    /** Records are removed once they are older than this. The default, 0, keeps them. */
    readonly retentionAge?: Duration;
    /** The oldest records are removed when the topic exceeds this size. The default, 0, sets no limit. */
    readonly retentionBytes?: Size;
    /** The number of servers that hold a replica. Defaults to 3. */
    readonly replicationFactor?: number;
    /** Defaults to 1 MiB. */
    readonly maxRecordBytes?: Size;
    /** Defaults to 64 MiB. */
    readonly maxSegmentBytes?: Size;
    /** Defaults to 1,048,576. */
    readonly maxSegmentRecords?: number;
    /** The number of recent records against which a conditional append can be checked. Defaults to 32,768. */
    readonly conflictWindowRecords?: number;
    /** Keeps only the latest record of each key. Defaults to false. */
    readonly compaction?: boolean;
    /** The minimum age at which a record is compacted. Defaults to 0. */
    readonly compactionMinLag?: Duration;
    /** The longest time that a record waits for compaction. Defaults to 7 days. */
    readonly compactionMaxLag?: Duration;
    /** How long compaction keeps a tombstone. Defaults to 24 hours. */
    readonly tombstoneRetention?: Duration;
    /** How long the topic remembers the `id` of a record. Defaults to 24 hours. */
    readonly deduplicationWindow?: Duration;
    /** Makes the server add the authenticated `writer` to each record. Defaults to false. */
    readonly stampWriter?: boolean;
    /** Makes the server store records in compressed batches. Defaults to false. */
    readonly compression?: boolean;
    /** Allows transactions to append to the topic. Defaults to true. */
    readonly transactions?: boolean;
    /**
     * The index for reads by key. `"auto"`, the default, builds it when a partition is first read by key, and `"on"` for all
     * partitions. `"off"` deletes it, so that such reads scan the partition.
     */
    readonly keyIndex?: "auto" | "on" | "off";
    /** One character, such as `/`, which turns the key index on. Reads by prefix do not need it. By default there is none. */
    readonly prefixDelimiter?: string;
    /**
     * Which tombstones remove the earlier records of their keys, within `compactionMaxLag`. The default is `"auto"`, which
     * excludes the null values of Kafka's producers. With true, all do, including those that the topic already has.
     */
    readonly eraseDeletedKeys?: boolean | "auto";
    /** The `ttl` of each record with a key that is appended without one. A change affects only later appends. The default, 0, lets no key expire. */
    readonly keyTtl?: Duration;
    /** The longest `delay` that a record may have. Defaults to 30 days. */
    readonly maxDelay?: Duration;
    /** The number of partitions, from 1 to 1,024. Defaults to 1. Only `addPartitions` changes it. Other settings apply to each. */
    readonly partitions?: number;
    /** Whether a key's hash determines its partition, or clients choose it. Defaults to `"key"`. A topic that grows gets `"client"`. */
    readonly partitioning?: "key" | "client";
}
export interface CreateTopicOptions extends TopicSettings {
    /**
     * What to do if the topic exists: leave it unchanged (the default), apply the settings that were given, or fail with
     * `TOPIC_EXISTS`. `"update"` fails if the topic has other `partitions` or `partitioning`.
     */
    readonly ifExists?: "keep" | "update" | "fail";
}
export interface QueueOptions {
    /** Whether the later jobs of a dead letter's key run, or wait until it is retried or skipped. Defaults to `"block"`. */
    readonly afterDeadLetter?: "continue" | "block";
    /** How long the jobs of a worker that has died wait before another worker gets them. Defaults to 30 seconds. */
    readonly lease?: Duration;
    /**
     * Finished jobs are removed once they are older than this. Unfinished jobs and dead letters are kept.
     * By default, all jobs are kept.
     */
    readonly retention?: Duration;
    /**
     * Up to this age, a job that a worker cannot decode is left for a newer worker, and uses no attempt. Defaults to 15
     * minutes. With 0, it gets five attempts.
     */
    readonly decodeGrace?: Duration;
    /** How long a job that keeps failing is retried before it becomes a dead letter. Defaults to one day. */
    readonly retryFor?: Duration;
    /** How many jobs may run at once, in all workers together. It is divided among the partitions. Defaults to 0, which means no limit. */
    readonly maxConcurrency?: number;
    /** How many jobs may start in any `ratePeriod`, in all workers together. It is divided likewise, and 0 means no limit. */
    readonly maxRate?: number;
    /** From one second, which is the default, to one day. */
    readonly ratePeriod?: Duration;
    /** Whether workers get no tombstones. Defaults to true. Turn it off if they keep a copy of the data, such as an index. */
    readonly skipTombstones?: boolean;
    /** The number of partitions of a new topic. Defaults to 1. */
    readonly partitions?: number;
}
/** A client for a proglog server or cluster, as returned by `connect`. */
export interface Log {
    /** Returns a handle that validates the topic's values against a schema. @throws {TypeError} for any other option */
    topic<Input, Output>(name: string, options: TopicOptions<Input, Output>): TypedTopic<Input, Output>;
    /** Returns a handle to a topic without sending a request. The topic must exist by the time you use the handle. */
    topic(name: string): Topic;
    /** Creates a topic, and returns a handle that validates its values against a schema. */
    createTopic<Input, Output>(name: string, options: CreateTopicOptions & TopicOptions<Input, Output>): Promise<TypedTopic<Input, Output>>;
    /**
     * Creates a topic and returns a handle to it. Settings that are not given have the server's defaults.
     *
     * If the topic already exists, it is left unchanged, and a warning names each given setting that differs, such as the
     * number of partitions. `ifExists` selects another behavior.
     *
     * @throws {LogError} if the name is invalid or the request fails
     * @throws {TypeError} if the value of a setting is invalid
     */
    createTopic(name: string, options: CreateTopicOptions | undefined): Promise<Topic>;
    /** Creates a topic with the server's default settings, unless it exists. @throws {LogError} */
    createTopic(name: string): Promise<Topic>;
    /** Creates a job queue, and returns a handle that validates its values against a schema. */
    createQueue<Input, Output>(topic: string, group: string, options: QueueOptions & TopicOptions<Input, Output>): Promise<TypedTopic<Input, Output>>;
    /**
     * Creates a job queue: a topic, and a consumer group that starts at its oldest record and retries for a day. What exists
     * is left unchanged, so every process can call this when it starts. It warns if that differs from the options.
     *
     * @throws {LogError} if a name is invalid or a request fails
     * @throws {TypeError} if an option is unknown or invalid
     */
    createQueue(topic: string, group: string, options?: QueueOptions): Promise<Topic>;
    /**
     * Calls `work`, commits what it has staged, and returns its result. If a key that it has read has changed, `work` is
     * called again, for up to `timeoutMs`, so it should have no side effects. If it throws, nothing is appended.
     *
     * @throws {LogError} if the commit fails. If `mayBeDone` is true, the transaction may have been committed.
     */
    transaction<Result>(work: (transaction: Transaction) => Result | Promise<Result>, options?: Pick<TransactOptions, "signal">): Promise<Result>;
    /**
     * Closes the client, so that it no longer keeps the process alive. `run` and reads with `follow: true` finish normally.
     * Handlers in progress can use the client until they end. Then other reads, `appendAll` and all later calls fail with an
     * error, and `close` waits for pending `append` calls and commits.
     *
     * Do not await `close` inside a handler, because it waits for that handler.
     */
    close(): Promise<void>;
}
/** The error reasons that applications most often handle. See docs/reference/errors.md for the full list. */
export type KnownReason = "OFFSET_MISMATCH" | "KEY_CHANGED" | "DUPLICATE_RECORD" | "OFFSET_OUT_OF_RANGE" | "TOPIC_NOT_FOUND" | "TOPIC_EXISTS" | "TOPIC_REPLACED" | "PARTITION_REQUIRED" | "KEYS_SPAN_PARTITIONS" | "WRONG_PARTITION" | "GROUP_NOT_FOUND" | "GROUP_EXISTS" | "TOKEN_EXISTS" | "RECORD_TOO_LARGE" | "CREDENTIALS_MISSING" | "CREDENTIALS_INVALID" | "CREDENTIALS_EXPIRED" | "ACCESS_DENIED" | "DISK_FULL" | "RATE_LIMITED" | "NO_QUORUM";
export {};
