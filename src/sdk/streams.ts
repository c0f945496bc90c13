/**
 * Resumable streams: writes a `ReadableStream` to a key, and serves it as a `Response` from any process, also while it is
 * still being written. See docs/guides/typescript.md for an example.
 *
 * A stream is a `start` record, any number of `data` records, and an `end` or `abort` record. The header `body-part` has that
 * type. All records but the first also have `body-start`, the offset of the first, and `body-position`, the number of bytes
 * before them. A `data` record without a value is a heartbeat.
 */

import { Backoff } from "../base/backoff.ts";
import { concat, EMPTY_BYTES } from "../base/bytes.ts";
import { BOOLEAN, checkNoOptions, SIGNAL } from "../base/option-names.ts";
import { pause } from "../base/pause.ts";
import { WEB_RANDOM } from "../client-core/random.ts";
import { AdminCalls } from "./admin/calls.ts";
import type { Json } from "./admin/json.ts";
import { CLOCK } from "./clock.ts";
import { failureReason } from "./groups/failure-reason.ts";
import { checkKnown, toMs } from "./input.ts";
import { LogError } from "./log-error.ts";
import { report } from "./logging.ts";
import type { TopicInternals } from "./session.ts";
import type { Appended, Duration, LogRecord, Topic } from "./types.ts";

const PART = "body-part";
const START = "body-start";
const POSITION = "body-position";
type Part = "start" | "data" | "end" | "abort";

/** The most bytes in one record. The source is not read while this much waits for an append. */
const RECORD_BYTES_MAX = 2 ** 16;

/** A topic or a server allows less than that. */
const TOO_LARGE: readonly unknown[] = ["RECORD_TOO_LARGE", "BATCH_TOO_LARGE"];

const HEARTBEAT_MS = 15_000;
const IDLE_MS = 60_000;

/** How long a topic is assumed to stay uncompacted. Reading its settings takes a call, which reaches all its partitions. */
const UNCOMPACTED_MS = 10_000;
/** The monotonic time at which that ends, for each handle. */
const uncompacted = new WeakMap<Topic, number>();

const DEFAULT_HEADERS = {
  "content-type": "text/plain; charset=utf-8",
  "cache-control": "no-store",
  "x-content-type-options": "nosniff",
};

const ENCODER = new TextEncoder();
const DECODER = new TextDecoder();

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
export async function writeStream(
  topic: Topic,
  key: string | Uint8Array,
  source: ReadableStream<string> | ReadableStream<Uint8Array>,
): Promise<WrittenStream>;
export async function writeStream(
  topic: Topic,
  key: string | Uint8Array,
  source: ReadableStream<string> | ReadableStream<Uint8Array>,
  extra?: unknown,
): Promise<WrittenStream> {
  checkNoOptions(extra);
  if (!key?.length) throw new TypeError("Cannot write a stream without a key");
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
  let finished: Promise<void> | undefined;
  writing.catch((error) => {
    if (finished !== undefined) return;
    const [log = { host: { logger: undefined } }] =
      (topic as Partial<TopicInternals>).internals?.() ?? [];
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
async function refuseCompacted(topic: Topic): Promise<void> {
  const [log] = (topic as Partial<TopicInternals>).internals?.() ?? [];
  if (log === undefined) return;
  const { clock } = log.calls;
  if (clock.monotonicMs() < (uncompacted.get(topic) ?? 0)) return;
  const { name } = topic;
  const request = {
    topic: name,
    consistency: "READ_CONSISTENCY_COMMITTED",
  };
  // If this call fails, the append reports the cause or outlasts it.
  const found = await new AdminCalls(log).once("TopicService/GetTopic", request).catch(() => {});
  if (found === undefined) return;
  const settings = (found["topic"] as Json | undefined)?.["effectiveSettings"] as Json | undefined;
  if (settings?.["compaction"] === true) {
    throw new LogError(
      `Cannot write a stream to topic "${name}": it is compacted, so it keeps only the latest record of each key. Use a topic without compaction`,
      { code: "failed_precondition", reason: "TOPIC_COMPACTED", metadata: { topic: name } },
    );
  }
  uncompacted.set(topic, clock.monotonicMs() + UNCOMPACTED_MS);
}

/** One append is in flight at a time, so a failure leaves no gap. */
async function appendChunks(writer: KeyWriter, start: number, chunks: Chunks): Promise<void> {
  let position = 0;
  const append = async (part: Part, value: Uint8Array = EMPTY_BYTES) => {
    const headers = { [PART]: part, [START]: `${start}`, [POSITION]: `${position}` };
    await writer.append(value, headers);
    position += value.length;
  };
  let bytesMax = RECORD_BYTES_MAX;
  /** Halves its records for as long as the server finds them too large. */
  const appendData = async (bytes: Uint8Array) => {
    const begin = position;
    do {
      const value = bytes.subarray(position - begin, position - begin + bytesMax);
      await append("data", value).catch((error: LogError) => {
        if (error.mayBeDone || value.length <= 1 || !TOO_LARGE.includes(error.reason)) throw error;
        bytesMax = Math.ceil(value.length / 2);
      });
    } while (position - begin < bytes.length);
  };
  try {
    for (let bytes = await chunks.take(); bytes; bytes = await chunks.take())
      await appendData(bytes);
  } catch (error) {
    chunks.cancel(error);
    // The error's text is not stored, because readers are often end users. If this fails, they notice the silence.
    await append("abort").catch(() => {});
    throw error;
  }
  await append("end");
}

/** Appends to a key until that is deleted. A record after the tombstone would bring the key back. */
class KeyWriter {
  readonly #topic: Topic;
  readonly #key: string | Uint8Array;
  readonly #first: Appended;
  /** The key has no tombstone from the first record up to this offset. */
  #lastOffset: number;
  /** It is named only if the topic is partitioned by client. */
  #partition: number | undefined;
  #mayRead = true;

  constructor(topic: Topic, key: string | Uint8Array, first: Appended) {
    this.#topic = topic;
    this.#key = key;
    this.#first = first;
    this.#lastOffset = first.offset;
  }

  /** @throws {LogError} with the code `not_found` if the key was deleted */
  async append(value: Uint8Array, headers: Record<string, string>): Promise<void> {
    const [key, partition] = [this.#key, this.#partition];
    const record = { key, value, headers };
    if (!this.#mayRead) return void (await this.#topic.append(record));
    const decide = async ([last]: readonly (LogRecord | undefined)[]) => {
      if (last === undefined || !(await this.#isDeletedUpTo(last))) return [record];
      throw new LogError("Cannot write the stream: its key was deleted", { code: "not_found" });
    };
    try {
      const { lastOffset } = await this.#topic.transact([key], decide, { partition });
      this.#lastOffset = lastOffset ?? this.#lastOffset;
    } catch (thrown) {
      const reason = thrown instanceof LogError && !thrown.mayBeDone ? thrown.reason : undefined;
      if (reason === "ACCESS_DENIED") this.#mayRead = false;
      else if (reason === "PARTITION_REQUIRED" && partition === undefined)
        this.#partition = this.#first.partition ?? 0;
      else throw thrown;
      await this.append(value, headers);
    }
  }

  /** Another stream may have begun after the tombstone. */
  async #isDeletedUpTo({ isDeletion, offset, partition }: LogRecord): Promise<boolean> {
    if (isDeletion || offset === this.#lastOffset) return isDeletion;
    const from = this.#lastOffset + 1;
    for await (const record of this.#topic.read({ key: this.#key, partition, from }))
      if (record.isDeletion) return true;
    return false;
  }
}

/** Reads a source ahead, so that the chunks that arrive during an append form one record. */
class Chunks {
  readonly #reader: { read(): Promise<unknown>; cancel(reason: unknown): Promise<void> };
  #parts: Uint8Array[] = [];
  #byteCount = 0;
  #outcome: { readonly error: unknown } | "ended" | undefined;
  #onData = () => {};
  #onRoom = () => {};

  constructor(source: ReadableStream<unknown>) {
    this.#reader = source.getReader();
    void this.#fill();
  }

  /** @returns no bytes when a heartbeat is due, and undefined at the end @throws the error of the source */
  async take(): Promise<Uint8Array | undefined> {
    if (this.#byteCount === 0 && this.#outcome === undefined) {
      let cancel = () => {};
      await new Promise<void>((resolve) => {
        this.#onData = resolve;
        cancel = CLOCK.schedule(HEARTBEAT_MS, resolve);
      });
      cancel();
    }
    if (this.#byteCount === 0 && this.#outcome !== undefined) {
      if (this.#outcome === "ended") return undefined;
      throw this.#outcome.error;
    }
    const all = this.#parts.length === 1 ? (this.#parts[0] as Uint8Array) : concat(this.#parts);
    const rest = all.subarray(RECORD_BYTES_MAX);
    this.#parts = rest.length > 0 ? [rest] : [];
    this.#byteCount = rest.length;
    this.#onRoom();
    return all.subarray(0, RECORD_BYTES_MAX);
  }

  cancel(reason: unknown): void {
    this.#reader.cancel(reason).catch(() => {});
  }

  /** Never rejects. */
  async #fill(): Promise<void> {
    /** The first half of a surrogate pair that ended the previous string. */
    let held = "";
    try {
      for (;;) {
        const { done, value } = (await this.#reader.read()) as { done: boolean; value: unknown };
        if (typeof value === "string") {
          const text = held + value;
          held = /[\ud800-\udbff]/.test(text.slice(-1)) ? text.slice(-1) : "";
          this.#add(ENCODER.encode(text.slice(0, text.length - held.length)));
        } else if (done || value instanceof Uint8Array) {
          this.#add(ENCODER.encode(held));
          held = "";
          if (done) break;
          this.#add(new Uint8Array(value as Uint8Array));
        } else {
          throw new TypeError("Cannot write the stream: its chunks must be strings or bytes");
        }
        while (this.#byteCount >= RECORD_BYTES_MAX) {
          await new Promise<void>((resolve) => {
            this.#onRoom = resolve;
          });
        }
      }
      this.#outcome = "ended";
    } catch (error) {
      this.#outcome = { error };
    }
    this.#onData();
  }

  #add(bytes: Uint8Array): void {
    if (bytes.length === 0) return;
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
export async function resumeStream(
  topic: Topic,
  key: string | Uint8Array,
  options: ResumeOptions = {},
): Promise<Response> {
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
    if (!headers.has(name)) headers.set(name, value);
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
  const chunks = chunksOf(
    follow(topic, key, last.partition, start, stopping),
    start,
    skipBytes,
    () =>
      CLOCK.schedule(idleMs, () => {
        stop.abort(failure("deadline_exceeded", `its writer has been silent for ${idleMs} ms`));
      }),
  );
  const body = new ReadableStream<Uint8Array>({
    async pull(controller) {
      const { done, value } = await chunks.next();
      if (done) controller.close();
      else controller.enqueue(value);
    },
    cancel(reason) {
      stop.abort(reason);
      chunks.return(undefined).catch(() => {});
    },
  });
  return new Response(body, { headers });
}

/** @param watch starts the timer of the writer's silence, and returns a function that cancels it */
async function* chunksOf(
  records: AsyncIterable<LogRecord>,
  start: number,
  skipBytes: number,
  watch: () => () => void,
): AsyncGenerator<Uint8Array, undefined> {
  let position = 0;
  let cancel = watch();
  try {
    for await (const record of records) {
      if (record.isDeletion) throw failure("not_found", "its key was deleted");
      if (headerOf(record, START) !== `${start}`) continue;
      cancel();
      const part = headerOf(record, PART);
      if (part === "abort") throw failure("aborted", "its writer has failed");
      if (headerOf(record, POSITION) !== `${position}`) {
        throw failure("data_loss", "some of its records were removed");
      }
      if (part === "end") return undefined;
      // A copy, because a runtime may detach the buffer, which other records share.
      const bytes = record.value.slice(Math.max(0, skipBytes - position));
      position += record.value.length;
      if (bytes.length > 0) yield bytes;
      cancel = watch();
    }
    throw failure("canceled", "the log was closed");
  } finally {
    cancel();
  }
}

/** Follows a key. Unlike `read`, it also retries its first request, which may fall into a failover. */
async function* follow(
  topic: Topic,
  key: string | Uint8Array,
  partition: number | undefined,
  start: number,
  signal: AbortSignal,
): AsyncGenerator<LogRecord> {
  const backoff = new Backoff(WEB_RANDOM);
  for (let from = start; ; await pause(CLOCK, backoff.nextDelayMs(), signal)) {
    try {
      for await (const record of topic.read({ key, partition, from, follow: true, signal })) {
        from = record.offset + 1;
        yield record;
      }
      return;
    } catch (thrown) {
      if (!(thrown instanceof LogError && thrown.isRetryable)) throw thrown;
    }
  }
}

function headerOf({ headers }: LogRecord, name: string): string | undefined {
  return headers[name] && DECODER.decode(headers[name]);
}

function failure(code: string, why: string): LogError {
  return new LogError(`Cannot resume the stream: ${why}`, { code });
}
