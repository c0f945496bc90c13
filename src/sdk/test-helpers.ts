/** Helpers for the tests of a program: a real server, and jobs without one. See docs/guides/testing.md. */

import { mkdtempSync, writeFileSync } from "node:fs";
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { BOOLEAN, having, NUMBER, SIGNAL, STRING } from "../base/option-names.ts";
import { randomId } from "../client-core/random.ts";
import { contentsOf, decodeDuration, numberIn } from "../client-core/wire.ts";
import {
  RECORD_OPTIONS_DELAY_TAG,
  RECORD_OPTIONS_ID_TAG,
  RECORD_OPTIONS_NOT_BEFORE_UNIX_US_TAG,
} from "../gen/fields.ts";
import { startProgram } from "../platform/start-program.ts";
import { ttlOf } from "./append/record-options.ts";
import { toRetryDelayMs } from "./groups/attempts.ts";
import { checkKnown } from "./input.ts";
import { checkExpected, readsOfGiven } from "./transactions/given-records.ts";
import { Staging, stagedRecord } from "./transactions/staging.ts";
import type {
  AnyRecord,
  Bytes,
  Duration,
  Job,
  LogRecord,
  Schema,
  Topic,
  TopicOptions,
  TypedNewRecord,
  TypedRecord,
  WithTransaction,
} from "./types.ts";
import { addData } from "./values/schema.ts";
import { bytesOf, partsOf } from "./values/values.ts";

const START_MS_MAX = 60_000;
const OUTPUT_LENGTH_MAX = 10_000;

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
export async function startTestServer(
  options: { readonly flags?: readonly string[] } = {},
): Promise<TestServer> {
  checkKnown(options, { flags: having("map", "an array of strings") });
  const program = process.env["PROGLOG_BIN"] || "proglog";
  const dir = mkdtempSync(join(tmpdir(), "proglog-test-"));
  // The machine's own settings could make the server join a real cluster.
  const config = join(dir, "empty.toml");
  writeFileSync(config, "");
  const variables = Object.entries(process.env).filter(([name]) => !name.startsWith("PROGLOG_"));
  const flags = ["--config", config, "--data-dir", join(dir, "data"), "--sync", "none"];
  const args = ["serve", "--listen", "127.0.0.1:0", ...flags, ...(options.flags ?? [])];
  const env = { ...Object.fromEntries(variables), PROGLOGTEST_OWNER_PID: `${process.pid}` };
  const { child, stop } = startProgram(program, args, env);
  const [ready, ended] = [Promise.withResolvers<string>(), Promise.withResolvers<void>()];
  const refuse = (why: string) => ready.reject(new Error(`Cannot start ${program}: ${why}`));
  let output = "";
  child.stderr.on("data", (chunk) => {
    output = `${output}${chunk}`.slice(-OUTPUT_LENGTH_MAX);
    const address = /^listening on (\S+)\r?\n/m.exec(output)?.[1];
    if (address !== undefined) ready.resolve(`http://${address}`);
  });
  child.on("error", ({ message }) => {
    refuse(`${message}. Put proglog on the PATH, or set PROGLOG_BIN to its path`);
    ended.resolve();
  });
  child.on("close", () => {
    refuse(`it has exited. ${output}`);
    ended.resolve();
  });
  process.once("exit", stop);
  const close = async () => {
    process.off("exit", stop);
    stop();
    await ended.promise;
    // Windows releases the files of a terminated process a moment later.
    await rm(dir, { recursive: true, force: true, maxRetries: 10 });
  };
  const timer = setTimeout(() => refuse(`it is not ready after a minute. ${output}`), START_MS_MAX);
  try {
    return { address: await ready.promise, close };
  } catch (error) {
    await close();
    throw error;
  } finally {
    clearTimeout(timer);
  }
}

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
  given<Written>(
    topic: Topic<Written, unknown>,
    records: readonly [Written][Written extends unknown ? 0 : never][],
  ): Promise<void>;
  /** The records that were staged in its transaction, which is never committed. A delay counts from `record.time`. @throws {SchemaError}, or {LogError} if an expectation fails */
  staged(): Promise<{ readonly topic: string; readonly record: LogRecord }[]>;
}

export type TestJobOptions = Partial<
  Pick<Job, "attempt" | "isLastAttempt" | "idempotencyKey" | "signal">
>;

/**
 * Builds the job that a worker would get for a record. Call a handler as `handle(job.record, job)`, and a batch handler as
 * `handle([job], job)`.
 *
 * @throws {TypeError} or {SchemaError} if the record could not be appended
 */
export function testJob<Input, Output>(
  record: TypedNewRecord<Input>,
  options: TestJobOptions & TopicOptions<Input, Output>,
): Promise<TestJob<TypedRecord<Output>>>;
export function testJob(record: AnyRecord, options?: TestJobOptions): Promise<TestJob>;
export async function testJob(
  given: unknown,
  options: TestJobOptions & { readonly schema?: Schema } = {},
): Promise<TestJob> {
  checkKnown(options, {
    attempt: NUMBER,
    isLastAttempt: BOOLEAN,
    idempotencyKey: STRING,
    signal: SIGNAL,
    schema: 1,
  });
  const { schema, attempt = 1, isLastAttempt, idempotencyKey = randomId() } = options;
  const parts = partsOf(given as AnyRecord, schema !== undefined);
  const copy = (content: string | Uint8Array): Bytes => Uint8Array.from(bytesOf(content));
  const [time, ttl] = [new Date(), ttlOf(parts)];
  const record: LogRecord = {
    offset: 0,
    time,
    key: copy(parts.key),
    value: copy(parts.value),
    headers: Object.fromEntries(parts.headers.map(([name, value]) => [name, copy(value)])),
    isDeletion: parts.isDeletion,
    clientTime: (given as Partial<LogRecord>).clientTime,
    notBefore: parts.options?.notBefore,
    ...(ttl !== undefined && { ttl, expiryTime: ttl ? new Date(+time + ttl) : undefined }),
    text: () => new TextDecoder("utf-8", { ignoreBOM: true }).decode(record.value),
    json: () => JSON.parse(record.text()),
  };
  // As with a delivered record, a spread does not copy it.
  Object.defineProperty(record, "id", { value: parts.options?.id });
  const refusal = schema && (await addData(schema, record));
  if (refusal) throw refusal;
  const signal = options.signal ?? new AbortController().signal;
  const transaction = new Staging(undefined, () => signal);
  const state = new Staging(undefined, () => signal);
  const reads = readsOfGiven(async (name) =>
    (await state.outputs())
      .filter(({ topic }) => topic === name)
      .map((one, offset) =>
        Object.assign(withOptions(stagedRecord(one), one.options, record.time), { offset }),
      ),
  );
  const job: TestJob = {
    record,
    attempt,
    isLastAttempt,
    idempotencyKey,
    signal,
    transaction,
    async given(topic, records) {
      transaction.readFrom(reads);
      for (const one of records) state.append(topic, one);
      await state.outputs();
    },
    async staged() {
      for await (const [expected, last] of transaction.expected()) checkExpected(expected, last);
      return (await transaction.outputs()).map((one) => ({
        topic: one.topic,
        record: withOptions(stagedRecord(one), one.options, record.time),
      }));
    },
    retryAfter: (delay: Duration) =>
      void Object.assign(job, { retryAfterMs: toRetryDelayMs(delay) }),
    fail: (error) => void Object.assign(job, { error }),
  };
  return job;
}

/** Adds the ID and the due time of an encoded RecordOptions message, as a server would at the time `now`. */
function withOptions(record: LogRecord, options: Uint8Array | undefined, now: Date): LogRecord {
  if (options === undefined) return record;
  const [id] = contentsOf(options, RECORD_OPTIONS_ID_TAG);
  if (id) Object.defineProperty(record, "id", { value: new TextDecoder().decode(id) });
  const [delay] = contentsOf(options, RECORD_OPTIONS_DELAY_TAG);
  const dueMs = delay
    ? now.getTime() + decodeDuration(delay)
    : numberIn(options, RECORD_OPTIONS_NOT_BEFORE_UNIX_US_TAG) / 1_000;
  return dueMs > 0 ? Object.assign(record, { notBefore: new Date(dueMs) }) : record;
}
