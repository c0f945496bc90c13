/** Loads the pages of partitions, newest first. Lists of keys and `readPage` use it. */

import { forEachOf } from "../../base/for-each.ts";
import { NewestFirst, type PagedList } from "../../base/newest-first.ts";
import { parsePartitionName, partitionName } from "../../base/partitions.ts";
import { ConsumedRecord } from "../../client-core/consumed-record.ts";
import { CALLS_AT_ONCE } from "../../client-core/partition-layout.ts";
import type { ReadMessage } from "../../client-core/reader.ts";
import { toCount } from "../input.ts";
import { LogError } from "../log-error.ts";
import { inPartition } from "../partition-errors.ts";
import type { TopicCall } from "../session.ts";
import type { InvalidOption, InvalidRecord, LogRecord } from "../types.ts";
import { addData } from "../values/schema.ts";
import { Received } from "../values/values.ts";
import { retrier } from "./retrier.ts";

/** The first pages of many partitions are small, because few of their records may be needed. Later ones double. */
const PAGE_RECORDS_MIN = 10;
const PAGE_RECORDS_MAX = 1_000;

/** The topic or partition to which requests go. */
export interface Target {
  readonly name: string;
  /** 0 accepts any topic of that name. */
  readonly topicId: number;
  /** Undefined unless the topic is known to be partitioned. */
  readonly partition: number | undefined;
}

/** The records of one partition, newest first. */
export abstract class Pages implements PagedList<LogRecord> {
  readonly waiting: { readonly record: LogRecord; readonly timeUs: number }[] = [];
  hasMore = true;
  target: Target;
  readonly #call: TopicCall;
  #recordsMax: number;

  /** @param recordCount how many records the caller expects to need from this partition */
  constructor(call: TopicCall, target: Target, recordCount: number) {
    this.#call = call;
    this.target = target;
    this.#recordsMax = Math.max(PAGE_RECORDS_MIN, Math.ceil(recordCount));
  }

  get partition(): number {
    return this.target.partition ?? 0;
  }

  /** Makes one call, and moves past its response. @returns its records */
  protected abstract fetch(
    recordsMax: number,
    signal: AbortSignal,
  ): Promise<Pick<ReadMessage, "forEachRecord" | "topicId" | "partition">>;

  /** Loads the next page, which may be empty. Nothing may be waiting. @throws {LogError} */
  async load(signal: AbortSignal): Promise<void> {
    const { log } = this.#call;
    const fetch = () => retrier(log, signal)(() => this.fetch(this.#recordsMax, signal));
    const page = await fetch().catch((thrown) => {
      const isGrown = thrown instanceof LogError && thrown.metadata["grownFrom"] !== undefined;
      const { name } = this.target;
      if (!isGrown || parsePartitionName(name) !== undefined) throw thrown;
      // A topic that gets partitions keeps its records and its ID in the first one.
      this.target = { ...this.target, name: partitionName(name, 0), partition: 0 };
      return fetch();
    });
    this.target = { ...this.target, topicId: page.topicId, partition: page.partition };
    page.forEachRecord(new ConsumedRecord(), (record) => {
      const timeUs = record.appendTimeUs;
      return this.waiting.push({ record: new Received(record, page.partition), timeUs }) > 0;
    });
    this.waiting.reverse();
    this.#recordsMax = Math.min(2 * this.#recordsMax, PAGE_RECORDS_MAX);
  }
}

export function merge(call: TopicCall, all: readonly Pages[]): NewestFirst<LogRecord, Pages> {
  return new NewestFirst(all, (some) =>
    forEachPartition(call, some, (pages, signal) => pages.load(signal)),
  );
}

/** Works on a few partitions at a time, and ends after all work has. @throws the first error, which names its partition */
export async function forEachPartition<T extends { readonly target: Target }>(
  call: TopicCall,
  all: readonly T[],
  work: (one: T, signal: AbortSignal) => Promise<void>,
): Promise<void> {
  const failed = new AbortController();
  const signal = AbortSignal.any([call.signal, failed.signal]);
  await forEachOf(all, CALLS_AT_ONCE, async (one) => {
    if (signal.aborted) return;
    await work(one, signal).catch((thrown) => {
      const { partition } = one.target;
      const isNamed = thrown instanceof LogError && partition !== undefined;
      failed.abort(isNamed ? inPartition(thrown, call.sender.topic.name, partition) : thrown);
    });
  });
  signal.throwIfAborted();
}

/** Calls `open` with the partition that the caller has named, or else with the topic. */
export async function openNamed<T>(
  { sender, options: { partition } }: TopicCall,
  open: (name: string) => Promise<T>,
): Promise<T> {
  const { name } = sender.topic;
  if (partition === undefined) return await open(name);
  try {
    return await open(partitionName(name, toCount(partition, "partition")));
  } catch (thrown) {
    // The only partition of a topic has the topic's own name.
    if (partition > 0 || (thrown as LogError)?.reason !== "TOPIC_NOT_FOUND") throw thrown;
    return await open(name);
  }
}

/** Applies the topic's schema. @returns false if the record is to be skipped @throws {SchemaError} */
export async function isValid(
  { schema, options }: TopicCall<InvalidOption>,
  record: LogRecord,
): Promise<boolean> {
  const error = schema && (await addData(schema, record));
  if (error === undefined) return true;
  if (options.onInvalid === undefined) throw error;
  await options.onInvalid(error as InvalidRecord);
  return false;
}
