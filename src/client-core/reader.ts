import type { JitterSource } from "../base/backoff.ts";
import { Backoff } from "../base/backoff.ts";
import { ByteWriter, readVarint, type Varint } from "../base/bytes.ts";
import type { Clock } from "../base/environment.ts";
import { topicOfName } from "../base/partitions.ts";
import { pause } from "../base/pause.ts";
import {
  CONSUME_STREAM_REQUEST_APPEND_TIME_UNIX_US_TAG,
  CONSUME_STREAM_REQUEST_CLEAN_OFFSET_TAG,
  CONSUME_STREAM_REQUEST_CONSISTENCY_TAG,
  CONSUME_STREAM_REQUEST_DIRECTION_TAG,
  CONSUME_STREAM_REQUEST_END_OFFSET_TAG,
  CONSUME_STREAM_REQUEST_HEARTBEAT_INTERVAL_TAG,
  CONSUME_STREAM_REQUEST_INCLUDE_OPEN_TRANSACTIONS_TAG,
  CONSUME_STREAM_REQUEST_KEY_IS_PREFIX_TAG,
  CONSUME_STREAM_REQUEST_KEY_TAG,
  CONSUME_STREAM_REQUEST_LAST_RECORDS_TAG,
  CONSUME_STREAM_REQUEST_OFFSET_TAG,
  CONSUME_STREAM_REQUEST_ONE_PARTITION_NUMBER,
  CONSUME_STREAM_REQUEST_REQUIRE_UNCOMPACTED_NUMBER,
  CONSUME_STREAM_REQUEST_TOPIC_ID_TAG,
  CONSUME_STREAM_REQUEST_TOPIC_TAG,
  CONSUME_STREAM_RESPONSE_CLEAN_OFFSET_NUMBER,
  CONSUME_STREAM_RESPONSE_HIGH_WATERMARK_NUMBER,
  CONSUME_STREAM_RESPONSE_PARTITION_NUMBER,
  CONSUME_STREAM_RESPONSE_RECORDS_NUMBER,
  CONSUME_STREAM_RESPONSE_RESUME_OFFSET_NUMBER,
  CONSUME_STREAM_RESPONSE_SPLIT_OFFSET_NUMBER,
  CONSUME_STREAM_RESPONSE_TOPIC_ID_NUMBER,
} from "../gen/fields.ts";
import type { KeyOrder } from "../gen/proglog/v1/log_service_pb.ts";
import type { ReadConsistency, ReadDirection } from "../gen/proglog/v1/record_pb.ts";
import type { ConsumedRecord } from "./consumed-record.ts";
import { type CallFailure, isStale } from "./servers.ts";
import type { EncodedField } from "./wire.ts";
import { encodeDuration } from "./wire.ts";

/** ConsumeStream with its messages in their encoding. */
export interface ReadCalls {
  /** True: it ends a stream that falls silent, which then needs no heartbeats. */
  readonly watchesSilence?: boolean;
  /** @returns the fields of each response */
  consumeStream(request: Uint8Array, signal: AbortSignal): AsyncIterable<readonly EncodedField[]>;
  /** Reads what `consumeStream` threw, or what {@link timeoutError} made. */
  failureOf(thrown: unknown): CallFailure;
  /** Told of each failure that is retried, and how many there have been in a row. */
  readonly onRetry?: ((failure: CallFailure, count: number, topic: string) => void) | undefined;
  /** The error of a call whose server has not responded in time. */
  timeoutError(message: string): Error;
}

/** The compiler checks these values against the generated enums, which would bring their library into a page. */
export const LINEARIZABLE: typeof ReadConsistency.LINEARIZABLE = 1;
export const ASCENDING: typeof KeyOrder.ASCENDING = 2;
const NEWEST_FIRST: typeof ReadDirection.NEWEST_FIRST = 2;

/** How long a server may be silent before its connection counts as dead. It is asked for a sign in half the time. */
const SILENCE_MS_MIN = 2_000;
const SILENCE_MS_MAX = 10_000;

/** Which records are read, and in which order. */
export interface Selection {
  /** Only records with this key; empty: all. */
  readonly key: Uint8Array;
  /** If true, `key` selects all keys that begin with it. */
  readonly isPrefix?: boolean | undefined;
  readonly isNewestFirst: boolean;
  /** See `ConsumeRequest.require_uncompacted`. Only streams support it. */
  readonly requiresUncompacted?: true;
}

export const EVERYTHING: Selection = { key: new Uint8Array(0), isNewestFirst: false };

/** Where reading begins. Without any of them, at the first record that is kept. */
export interface ReadStart {
  readonly offset?: number;
  /** So many records before the end. */
  readonly lastRecords?: number;
  /** At the first record appended at or after this time, in microseconds since 1970. */
  readonly timeUs?: number;
  /** With `timeUs`: before the records of the transactions that were open then. */
  readonly includesOpen?: true;
}

export interface ReadOptions {
  readonly calls: ReadCalls;
  readonly clock: Clock;
  readonly random: JitterSource;
  readonly topic: string;
  /** 0: the one that has the name when reading begins. */
  readonly topicId: number;
  readonly start: ReadStart;
  /** What the server said of the offset, if it found that: see `ConsumeRequest.clean_offset`. Default: nothing. */
  readonly cleanOffset?: number;
  /** Default: all records, oldest first. */
  readonly selection?: Selection;
  /**
   * Where to stop: at an offset, or where the topic ends when reading begins, with all that was acknowledged before.
   * Undefined to go on for ever, also after a lost connection.
   */
  readonly end: number | "end" | undefined;
  /**
   * With an end: how often in a row a lost connection may be made again, when there are other servers
   * to go on with. Default 0.
   */
  readonly triesMax?: number;
  /** If true, the first connection is retried like any other. */
  readonly waitsForServer?: boolean;
  /** Longest wait for an answer, from 2 to 10 seconds. Default, and 0: the longest. */
  readonly answerMs?: number;
  readonly signal: AbortSignal;
  /** Told once when the connection is lost, and once when it is back. */
  readonly onLost?: (failure: CallFailure) => void;
  readonly onResumed?: (offset: number) => void;
}

type StreamOptions = Pick<
  ReadOptions,
  "calls" | "clock" | "topic" | "selection" | "answerMs" | "signal"
>;

export class ReadMessage {
  declare readonly fields: readonly EncodedField[];
  declare readonly resumeOffset: number;
  declare readonly highWatermark: number;
  /** To be passed on when the stream is begun again. Only in the first message of a stream, and in all of {@link read}. */
  declare cleanOffset: number;
  /** Where `cleanOffset` is. */
  declare topicId: number;
  /** Where `cleanOffset` is, but only for a partitioned topic. */
  declare partition: number | undefined;
  /** Only in the first message of a stream. */
  declare readonly splitOffset: number;

  constructor(fields: readonly EncodedField[]) {
    const numbers: number[] = [];
    const found: Varint = { value: 0, next: 0 };
    for (const { no, data } of fields) {
      if (no === CONSUME_STREAM_RESPONSE_RECORDS_NUMBER) continue;
      readVarint(data, 0, found);
      numbers[no] = found.value;
    }
    this.fields = fields;
    this.resumeOffset = numbers[CONSUME_STREAM_RESPONSE_RESUME_OFFSET_NUMBER] ?? 0;
    this.highWatermark = numbers[CONSUME_STREAM_RESPONSE_HIGH_WATERMARK_NUMBER] ?? 0;
    this.cleanOffset = numbers[CONSUME_STREAM_RESPONSE_CLEAN_OFFSET_NUMBER] ?? 0;
    this.topicId = numbers[CONSUME_STREAM_RESPONSE_TOPIC_ID_NUMBER] ?? 0;
    this.partition = numbers[CONSUME_STREAM_RESPONSE_PARTITION_NUMBER];
    this.splitOffset = numbers[CONSUME_STREAM_RESPONSE_SPLIT_OFFSET_NUMBER] ?? 0;
  }

  /** Calls `visit` for each record until it returns false. The record is one object, filled anew. */
  forEachRecord(record: ConsumedRecord, visit: (record: ConsumedRecord) => boolean): void {
    const size: Varint = { value: 0, next: 0 };
    for (const { no, data } of this.fields) {
      if (no !== CONSUME_STREAM_RESPONSE_RECORDS_NUMBER) continue;
      readVarint(data, 0, size);
      record.decode(data, size.next, data.length);
      if (!visit(record)) return;
    }
  }
}

/** Where a stream begins, and where it ends. */
export interface Position {
  start: ReadStart;
  end: number | "end" | undefined;
  topicId: number;
  cleanOffset: number;
}

/**
 * Reads a topic. After a retryable failure, such as a restart of the server, it reconnects with backoff and continues at
 * the last `resume_offset`. A read with an end does so at most `triesMax` times in a row. The first connection must
 * reach a server, unless it `waitsForServer`, so that a wrong address fails at once.
 * A read with the newest record first ends after the oldest record.
 *
 * @throws the error of the call when the read cannot continue, or the signal's reason on abort
 */
export async function* read(options: ReadOptions): AsyncGenerator<ReadMessage> {
  const { start, end, topicId, cleanOffset = 0, calls, signal } = options;
  const isNewestFirst = options.selection?.isNewestFirst === true;
  const hasEnd = end !== undefined || isNewestFirst;
  const position: Position = { start, end, topicId, cleanOffset };
  const backoff = new Backoff(options.random);
  let mayRetry = options.waitsForServer;
  let isLost = false;
  let tries = 0;
  let partition: number | undefined;
  for (;;) {
    try {
      for await (const message of readOnce(options, position)) {
        const offset = message.resumeOffset;
        // A stalled server accepts a read with an end again and again, but never completes it.
        if (!hasEnd || offset !== position.start.offset) tries = 0;
        position.start = { offset };
        // The read of a key continues in another partition after a split.
        message.topicId = position.topicId = message.topicId || position.topicId;
        message.cleanOffset = position.cleanOffset = message.cleanOffset || position.cleanOffset;
        message.partition = partition = message.partition ?? partition;
        if (position.end === "end") position.end = message.highWatermark;
        if (isLost) options.onResumed?.(offset);
        isLost = false;
        mayRetry = true;
        backoff.reset();
        yield message;
        if (isNewestFirst ? offset === 0 : position.end !== undefined && offset >= position.end) {
          return;
        }
      }
      if (hasEnd) return;
    } catch (thrown) {
      signal.throwIfAborted();
      const failure = calls.failureOf(thrown);
      mayRetry ||= failure.reason === "TRANSACTION_PENDING" || (!hasEnd && isStale(failure));
      tries += 1;
      const isOften = hasEnd && tries > (options.triesMax ?? 0);
      if (isOften || !mayRetry || !failure.isRetryable) throw thrown;
      calls.onRetry?.(failure, tries, options.topic);
      if (!isLost) options.onLost?.(failure);
      isLost = true;
    }
    await pause(options.clock, backoff.nextDelayMs(), signal);
  }
}

/** One stream, until it ends, fails, or is silent for too long. */
export async function* readOnce(
  options: StreamOptions,
  position: Position,
): AsyncGenerator<ReadMessage> {
  const { calls } = options;
  const silence = new AbortController();
  const signal = AbortSignal.any([options.signal, silence.signal]);
  const silenceMs = calls.watchesSilence ? Number.POSITIVE_INFINITY : silenceMsOf(options);
  // A server sends nothing while it waits for a leader.
  let why = "the server did not respond, or found no leader in time";
  const stop = () => silence.abort(calls.timeoutError(why));
  let cancel = options.clock.schedule(silenceMs, stop);
  try {
    let offset: number | undefined;
    for await (const fields of calls.consumeStream(encodeRequest(options, position), signal)) {
      const message = new ReadMessage(fields);
      // The records before the end exist, so heartbeats do not extend the wait for them.
      if (position.end && offset === message.resumeOffset) continue;
      offset = message.resumeOffset;
      cancel();
      why = "the server stopped responding";
      yield message;
      cancel = options.clock.schedule(silenceMs, stop);
    }
  } catch (thrown) {
    throw silence.signal.aborted ? silence.signal.reason : thrown;
  } finally {
    cancel();
    silence.abort();
  }
}

function silenceMsOf({ answerMs = 0 }: Pick<ReadOptions, "answerMs">): number {
  return Math.min(Math.max(answerMs || SILENCE_MS_MAX, SILENCE_MS_MIN), SILENCE_MS_MAX);
}

/** Encodes a ConsumeStreamRequest for one partition. If the name selects several, the refusal describes them. */
export function encodeRequest(
  options: Omit<StreamOptions, "calls"> & { readonly calls: Pick<ReadCalls, "watchesSilence"> },
  { start, end, topicId, cleanOffset }: Position,
): Uint8Array {
  const writer = new ByteWriter().u8(CONSUME_STREAM_REQUEST_TOPIC_TAG).text(options.topic);
  if (start.offset !== undefined) writer.u8(CONSUME_STREAM_REQUEST_OFFSET_TAG).varint(start.offset);
  else if (start.lastRecords !== undefined)
    writer.u8(CONSUME_STREAM_REQUEST_LAST_RECORDS_TAG).varint(start.lastRecords);
  else if (start.timeUs !== undefined)
    writer.u8(CONSUME_STREAM_REQUEST_APPEND_TIME_UNIX_US_TAG).varint(start.timeUs);
  if (start.includesOpen) writer.u8(CONSUME_STREAM_REQUEST_INCLUDE_OPEN_TRANSACTIONS_TAG).u8(1);
  if (end === "end") writer.u8(CONSUME_STREAM_REQUEST_CONSISTENCY_TAG).u8(LINEARIZABLE);
  else if (end !== undefined) writer.u8(CONSUME_STREAM_REQUEST_END_OFFSET_TAG).varint(end);
  if (topicId !== 0) writer.u8(CONSUME_STREAM_REQUEST_TOPIC_ID_TAG).varint(topicId);
  if (!options.calls.watchesSilence) {
    writer
      .u8(CONSUME_STREAM_REQUEST_HEARTBEAT_INTERVAL_TAG)
      .sized(encodeDuration(silenceMsOf(options) / 2));
  }
  if (cleanOffset !== 0) writer.u8(CONSUME_STREAM_REQUEST_CLEAN_OFFSET_TAG).varint(cleanOffset);
  const { selection = EVERYTHING, topic } = options;
  encodeSelection(writer, selection);
  // The server must check that no other partition has records of a history.
  if (!selection.requiresUncompacted || topicOfName(topic) === topic)
    writer.varint(CONSUME_STREAM_REQUEST_ONE_PARTITION_NUMBER << 3).u8(1);
  return writer.finish();
}

/** These fields are the same in a ConsumeRequest. */
export function encodeSelection(writer: ByteWriter, selection: Selection): void {
  const { key, isPrefix, isNewestFirst, requiresUncompacted } = selection;
  if (key.length > 0) writer.u8(CONSUME_STREAM_REQUEST_KEY_TAG).sized(key);
  if (isPrefix) writer.u8(CONSUME_STREAM_REQUEST_KEY_IS_PREFIX_TAG).u8(1);
  if (isNewestFirst) writer.u8(CONSUME_STREAM_REQUEST_DIRECTION_TAG).u8(NEWEST_FIRST);
  // This tag has two bytes.
  if (requiresUncompacted)
    writer.varint(CONSUME_STREAM_REQUEST_REQUIRE_UNCOMPACTED_NUMBER << 3).u8(1);
}
