import { onAbort } from "../../base/abortable.ts";
import { deferred } from "../../base/deferred.ts";
import { warnUnknown } from "../../base/option-names.ts";
import type { EncodedBatch } from "../../client-core/records.ts";
import { toCount } from "../input.ts";
import { canceled, type LogError, withMore } from "../log-error.ts";
import { CALL_OPTIONS, type TopicCall } from "../session.ts";
import type { AnyRecord, AppendedAll, Schema } from "../types.ts";
import { checked } from "../values/schema.ts";
import { checkOptions } from "../values/values.ts";
import { BatchCalls } from "./batch-calls.ts";
import type { BatchSender } from "./batch-sender.ts";
import { BatchWriter } from "./batch-writer.ts";
import type { PartitionedBulk } from "./partitioned-bulk.ts";
import { checkRecordOptions, NOTHING_APPENDED, withBatch } from "./record-options.ts";

/** So many records are taken in one turn of the event loop. */
const TURN_RECORDS = 1_000;

/** Browsers have no `setImmediate`. */
const later: (callback: () => void) => unknown = globalThis.setImmediate ?? setTimeout;
const nextTurn = () => new Promise<void>((resolve) => later(resolve));

/** What is gathered for one call. A server remembers the answers to the last 32 batches of a producer. */
const CALL_BATCHES_MAX = 16;
const CALL_BYTES_MAX = 4 * 2 ** 20;

/**
 * Appends records in order: while some batches are under way, the next ones are filled, and then `records` waits.
 *
 * @throws {LogError} with the number of records that were appended; what `records` throws, when those before it are
 *   appended
 */
export async function appendAll(
  { sender, schema, options, signal }: TopicCall,
  given: Iterable<AnyRecord> | AsyncIterable<AnyRecord>,
): Promise<AppendedAll> {
  checkOptions(options, "ifNextOffset");
  checkRecordOptions(options);
  warnUnknown("appendAll", options, CALL_OPTIONS);
  if (options.partition !== undefined) toCount(options.partition, "partition");
  const records = schema === undefined ? given : allChecked(schema, given);
  const bulk = new Bulk(sender, options.partition);
  const aborted = deferred<never>();
  const stop = onAbort(signal, () => aborted.reject(bulk.abort(signal)));
  try {
    // The next record may take long to come.
    return await Promise.race([aborted.promise, take(records, bulk)]);
  } finally {
    stop();
  }
}

async function* allChecked(
  schema: Schema,
  records: Iterable<AnyRecord> | AsyncIterable<AnyRecord>,
): AsyncGenerator<AnyRecord> {
  for await (const record of records) yield await checked(schema, record);
}

async function take(
  records: Iterable<AnyRecord> | AsyncIterable<AnyRecord>,
  bulk: Bulk,
): Promise<AppendedAll> {
  try {
    if (Symbol.asyncIterator in records) {
      for await (const record of records) {
        const room = bulk.add(record);
        if (room !== undefined) await room;
        // What comes slowly does not wait until a batch is full.
        bulk.sendNext();
      }
    } else {
      for (const record of records) {
        const room = bulk.add(record);
        if (room !== undefined) await room;
      }
    }
  } catch (thrown) {
    await bulk.finish();
    throw thrown;
  }
  return await bulk.finish();
}

class Bulk {
  readonly #sender: BatchSender;
  readonly #partition: number | undefined;
  readonly #calls: BatchCalls;
  /** Takes all batches once the topic has proved to be partitioned. */
  #split: PartitionedBulk | undefined;
  readonly #writer = new BatchWriter();
  #appended: AppendedAll = { ...NOTHING_APPENDED };
  /** The full batches that wait for the call in flight. */
  #batches: EncodedBatch[] = [];
  #batchBytes = 0;
  #isSending = false;
  /** The first failure. Once it is set, nothing more is sent. */
  #error: LogError | undefined;
  /** Resolves at the next change. */
  #changed = deferred<void>();

  constructor(sender: BatchSender, partition: number | undefined) {
    this.#sender = sender;
    this.#partition = partition;
    this.#calls = new BatchCalls(sender);
  }

  /** @returns undefined if the next record may follow at once, or else a promise to await first */
  add(record: AnyRecord): Promise<void> | undefined {
    if (this.#error !== undefined) throw this.#error;
    if (this.#writer.add(record)) {
      // The batch that is under way needs the event loop, and so does the rest of the program.
      return this.#writer.recordCount % TURN_RECORDS === 0 ? nextTurn() : undefined;
    }
    return this.#whenTaken().then(() => {
      this.#writer.add(record);
    });
  }

  /** Sends what was gathered, unless a call is under way: then it is sent after that. */
  sendNext(): void {
    if (this.#isSending || this.#error !== undefined) return;
    if (this.#writer.recordCount > 0) this.#takeBatch();
    if (this.#batches.length === 0) return;
    this.#isSending = true;
    const batches = this.#batches;
    this.#batches = [];
    this.#batchBytes = 0;
    void this.#send(batches);
  }

  /** @throws {LogError} */
  async finish(): Promise<AppendedAll> {
    this.sendNext();
    while (this.#isSending && this.#error === undefined) await this.#changed.promise;
    const appended = (await this.#split?.finish(this.#appended)) ?? this.#appended;
    if (this.#error !== undefined) throw this.#error;
    return appended;
  }

  /** @returns why nothing more is sent */
  abort(signal: AbortSignal): LogError {
    return this.#fail(canceled(signal, this.#isSending && !this.#split));
  }

  /** Resolves when there is room for another batch. */
  async #whenTaken(): Promise<void> {
    while (this.#batches.length === CALL_BATCHES_MAX || this.#batchBytes >= CALL_BYTES_MAX) {
      if (this.#error !== undefined) throw this.#error;
      await this.#changed.promise;
    }
    if (this.#writer.recordCount > 0) this.#takeBatch();
    this.sendNext();
  }

  #takeBatch(): void {
    const batch = this.#writer.take();
    this.#batches.push(batch);
    this.#batchBytes += batch.bytes.length;
  }

  /** Never rejects. */
  async #send(batches: readonly EncodedBatch[]): Promise<void> {
    try {
      await this.#append(batches);
    } catch (thrown) {
      this.#fail(thrown as LogError);
    }
    this.#isSending = false;
    this.sendNext();
    this.#wake();
  }

  async #append(batches: readonly EncodedBatch[]): Promise<void> {
    let doneCount = 0;
    let required: LogError | undefined;
    if (this.#sender.partitions === undefined && this.#partition === undefined) {
      try {
        return await this.#calls.append(batches, (appended, { recordCount }) => {
          this.#appended = withBatch(this.#appended, appended, recordCount);
          doneCount += 1;
        });
      } catch (thrown) {
        required = thrown as LogError;
        if (required.reason !== "PARTITION_REQUIRED" || required.mayBeDone) throw thrown;
      }
    }
    if (this.#split === undefined) {
      const { PartitionedBulk } = await import("./partitioned-bulk.ts");
      if (this.#error !== undefined) return;
      const onError = (error: LogError) => this.#fail(error);
      this.#split = new PartitionedBulk(this.#sender, required, this.#partition, onError);
    }
    await this.#split.add(batches.slice(doneCount));
    // The records of an asynchronous source gather meanwhile, instead of making a batch each.
    await nextTurn();
  }

  #fail(error: LogError): LogError {
    if (this.#error !== undefined) return this.#error;
    const { count, duplicateCount = 0 } = this.#appended;
    const { appendedCount = 0, mayBeDone = error.mayBeDone } = this.#split?.stop(error) ?? {};
    this.#error = withMore(error, {
      appendedCount: count + duplicateCount + appendedCount,
      mayBeDone,
    });
    this.#wake();
    return this.#error;
  }

  #wake(): void {
    this.#changed.resolve();
    this.#changed = deferred();
  }
}
