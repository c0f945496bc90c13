/**
 * The proglog client for Node.js, Bun, Deno and browsers. See docs/guides/typescript.md for examples. Outside browsers, the
 * package loads `node.ts`, which has the same exports.
 */

import { Connected } from "./connected.ts";
import { readOptions } from "./options.ts";
import { FetchCalls, type Platform } from "./transport/fetch-calls.ts";
import type { ConnectOptions, Log } from "./types.ts";

export { JobCanceledError, PermanentError, UnknownJobError } from "./groups/handler-errors.ts";
export { jobId, jobIdentity } from "./jobs/job-id.ts";
export type * from "./jobs/types.ts";
export { LogError } from "./log-error.ts";
export { addMiddleware } from "./middleware.ts";
export type { HandlerCall, Middleware, OutgoingRecord } from "./middleware-types.ts";
export { cursorCovers } from "./read/cursor-covers.ts";
export { deleteKeys, listKeys, readBatches, readPage } from "./read/lists-and-pages.ts";
export type {
  AnyRecord,
  Appended,
  AppendedAll,
  AppendedToPartition,
  AppendOptions,
  BatchHandler,
  BatchOptions,
  BatchReadOptions,
  Bytes,
  ConnectOptions,
  CreateTopicOptions,
  Decision,
  DeletedKeys,
  DeleteKeysOptions,
  DeletionMark,
  Delivery,
  Duration,
  ExpectedKey,
  Group,
  Handler,
  InvalidRecord,
  Job,
  KeyHistoryOptions,
  KeyList,
  KnownReason,
  ListKeysOptions,
  Log,
  LogDetails,
  Logger,
  LogRecord,
  NewRecord,
  Page,
  PageOptions,
  PartitionOption,
  QueueOptions,
  ReadOptions,
  RecordBatch,
  RecordHeaders,
  RecordOptions,
  Resumable,
  RunOptions,
  Schema,
  SchemaIssue,
  Staged,
  TlsOptions,
  Topic,
  TopicOptions,
  Transaction,
  TransactionBatchHandler,
  TransactionHandler,
  TransactOptions,
  TypedNewRecord,
  TypedReadOptions,
  TypedRecord,
  TypedTopic,
  Value,
  WithTransaction,
} from "./types.ts";
export { SchemaError } from "./values/schema-error.ts";

/**
 * Creates a client. No request is sent until you use it.
 *
 * @param url the server's URL, `http://HOST:PORT` or `https://HOST:PORT`. For a cluster, pass the URLs of several
 *   servers, and the client fails over to the next one when a server is unavailable.
 * @throws {TypeError} if a URL or `timeoutMs` is invalid
 */
export function connect(url: string | readonly string[], options?: ConnectOptions): Log;
/**
 * @param platform what simulated clients have in place of `fetch`, the clock and randomness
 * @internal
 */
export function connect(
  url: string | readonly string[],
  options: ConnectOptions,
  ...platform: Platform
): Log;
export function connect(
  url: string | readonly string[],
  options: ConnectOptions = {},
  ...platform: Platform
): Log {
  const [urls, timeoutMs] = readOptions(url, options);
  const calls = new FetchCalls(urls, options.token, ...platform);
  if (urls[1]) {
    // A page that cannot load the checks still fails over after timeouts.
    calls.loading = import("./transport/health-checks.ts").then(
      (checks) => checks.watchHealth(calls, options.logger),
      () => {},
    );
  }
  return new Connected(calls, timeoutMs, options);
}
