// Generated from src/sdk/index.ts by "npm run generate -- code". Do not edit.
/**
 * The proglog client for Node.js, Bun, Deno and browsers. See docs/guides/typescript.md for examples. Outside browsers, the
 * package loads `node.ts`, which has the same exports.
 */
import type { ConnectOptions, Log } from "./types.js";
export { JobCanceledError, PermanentError, UnknownJobError } from "./groups/handler-errors.js";
export { jobId, jobIdentity } from "./jobs/job-id.js";
export type * from "./jobs/types.js";
export { LogError } from "./log-error.js";
export { addMiddleware } from "./middleware.js";
export type { HandlerCall, Middleware, OutgoingRecord } from "./middleware-types.js";
export { cursorCovers } from "./read/cursor-covers.js";
export { deleteKeys, listKeys, readBatches, readPage } from "./read/lists-and-pages.js";
export type { AnyRecord, Appended, AppendedAll, AppendedToPartition, AppendOptions, BatchHandler, BatchOptions, BatchReadOptions, Bytes, ConnectOptions, CreateTopicOptions, Decision, DeletedKeys, DeleteKeysOptions, DeletionMark, Delivery, Duration, ExpectedKey, Group, Handler, InvalidRecord, Job, KeyHistoryOptions, KeyList, KnownReason, ListKeysOptions, Log, LogDetails, Logger, LogRecord, NewRecord, Page, PageOptions, PartitionOption, QueueOptions, ReadOptions, RecordBatch, RecordHeaders, RecordOptions, Resumable, RunOptions, Schema, SchemaIssue, Staged, TlsOptions, Topic, TopicOptions, Transaction, TransactionBatchHandler, TransactionHandler, TransactOptions, TypedNewRecord, TypedReadOptions, TypedRecord, TypedTopic, Value, WithTransaction, } from "./types.js";
export { SchemaError } from "./values/schema-error.js";
/**
 * Creates a client. No request is sent until you use it.
 *
 * @param url the server's URL, `http://HOST:PORT` or `https://HOST:PORT`. For a cluster, pass the URLs of several
 *   servers, and the client fails over to the next one when a server is unavailable.
 * @throws {TypeError} if a URL or `timeoutMs` is invalid
 */
export declare function connect(url: string | readonly string[], options?: ConnectOptions): Log;
