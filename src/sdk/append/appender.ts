import { onAbort } from "../../base/abortable.ts";
import { concat } from "../../base/bytes.ts";
import { deferred } from "../../base/deferred.ts";
import { type Names, warnUnknown } from "../../base/option-names.ts";
import { canceled, LogError } from "../log-error.ts";
import type { AnyRecord, Appended, AppendOptions, Schema } from "../types.ts";
import { checkOptions, encodeParts, optionsOf, partsOf, RECORD_OPTIONS } from "../values/values.ts";
import type { BatchSender } from "./batch-sender.ts";
import type { check } from "./extras.ts";
import type { Partitions, Waiting } from "./waiting.ts";

const OPTIONS: Names<AppendOptions> = {
  ...RECORD_OPTIONS,
  ifNextOffset: 1,
  partition: 1,
  signal: 1,
};

const BATCH_RECORDS_MAX = 10_000;
const BATCH_BYTES_MAX = 2 ** 20;

/** After a batch that was too large, the next ones grow again by this factor each. */
const GROWTH = 1.1;

/** Memory of the records that wait to be sent to one topic, in all its partitions. Only a program that does not await its appends reaches it. */
export const WAITING_BYTES_MAX = 64 * 2 ** 20;

/** Memory of a waiting append besides its encoded record: its buffer's objects, promises and closures, on Node.js 24. */
const APPEND_OVERHEAD_BYTES = 640;
/** The same for the listener and the further promises of an append with a signal. */
const SIGNAL_OVERHEAD_BYTES = 800;

/**
 * The deadlines within a batch differ by at most this share of the timeout. A batch has the deadline of its last record,
 * so its first record is overdue by no more than that.
 */
const DEADLINE_SPREAD = 0.1;

/** Reasons for which a smaller batch may be appended. */
export const TOO_MUCH: readonly unknown[] = ["BATCH_TOO_LARGE", "REQUEST_TOO_LARGE"];

/** Loads `partitioned-appends.ts`, which has an appender for each partition. */
type LoadPartitions = () => Promise<{
  partitionsOf(sender: BatchSender, required?: LogError): Partitions;
}>;

/** Appends to one topic: what comes while a batch is under way makes up the next one. */
export class Appender {
  declare readonly sender: BatchSender;
  protected waiting: Waiting[] = [];
  readonly #load: LoadPartitions;
  readonly #memory: BatchSender;
  #recordsMax = BATCH_RECORDS_MAX;
  #running: Promise<void> | undefined;
  /** Loaded for the first record that needs it. */
  declare protected extras: typeof import("./extras.ts") | undefined;

  /** @param memory the sender that counts the waiting records of the topic */
  constructor(sender: BatchSender, load: LoadPartitions, memory = sender) {
    this.#load = load;
    this.sender = sender;
    this.#memory = memory;
  }

  whenIdle(): Promise<void> | undefined {
    return this.#running;
  }

  append(record: AnyRecord, options: AppendOptions, schema?: Schema): Promise<Appended> {
    const { ifNextOffset, partition, signal } = options;
    const parts = partsOf(record, schema !== undefined);
    const bytes = encodeParts(parts);
    checkOptions(options);
    warnUnknown("append", options, OPTIONS);
    checkCount(ifNextOffset, "ifNextOffset: expected an offset");
    checkCount(partition, "partition: expected an integer of 0 or more");
    if (signal?.aborted) throw canceled(signal, false);
    const memoryBytes = bytes.length + APPEND_OVERHEAD_BYTES + (signal ? SIGNAL_OVERHEAD_BYTES : 0);
    const { waitingBytes } = this.#memory;
    if (waitingBytes + memoryBytes > WAITING_BYTES_MAX && waitingBytes > 0) {
      const message = `Cannot append: the pending appends fill the buffer of ${WAITING_BYTES_MAX} bytes; await them or use appendAll`;
      throw new LogError(message, { code: "resource_exhausted", isRetryable: true });
    }
    const { promise, resolve, reject } = deferred<Appended>();
    const one: Waiting = {
      bytes,
      memoryBytes,
      endMs: this.sender.deadlineMs(),
      nextOffset: ifNextOffset,
      partition,
      resolve,
      reject,
      isDropped: false,
      isSent: false,
    };
    const given = optionsOf(options);
    if (schema ?? given ?? parts.options) one.checked = this.#check(one, parts, given, schema);
    this.push(one);
    if (signal === undefined) return promise;
    const stop = onAbort(signal, () => {
      one.isDropped = true;
      reject(canceled(signal, one.isSent));
    });
    return promise.finally(stop);
  }

  protected push(one: Waiting): void {
    this.waiting.push(one);
    this.#memory.waitingBytes += one.memoryBytes;
    this.#running ??= this.#run();
  }

  async #check(one: Waiting, ...checked: Parameters<typeof check>): Promise<void> {
    try {
      this.extras ??= await import("./extras.ts");
      one.options = await this.extras.check(...checked);
    } catch (error) {
      one.isDropped = true;
      one.reject(error);
    }
  }

  /** Never rejects: each record has its own answer. */
  async #run(): Promise<void> {
    // What is appended in the same turn goes together.
    await undefined;
    while (this.waiting.length > 0) {
      const taken = this.#take();
      for (const { checked } of taken) if (checked) await checked;
      const batch = taken.filter(({ isDropped }) => !isDropped);
      if (batch.length > 0) await this.send(batch);
    }
    this.#running = undefined;
  }

  /** The next records of a batch; one with a condition is alone. */
  #take(): Waiting[] {
    let count = 0;
    let bytes = 0;
    const firstEndMs = this.waiting[0]?.endMs ?? 0;
    for (const { nextOffset, bytes: encoded, endMs } of this.waiting) {
      const isAlone = count > 0 && nextOffset !== undefined;
      // A record that another partition has given back is older than those before it.
      const isApart = Math.abs(endMs - firstEndMs) > this.sender.timeoutMs * DEADLINE_SPREAD;
      if (isAlone || isApart || count === this.#recordsMax) break;
      if (count > 0 && bytes + encoded.length > BATCH_BYTES_MAX) break;
      count += 1;
      bytes += encoded.length;
      if (nextOffset !== undefined) break;
    }
    const taken = this.waiting.splice(0, count);
    for (const { memoryBytes } of taken) this.#memory.waitingBytes -= memoryBytes;
    return taken;
  }

  /** Never rejects. */
  protected async send(records: readonly Waiting[]): Promise<void> {
    const { sender } = this;
    let required: LogError | undefined;
    try {
      if (!sender.partitions && records.every(({ partition }) => partition === undefined)) {
        try {
          return await this.deliver(records);
        } catch (thrown) {
          required = thrown as LogError;
          if (required.reason !== "PARTITION_REQUIRED" || required.mayBeDone) throw thrown;
        }
      }
      (sender.partitions ?? (await this.#load()).partitionsOf(sender, required)).add(records);
    } catch (thrown) {
      this.refuse(records, thrown as LogError);
    }
  }

  /** Appends the records as one batch, and tells their callers. @throws {LogError} */
  protected async deliver(
    records: readonly Waiting[],
    endMs = records.at(-1)?.endMs,
  ): Promise<void> {
    for (const record of records) record.isSent = true;
    const parts = records.map(({ bytes }) => bytes);
    if (this.extras) parts.push(this.extras.optionFields(records));
    const nextOffset = records[0]?.nextOffset;
    const batch = await this.sender.send(concat(parts), { nextOffset }, endMs);
    const results = this.extras?.resultsOf(batch, records.length);
    // The limit may have been one of bytes, and the next records smaller.
    this.#recordsMax = Math.min(Math.ceil(this.#recordsMax * GROWTH), BATCH_RECORDS_MAX);
    for (const [at, record] of records.entries()) {
      record.resolve(results?.[at] ?? { offset: batch.firstOffset + at, time: batch.time });
    }
  }

  protected refuse(records: readonly Waiting[], error: LogError): void {
    const refused = new Set(this.#refusedOf(records, error));
    for (const record of refused) record.reject(error);
    this.requeue(records.filter((record) => !refused.has(record)));
  }

  protected requeue(records: readonly Waiting[]): void {
    for (const { memoryBytes } of records) this.#memory.waitingBytes += memoryBytes;
    this.waiting.unshift(...records);
  }

  /** The records that an error is about; the others are sent again without them. */
  #refusedOf(records: readonly Waiting[], error: LogError): readonly Waiting[] {
    if (error.mayBeDone || records.length === 1) return records;
    const wrong = records[Number(error.metadata?.["recordNumber"])];
    if (wrong !== undefined) return [wrong];
    if (!TOO_MUCH.includes(error.reason)) return records;
    this.#recordsMax = Math.ceil(records.length / 2);
    return [];
  }
}

/** Like `toCount`, whose module would make the bundle for browsers larger. */
function checkCount(value: number | undefined, what: string): void {
  if (value === undefined || (Number.isSafeInteger(value) && value >= 0)) return;
  throw new TypeError(`Cannot use ${value} as ${what}`);
}
