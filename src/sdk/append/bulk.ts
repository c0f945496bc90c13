import { onAbort } from "../../base/abortable.ts";
import { checkKnown, wrongKind } from "../../base/option-names.ts";
import { recordsOf } from "../../client-core/append/batch-limits.ts";
import { WINDOW_BATCHES } from "../../client-core/append/batch-queue.ts";
import type { EncodedBatch } from "../../client-core/records.ts";
import { toCount } from "../input.ts";
import { canceled, type LogError, withMore } from "../log-error.ts";
import {
  CALL_OPTIONS,
  type Change,
  EACH_RECORD_ADVICE,
  inMiddleware,
  type TopicCall,
} from "../session.ts";
import type { AnyRecord, Appended, AppendedAll, AppendedToPartition, Schema } from "../types.ts";
import { checked } from "../values/schema.ts";
import type { Appender } from "./appender.ts";
import { BatchCalls } from "./batch-calls.ts";
import { BatchWriter } from "./batch-writer.ts";
import { NOTHING_APPENDED, withBatch } from "./record-options.ts";
import type { Waiting } from "./waiting.ts";

/** So many records are taken in one turn of the event loop. */
const TURN_RECORDS = 1_000;

/** Browsers have no `setImmediate`. */
const later: (callback: () => void) => unknown = globalThis.setImmediate ?? setTimeout;
const nextTurn = () => new Promise<void>((resolve) => later(resolve));

/** What is gathered for one call. */
const CALL_BYTES_MAX = 4 * 2 ** 20;
/** The memory of the routed records that are not acknowledged, and that of one record besides its bytes. */
const HELD_BYTES_MAX = 32 * 2 ** 20;
const RECORD_OVERHEAD_BYTES = 256;
/** Stands for the partition of a topic that has only one. */
const ONLY = -1;

/**
 * Appends records in order: while some batches are in flight, the next ones are filled, and then `records` waits.
 *
 * @throws {LogError} with the number of records that were appended; what `records` throws, when those before it are
 *   appended
 */
export function appendAll(call: TopicCall, records: Records): Promise<AppendedAll> {
  checkKnown(call.options, CALL_OPTIONS, EACH_RECORD_ADVICE);
  const isIterable = Symbol.iterator in Object(records) || Symbol.asyncIterator in Object(records);
  if (!isIterable || typeof records === "string" || ArrayBuffer.isView(records))
    throw wrongKind(records, "records", "an iterable of records, such as an array");
  return inMiddleware(call, (change) =>
    append(call, change ? allChanged(records, change) : records),
  );
}

type Records = Iterable<AnyRecord> | AsyncIterable<AnyRecord>;

/** A synchronous source stays synchronous, so that it fills its batches. */
function allChanged(records: Records, change: Change): Records {
  if (Symbol.asyncIterator in records) {
    return (async function* () {
      for await (const record of records) yield change(record);
    })();
  }
  return (function* () {
    for (const record of records) yield change(record);
  })();
}

async function append(
  { appender, schema, options, signal }: TopicCall,
  given: Records,
): Promise<AppendedAll> {
  if (options.partition !== undefined) toCount(options.partition, "partition");
  const records = schema === undefined ? given : allChecked(schema, given);
  const bulk = new Bulk(appender, options.partition);
  const aborted = Promise.withResolvers<never>();
  const stop = onAbort(signal, () => aborted.reject(bulk.abort(signal)));
  try {
    // The next record may take long to come.
    return await Promise.race([aborted.promise, take(records, bulk)]);
  } finally {
    stop();
  }
}

async function* allChecked(schema: Schema, records: Records): AsyncGenerator<AnyRecord> {
  for await (const record of records) yield await checked(schema, record);
}

async function take(records: Records, bulk: Bulk): Promise<AppendedAll> {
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

/** The records of one batch of the source, which share its memory. */
interface Chunk {
  readonly bulk: Bulk;
  readonly records: BulkRecord[];
  readonly memoryBytes: number;
  readonly endMs: number;
  openCount: number;
}

class BulkRecord implements Waiting {
  readonly chunk: Chunk;
  readonly bytes: Uint8Array;
  readonly options: Uint8Array | undefined;
  isSent = false;
  isAppended = false;

  constructor(chunk: Chunk, bytes: Uint8Array, options: Uint8Array | undefined) {
    this.chunk = chunk;
    this.bytes = bytes;
    this.options = options;
  }

  /** `appendAll` has its own limit, at which it waits instead of failing. */
  get memoryBytes(): number {
    return 0;
  }

  get partition(): number | undefined {
    return this.chunk.bulk.partition;
  }

  /** It is fixed, so that the record shares a batch with the appends of its time, however long they have waited. */
  get endMs(): number {
    return this.chunk.endMs;
  }

  get extendedEndMs(): number {
    return this.chunk.bulk.endMs;
  }

  /** After a failure nothing more is sent, so that no key gets a gap. */
  get isDropped(): boolean {
    return this.chunk.bulk.isStopped;
  }

  resolve(appended: Appended): void {
    this.chunk.bulk.count(this, appended);
  }

  reject(error: unknown): void {
    this.chunk.bulk.fail(error as LogError);
  }
}

type Tally = { -readonly [Name in keyof AppendedToPartition]: AppendedToPartition[Name] };

/** Sends its batches as they are while the topic is assumed to have one partition. Otherwise their records are routed. */
class Bulk {
  readonly partition: number | undefined;
  /** It moves with every acknowledged batch: a slow connection may delay records without limit, but an outage may not. */
  endMs = 0;
  readonly #appender: Appender;
  readonly #calls: BatchCalls;
  readonly #writer = new BatchWriter();
  #isRouting = false;
  /** The routed batches, from the oldest one that has a record without an acknowledgement. */
  readonly #chunks: Chunk[] = [];
  #heldBytes = 0;
  /** The records before those. */
  #doneCount = 0;
  readonly #tallies = new Map<number, Tally>();
  #lastTime: Date | undefined;
  /** The full batches that wait for the call in flight. */
  #batches: EncodedBatch[] = [];
  #batchBytes = 0;
  #isSending = false;
  /** The first failure. Once it is set, nothing more is sent. */
  #error: LogError | undefined;
  /** Resolves at the next change. */
  #changed = Promise.withResolvers<void>();

  constructor(appender: Appender, partition: number | undefined) {
    this.#appender = appender;
    this.partition = partition;
    this.#calls = new BatchCalls(appender.sender);
  }

  get isStopped(): boolean {
    return this.#error !== undefined;
  }

  /** @returns undefined if the next record may follow at once, or else a promise to await first */
  add(record: AnyRecord): Promise<void> | undefined {
    if (this.#error !== undefined) throw this.#error;
    if (this.#writer.add(record)) {
      // The batch that is in flight needs the event loop, and so does the rest of the program.
      return this.#writer.recordCount % TURN_RECORDS === 0 ? nextTurn() : undefined;
    }
    return this.#whenTaken().then(() => {
      this.#writer.add(record);
    });
  }

  /** Sends what was gathered, unless a call is in flight: then it is sent after that. */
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
    while ((this.#isSending || this.#chunks.length > 0) && !this.isStopped)
      await this.#changed.promise;
    if (this.#error !== undefined) throw this.#error;
    const tallies = [...this.#tallies.values()].sort((a, b) => a.partition - b.partition);
    const only = tallies.length === 1 ? tallies[0] : undefined;
    const partitions = tallies.filter(({ partition }) => partition !== ONLY);
    const count = tallies.reduce((sum, tally) => sum + tally.count, 0);
    return {
      count,
      firstOffset: only?.firstOffset,
      lastOffset: only?.lastOffset,
      ...(count < this.#doneCount && { duplicateCount: this.#doneCount - count }),
      ...(partitions.length > 0 && { partitions }),
    };
  }

  /** @returns why nothing more is sent */
  abort(signal: AbortSignal): LogError {
    return this.fail(canceled(signal, this.#isSending && !this.#isRouting));
  }

  /** Resolves when there is room for another batch. */
  async #whenTaken(): Promise<void> {
    while (this.#batches.length === WINDOW_BATCHES || this.#batchBytes >= CALL_BYTES_MAX) {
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
  async #send(batches: EncodedBatch[]): Promise<void> {
    try {
      await this.#append(batches);
    } catch (thrown) {
      this.fail(thrown as LogError);
    }
    this.#isSending = false;
    this.sendNext();
    this.#wake();
  }

  async #append(batches: EncodedBatch[]): Promise<void> {
    const appender = this.#appender;
    if (appender.router.isAssuming && this.partition === undefined) {
      try {
        return await this.#calls.append(batches, (appended, { recordCount }) => {
          const { count } = withBatch(NOTHING_APPENDED, appended, recordCount);
          if (count > 0) this.#tally(ONLY, appended.firstOffset, count);
          this.#doneCount += recordCount;
        });
      } catch (thrown) {
        const error = thrown as LogError;
        if (error.reason !== "PARTITION_REQUIRED" || error.mayBeDone) throw thrown;
        appender.required = error;
        const earlier = this.#tallies.get(ONLY);
        if (earlier) this.#tallies.set(0, { ...earlier, partition: 0 }).delete(ONLY);
      }
    }
    this.#isRouting = true;
    if (appender.router.isAssuming) await appender.layouts();
    for (const batch of batches) {
      if (this.isStopped) return;
      const chunk = this.#split(batch);
      if (this.#chunks.push(chunk) === 1) this.endMs = chunk.endMs;
      this.#heldBytes += chunk.memoryBytes;
      for (const record of chunk.records) appender.add(record);
      while (this.#heldBytes > HELD_BYTES_MAX && !this.isStopped) await this.#changed.promise;
    }
    // The records of an asynchronous source gather meanwhile, instead of making a batch each.
    await nextTurn();
  }

  #split(batch: EncodedBatch): Chunk {
    const { bytes, recordCount } = batch;
    const memoryBytes = bytes.length + recordCount * RECORD_OVERHEAD_BYTES;
    const endMs = this.#appender.sender.deadlineMs();
    const chunk: Chunk = { bulk: this, records: [], memoryBytes, endMs, openCount: recordCount };
    for (const { field, options } of recordsOf(batch))
      chunk.records.push(new BulkRecord(chunk, field, options));
    return chunk;
  }

  count(record: BulkRecord, { offset, time, isDuplicate, partition = ONLY }: Appended): void {
    record.isAppended = true;
    // The records of a batch share this object.
    if (time !== this.#lastTime) this.endMs = this.#appender.sender.deadlineMs();
    this.#lastTime = time;
    if (!isDuplicate) this.#tally(partition, offset, 1);
    record.chunk.openCount -= 1;
    while (this.#chunks[0]?.openCount === 0) {
      const { records, memoryBytes } = this.#chunks.shift() as Chunk;
      this.#doneCount += records.length;
      this.#heldBytes -= memoryBytes;
      this.#wake();
    }
  }

  #tally(partition: number, firstOffset: number, count: number): void {
    const tally = this.#tallies.get(partition) ?? {
      partition,
      count: 0,
      firstOffset,
      lastOffset: 0,
    };
    if (tally.count === 0) this.#tallies.set(partition, tally);
    tally.count += count;
    tally.lastOffset = firstOffset + count - 1;
  }

  /** Adds how many records, counted from the first, were acknowledged, and whether any later one was or may be. */
  fail(error: LogError): LogError {
    if (this.#error !== undefined) return this.#error;
    const open = this.#chunks.flatMap(({ records }) => records);
    const at = open.length === 0 ? 0 : open.findIndex(({ isAppended }) => !isAppended);
    const mayBeDone = error.mayBeDone || open.slice(at).some(({ isSent }) => isSent);
    this.#error = withMore(error, { appendedCount: this.#doneCount + at, mayBeDone });
    this.#wake();
    return this.#error;
  }

  #wake(): void {
    this.#changed.resolve();
    this.#changed = Promise.withResolvers();
  }
}
