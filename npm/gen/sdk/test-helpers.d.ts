// Generated from src/sdk/test-helpers.ts by "npm run generate -- code". Do not edit.
/** Helpers for the tests of a program: a real server, and jobs without one. See docs/guides/testing.md. */
import type { AnyRecord, Job, LogRecord, Topic, TopicOptions, TypedNewRecord, TypedRecord, WithTransaction } from "./types.js";
export interface TestServer {
    /** The server's URL. Pass it to `connect`. */
    readonly address: string;
    /** Ends the server, and removes its data. */
    close(): Promise<void>;
}
/**
 * Starts a server on a free port of 127.0.0.1, with a temporary data directory that it does not sync. The executable is the
 * one that the variable `PROGLOG_BIN` names, or else `proglog` on the PATH. The server stops if this process is killed.
 *
 * @param options `flags` are further arguments of `proglog serve`
 * @throws {Error} if the executable is missing, or the server does not start
 */
export declare function startTestServer(options?: {
    readonly flags?: readonly string[];
}): Promise<TestServer>;
/** A job that remembers what its handler has asked for. */
export interface TestJob<Read = LogRecord> extends Job<Read>, WithTransaction {
    /** The delay that was passed to `retryAfter`. */
    readonly retryAfterMs?: number;
    /** The error that was passed to `fail`. */
    readonly error?: unknown;
    /**
     * Adds records to what its transaction finds in a topic. Their offsets count from 0. After the first call, the transaction
     * reads only such records, and calls no server.
     */
    given<Written>(topic: Topic<Written, unknown>, records: readonly [Written][Written extends unknown ? 0 : never][]): Promise<void>;
    /** The records that were staged in its transaction, which is never committed. A delay counts from `record.time`. @throws {SchemaError}, or {LogError} if an expectation fails */
    staged(): Promise<{
        readonly topic: string;
        readonly record: LogRecord;
    }[]>;
}
export type TestJobOptions = Partial<Pick<Job, "attempt" | "isLastAttempt" | "idempotencyKey" | "signal">>;
/**
 * Builds the job that a worker would get for a record. Call a handler as `handle(job.record, job)`, and a batch handler as
 * `handle([job], job)`.
 *
 * @throws {TypeError} or {SchemaError} if the record could not be appended
 */
export declare function testJob<Input, Output>(record: TypedNewRecord<Input>, options: TestJobOptions & TopicOptions<Input, Output>): Promise<TestJob<TypedRecord<Output>>>;
export declare function testJob(record: AnyRecord, options?: TestJobOptions): Promise<TestJob>;
