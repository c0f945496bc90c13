import { Backoff } from "../../base/backoff.ts";
import { concat } from "../../base/bytes.ts";
import { extendCursor, formatCursor } from "../../base/cursor.ts";
import { layoutOf, type PartitionLayout } from "../../client-core/partition-layout.ts";
import { BatchSender } from "../append/batch-sender.ts";
import { encodeOptions, optionFields, withTtl } from "../append/record-options.ts";
import type { Connected } from "../connected.ts";
import { LogError } from "../log-error.ts";
import { report } from "../logging.ts";
import type { AnyRecord, Log, LogRecord, ReadOptions, RecordOptions, Topic } from "../types.ts";
import { bytesOf, encodeParts, fieldsAfterValue, optionsOf, partsOf } from "../values/values.ts";
import { firstRun } from "./partitions.ts";
import type { KeptBatch, KeptRecord, OutboxStore } from "./store.ts";
import type { OutboxOptions } from "./types.ts";

const ID_HEADER = "outbox-id";

const RECORDS_MAX = 100;
const BYTES_MAX = 2 ** 18;

/** A page that is gone, or sleeps, holds up the others for so long. */
const LEASE_MS = 4_000;
const RENEW_MS = 1_000;

/** How often an idle page checks for records that other pages have left. */
const IDLE_MS = 2_000;
/** How often a page checks whether another page still holds the lease. */
const LEASE_POLL_MS = 500;
/** How long to wait before a refused record is sent again. */
const REFUSED_MS = 30_000;

/** The topic is not the one whose partitions were used. */
const REPLACED: readonly unknown[] = ["TOPIC_REPLACED", "TOPIC_NOT_FOUND", "WRONG_PARTITION"];

/** @throws {TypeError} for what cannot be stored in full, or has no key */
export function toKept(topic: string, record: AnyRecord, given?: RecordOptions): KeptRecord {
  const parts = withTtl(partsOf(record), given);
  const options = encodeOptions(parts.options, given && optionsOf(given));
  if (parts.key.length === 0)
    throw new TypeError("Cannot add the record to the outbox: it must have a key");
  // The browser would keep the whole buffer of a view.
  const copy = (content: string | Uint8Array) => new Uint8Array(bytesOf(content));
  const headers = Object.fromEntries(parts.headers.map(([name, value]) => [name, copy(value)]));
  const { key, value, isDeletion } = parts;
  const after = fieldsAfterValue(parts);
  return {
    topic,
    key: copy(key),
    value: copy(value),
    headers,
    after,
    isDeletion,
    ...(options && { options }),
  };
}

/** A batch of one record, whose last header is `id`. */
export function encodeKept({ key, value, headers, after }: KeptRecord, id: string): Uint8Array {
  const kept = after ?? fieldsAfterValue(partsOf({ value, headers }));
  const parts = partsOf({ key, value, headers: { [ID_HEADER]: id } });
  return encodeParts(parts, concat([kept, fieldsAfterValue(parts)]));
}

/**
 * Sends what an outbox keeps. One page at a time does so, which a lease in the browser's database decides. If two of
 * them try all the same, because one was asleep, the topic refuses the one whose producer the other has fenced.
 *
 * @param page names this page
 * @param open creates a producer whose ID outlives the page
 */
export function startSending(
  log: Connected,
  store: OutboxStore,
  page: string,
  onRefused: OutboxOptions["onRefused"],
  open = (name: string, id: string) => new BatchSender(log.calls, { name }, log.timeoutMs, id),
) {
  /** By topics. None after another page may have sent. */
  const producers = new Map<string, BatchSender>();
  /** Of the topics that have proved to be partitioned. */
  const layouts = new Map<string, PartitionLayout>();
  const backoff = new Backoff(log.calls.random);
  let recordsMax = RECORDS_MAX;
  let isClosed = false;
  let isAwake = false;
  let endPause = () => {};
  const idOf = (number: number) => `${store.id}-${number}`;
  let lastReported: string | undefined;
  /** Nobody awaits the sending, so its failures are logged. Retries that fail alike are logged once. */
  const reportStall = (topic: string, why: string, error: unknown) => {
    const text = `the outbox cannot send its records, and will retry: ${why}: ${String(error)}`;
    if (text !== lastReported) report(log, "error", text, { topic, error });
    lastReported = text;
  };

  const encode = ({ numbers, records }: KeptBatch) =>
    concat([
      ...records.map((record, at) => encodeKept(record, idOf(numbers[at] ?? 0))),
      optionFields(records),
    ]);
  /** Looks for the record of a number in the topic. @returns the offset after it; undefined: it is not there */
  const findEnd = async ({ numbers, records, topic }: KeptBatch, number: number) => {
    const record = records[numbers.indexOf(number)];
    if (record === undefined) return undefined;
    // The record is before the last known end if the topic was restored or created again since.
    for (const start of new Set([(await store.endOf(topic)) || undefined, undefined])) {
      for await (const { headers, offset } of readFrom(log, topic, { key: record.key }, start)) {
        if (new TextDecoder().decode(headers[ID_HEADER]) === idOf(number)) return offset + 1;
      }
    }
    return undefined;
  };
  /** Forgets the records up to this number, if the topic has them. */
  const confirm = async (batch: KeptBatch, number: number) => {
    const end = await findEnd(batch, number);
    const numbers = batch.numbers.slice(0, batch.numbers.indexOf(number) + 1);
    if (end !== undefined) await store.sent({ topic: batch.topic, numbers }, end);
    return end !== undefined;
  };
  /** @param batch the first records of `oldest` that belong to one partition @returns how long to wait */
  const send = async (batch: KeptBatch, oldest: KeptBatch, layout?: PartitionLayout) => {
    const { topicId = 0, isByKey = true } = layout ?? {};
    const { numbers, topic } = batch;
    const sender = producers.get(topic) ?? open(topic, store.id);
    producers.set(topic, sender);
    const unsure = await store.unsure();
    if (unsure !== undefined) {
      await sender.fence();
      // If the topic has grown since, the records may be in several partitions.
      const mayBeSpread = !isByKey || !numbers.includes(unsure);
      const isFound =
        (await confirm(batch, unsure)) || (mayBeSpread && (await confirm(oldest, unsure)));
      if (!isFound) await store.setUnsure(page, undefined);
      backoff.reset();
      return 0;
    }
    if (!(await store.setUnsure(page, batch))) return LEASE_POLL_MS;
    const { firstOffset } = await sender
      .send(encode(batch), { topicId, coversTopic: !isByKey })
      .catch(async (error: LogError) => {
        if (!error.mayBeDone) await store.setUnsure(page, undefined);
        throw error;
      });
    await store.sent(batch, firstOffset + numbers.length);
    backoff.reset();
    lastReported = undefined;
    recordsMax = Math.min(recordsMax * 2, RECORDS_MAX);
    return 0;
  };
  /** @returns how long to wait */
  const failed = async ({ numbers, records, topic }: KeptBatch, error: LogError) => {
    const { isRetryable, mayBeDone, reason } = error;
    // No server of the log has refused it, or another page has taken over.
    const isRefused = reason !== undefined && !reason.startsWith("PRODUCER_");
    if (mayBeDone || isRetryable || !isRefused) return backoff.nextDelayMs();
    const isUnsure = (await store.unsure()) !== undefined;
    if (records.length > 1 && !isUnsure) {
      recordsMax = 1; // to find the one that is refused
      return 0;
    }
    const [number, record] = [numbers[0], records[0]];
    if (number === undefined || record === undefined) return 0;
    const { key, value, headers, isDeletion } = record;
    const refused = { key, value, headers, ...(isDeletion && { isDeletion }) };
    if (!onRefused) reportStall(topic, `the server refuses a record for topic ${topic}`, error);
    const isDropped = onRefused?.(error, topic, refused) === true;
    // Of a batch that may be in the topic nothing is dropped: then the rest could not be found.
    if (!isDropped || isUnsure) return REFUSED_MS;
    await store.drop(number);
    return 0;
  };
  /** Sends the oldest records. @returns how long to wait before the next ones */
  const sendNext = async () => {
    const oldest = await store.oldest(recordsMax, BYTES_MAX);
    if (oldest === undefined) return IDLE_MS;
    const { topic } = oldest;
    const layout = layouts.get(topic);
    const batch = layout === undefined ? oldest : firstRun(oldest, layout);
    const lease = await store.lease(page, LEASE_MS);
    if (lease === "other") return LEASE_POLL_MS;
    if (lease === "new") producers.clear();
    const renewing = setInterval(() => store.lease(page, LEASE_MS).catch(() => {}), RENEW_MS);
    try {
      return await send(batch, oldest, layout);
    } catch (thrown) {
      producers.clear();
      if (!(thrown instanceof LogError)) throw thrown;
      if (thrown.reason === "PARTITION_REQUIRED") layouts.set(topic, layoutOf(thrown.metadata));
      else if (!REPLACED.includes(thrown.reason) || !layouts.delete(topic)) {
        return await failed({ ...batch, topic }, thrown);
      }
      return layout === undefined ? 0 : backoff.nextDelayMs();
    } finally {
      clearInterval(renewing);
    }
  };
  /** Never rejects. */
  const run = async () => {
    while (!isClosed) {
      isAwake = false;
      const pauseMs = await sendNext().catch((error) => {
        if (!isClosed) reportStall("", "the browser's storage or onRefused has failed", error);
        return IDLE_MS;
      });
      if (pauseMs === 0 || isAwake || isClosed) continue;
      await new Promise<void>((resolve) => {
        const timer = setTimeout(resolve, pauseMs);
        endPause = () => {
          clearTimeout(timer);
          resolve();
        };
      });
    }
    await store.release(page).catch(() => {});
  };
  const running = run();
  return {
    /** There is something to send. */
    wake(): void {
      isAwake = true;
      endPause();
    },
    async close(): Promise<void> {
      isClosed = true;
      endPause();
      await running;
    },
  };
}

/** Reads on from an offset or a time. If the topic has nothing there any more, begins at its first record. */
export async function* readFrom(
  log: Log,
  topic: string,
  options: ReadOptions,
  from: number | Date | undefined,
): AsyncGenerator<LogRecord> {
  if (from !== undefined) {
    try {
      yield* log.topic(topic).read({ ...options, from });
      return;
    } catch (thrown) {
      const { reason } = thrown as { reason?: unknown };
      if (reason !== "OFFSET_OUT_OF_RANGE" && reason !== "PARTITION_REQUIRED") throw thrown;
    }
  }
  yield* log.topic(topic).read(options);
}

/**
 * Where a reader continues. Its offset means nothing if the topic has another record before it than the reader got, as after
 * a restore of an earlier time, or when the topic was created again: then it continues by time.
 *
 * @param timeMs append time of the record before `offset`; version 0.2.0 has not saved it
 * @returns a cursor if the topic has grown from one partition
 */
export async function resumePoint(
  topic: Topic,
  offset: number,
  timeMs: number | undefined,
  signal?: AbortSignal,
): Promise<number | Date | string> {
  if (timeMs === undefined) return offset;
  const [options, later] = [signal ? { signal } : {}, new Date(timeMs + 1)];
  try {
    return (await mayContinueAt(topic, offset, timeMs, options)) ? offset : later;
  } catch (thrown) {
    if ((thrown as LogError)?.reason !== "PARTITION_REQUIRED") throw thrown;
    const layout = layoutOf((thrown as LogError).metadata);
    const continues = layout.isByKey
      ? await hasInherited(topic, offset - 1, timeMs, options)
      : await mayContinueAt(topic, offset, timeMs, { ...options, partition: 0 });
    const cursor = { topicId: 0, positions: [{ offset, cleanOffset: 0 }], timeUs: 0 };
    return continues ? formatCursor(extendCursor(cursor, layout)) : later;
  }
}

/** Whether a partition has a record of this time at or after this offset. If none has, a start by time omits nothing. */
async function hasInherited(topic: Topic, offset: number, timeMs: number, options: ReadOptions) {
  const instant = { from: new Date(timeMs), until: new Date(timeMs + 1) };
  for await (const record of topic.read({ ...options, ...instant }))
    if (record.offset >= offset) return true;
  return false;
}

async function mayContinueAt(
  topic: Topic,
  offset: number,
  timeMs: number,
  options: ReadOptions,
): Promise<boolean> {
  try {
    for await (const record of topic.read({ ...options, from: offset - 1 })) {
      // Compaction may have removed the record.
      return record.offset >= offset || record.time.getTime() === timeMs;
    }
    return false;
  } catch (thrown) {
    // The read that follows meets the same error, unless it concerned only the record before the offset.
    if (!(thrown instanceof LogError) || thrown.code !== "out_of_range") throw thrown;
    return true;
  }
}
