import { onAbort } from "../../base/abortable.ts";
import { concat } from "../../base/bytes.ts";
import { checkKnown, type Names, SIGNAL } from "../../base/option-names.ts";
import { BUFFER_BYTES, RecordRouter } from "../../client-core/append/record-router.ts";
import { canceled, LogError, withMore } from "../log-error.ts";
import type { AnyRecord, Appended, AppendOptions, Schema } from "../types.ts";
import {
  encodeParts,
  optionsOf,
  partsOf,
  RECORD_ADVICE,
  RECORD_OPTIONS,
} from "../values/values.ts";
import type { BatchSender } from "./batch-sender.ts";
import type { check } from "./extras.ts";
import type { sendGrowing } from "./growing-batches.ts";
import type { Layouts } from "./layouts.ts";
import type { Queue, Waiting } from "./waiting.ts";

const OPTIONS: Names<AppendOptions> = {
  ...RECORD_OPTIONS,
  ifNextOffset: 1,
  partition: 1,
  signal: SIGNAL,
};

/** Memory of a waiting append besides its encoded record: its buffer's objects, promises and closures, on Node.js 24. */
const APPEND_OVERHEAD_BYTES = 640;
/** The same for the listener and the further promises of an append with a signal. */
const SIGNAL_OVERHEAD_BYTES = 800;

/** `node.ts` adds the function. Without it, as in browsers, batches have a fixed size limit. */
type AppendCalls = BatchSender["calls"] & { readonly sendGrowing?: typeof sendGrowing };

/** Drives the {@link RecordRouter} of one topic. The records that arrive while a batch is in flight form the next one. */
export class Appender {
  /** That of the topic's own name. */
  declare readonly sender: BatchSender;
  declare readonly router: RecordRouter<Waiting, BatchSender>;
  /** The refusal of the topic's own name, which has the first layout. */
  declare required: LogError | undefined;
  readonly #draining = new Map<Queue, Promise<void>>();
  #routing: Promise<void> | undefined;
  /** These two are loaded for the first record that needs them. */
  #layouts: Layouts | undefined;
  #extras: typeof import("./extras.ts") | undefined;

  constructor(sender: BatchSender) {
    this.sender = sender;
    this.router = new RecordRouter(sender, sender.timeoutMs);
  }

  async whenIdle(): Promise<void> {
    do {
      await this.#routing;
      await this.whenDrained();
      await this.sender.whenIdle();
    } while (this.#routing !== undefined || this.#draining.size > 0);
  }

  /** Waits for the records that have been routed. */
  async whenDrained(): Promise<void> {
    for (const draining of this.#draining.values()) await draining;
    for (const { sender } of this.router.queues.values()) await sender.whenIdle();
  }

  append(record: AnyRecord, options: AppendOptions, schema?: Schema): Promise<Appended> {
    checkKnown(options, OPTIONS, RECORD_ADVICE);
    const { ifNextOffset, partition, signal } = options;
    const parts = partsOf(record, schema !== undefined);
    const bytes = encodeParts(parts);
    checkCount(ifNextOffset, "ifNextOffset: expected an offset");
    checkCount(partition, "partition: expected an integer of 0 or more");
    if (signal?.aborted) throw canceled(signal, false);
    const memoryBytes = bytes.length + APPEND_OVERHEAD_BYTES + (signal ? SIGNAL_OVERHEAD_BYTES : 0);
    if (!this.router.hasRoom(memoryBytes)) {
      const message = `Cannot append: the pending appends fill the buffer of ${BUFFER_BYTES} bytes; await them or use appendAll`;
      throw new LogError(message, { code: "resource_exhausted", isRetryable: true });
    }
    const { promise, resolve, reject } = Promise.withResolvers<Appended>();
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
    this.add(one);
    if (signal === undefined) return promise;
    const stop = onAbort(signal, () => {
      one.isDropped = true;
      reject(canceled(signal, one.isSent));
    });
    return promise.finally(stop);
  }

  add(one: Waiting): void {
    const { router } = this;
    router.add(one);
    if (router.isAssuming) this.drain(router.assumed);
    else this.route();
  }

  /** Stops assuming that the topic has one partition. */
  async layouts(): Promise<Layouts> {
    const { Layouts, extras } = await import("./layouts.ts");
    this.router.retire(this.router.assumed.layout);
    this.#extras = extras;
    this.#layouts ??= new Layouts(this);
    return this.#layouts;
  }

  route(): void {
    if (this.router.hasUnrouted) this.#routing ??= this.#route();
  }

  drain(queue: Queue): void {
    if (!this.#draining.has(queue)) this.#draining.set(queue, this.#drain(queue));
  }

  async #check(...checked: Parameters<typeof check>): Promise<void> {
    const [one] = checked;
    try {
      this.#extras ??= await import("./extras.ts");
      await this.#extras.check(...checked);
    } catch (error) {
      one.isDropped = true;
      one.reject(error);
    }
  }

  /** Never rejects. */
  async #route(): Promise<void> {
    const { router } = this;
    // What is appended in the same turn goes together.
    await undefined;
    while (router.hasUnrouted) {
      const addedCount = router.added.length;
      try {
        await (this.#layouts ?? (await this.layouts())).route();
      } catch (thrown) {
        // Later records have time left for another attempt.
        const error = withMore(this.sender.calls.failureOf(thrown), { mayBeDone: false });
        for (const one of router.takeUnrouted(addedCount)) one.reject(error);
      }
    }
    // The code for partitions could not be loaded, and later records may not need it.
    if (!this.#layouts) router.layout = router.assumed.layout;
    this.#routing = undefined;
  }

  /** Never rejects: each record has its own result. */
  async #drain(queue: Queue): Promise<void> {
    do {
      // Callers that append in this turn, or as soon as they have a result, join the batch.
      await undefined;
      const taken = this.router.take(queue);
      for (const { checked } of taken) if (checked) await checked;
      const batch = this.router.start(queue, taken);
      if (batch) await this.#send(queue, batch.records, batch.endMs);
      this.route();
    } while (queue.waiting.length > 0);
    this.#draining.delete(queue);
  }

  async #send(queue: Queue, records: readonly Waiting[], endMs?: number): Promise<void> {
    const { topicId, partitionCount, isByKey } = queue.layout;
    try {
      const encode = (some: readonly Waiting[]) => {
        const parts = some.map(({ bytes }) => bytes);
        if (this.#extras) parts.push(this.#extras.optionFields(some));
        return concat(parts);
      };
      const coversTopic = !isByKey && records[0]?.partition === undefined;
      // The ID keeps the batch out of a later topic of this name, whose partitions may have other keys.
      const conditions = { topicId, nextOffset: records[0]?.nextOffset, coversTopic };
      const calls: AppendCalls = this.sender.calls;
      const batch = await (calls.sendGrowing?.(queue, encode, conditions, endMs) ??
        queue.sender.send(encode(records), conditions, endMs));
      const partition = partitionCount > 1 ? queue.partition : undefined;
      const results = this.#extras?.resultsOf(batch, records.length, partition);
      for (const [at, record] of this.router.finish(queue, batch.count).entries()) {
        record.resolve(results?.[at] ?? { offset: batch.firstOffset + at, time: batch.time });
      }
    } catch (thrown) {
      const error = this.#layouts?.named(thrown as LogError, queue) ?? (thrown as LogError);
      if (error.reason === "PARTITION_REQUIRED") this.required = error;
      for (const one of this.router.failed(queue, error)) one.reject(error);
    }
  }
}

/** Like `toCount`, whose module would make the bundle for browsers larger. */
function checkCount(value: number | undefined, what: string): void {
  if (value === undefined || (Number.isSafeInteger(value) && value >= 0)) return;
  throw new TypeError(`Cannot use ${value} as ${what}`);
}
