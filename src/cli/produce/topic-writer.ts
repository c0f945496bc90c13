import { fromBinary } from "@bufbuild/protobuf";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { CommandError } from "../../base/command-errors.ts";
import type { Clock } from "../../base/environment.ts";
import { elementAt } from "../../base/errors.ts";
import { partitionOfId, partitionOfKey } from "../../base/partitions.ts";
import { KIB, MIB } from "../../base/units.ts";
import { Wakeup } from "../../base/wakeup.ts";
import { recordsOf } from "../../client-core/append/batch-limits.ts";
import { nextTurn, TurnLength } from "../../client-core/append/partition-chooser.ts";
import type { Failure } from "../../client-core/failure.ts";
import type { PartitionLayout } from "../../client-core/partition-layout.ts";
import { BatchEncoder, type EncodedBatch, type RecordFrame } from "../../client-core/records.ts";
import { contentsOf } from "../../client-core/wire.ts";
import { PRODUCE_REQUEST_RECORDS_TAG, RECORD_KEY_TAG } from "../../gen/fields.ts";
import { RecordOptionsSchema } from "../../gen/proglog/v1/log_service_pb.ts";
import {
  PipelinedWriter,
  type PipelinedWriterOptions,
  type RecordSpan,
  type WriteError,
} from "../client/pipelined-writer.ts";
import { printKey } from "../consume/selection.ts";
import { BatchOptions, type OptionFields } from "./batch-options.ts";
import { RecordRefusedError } from "./line-splitter.ts";

/** What all partitions together may gather, and again what they may have in flight. */
const BYTES_MAX = 32 * MIB;
const BATCH_BYTES_MIN = 16 * KIB;

/** Open streams, well below what a server allows on one connection or to one user. */
export const STREAMS_MAX = 64;

/**
 * A piece of input fills the batches of many partitions only in part, and each batch has a fixed cost. So they are sent
 * early only when the input has paused for the first time, or when their records have waited for the second.
 */
const PAUSE_MS = 2;
const LINGER_MS = 100;

/** While fewer batches are in flight, a batch is sent before it is full, since input may be slow. */
const EAGER_BATCHES = 2;

export type BatchLimits = ConstructorParameters<typeof BatchEncoder>[0];

/** A record of the input, whose value is `bytes` from `start` to `end`. */
export interface InputRecord {
  readonly frame: RecordFrame;
  /** The key in `frame`. */
  readonly key: Uint8Array;
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
  readonly options: OptionFields | undefined;
}

/** Decides which partition takes a record. */
interface Placement {
  readonly layout: PartitionLayout;
  /** The partition of all records. Undefined: that of each record's key, else of its ID, else any. */
  readonly partition: number | undefined;
  /** The partitions that take turns at the records without a key and an ID. At least one. */
  readonly spread: readonly number[];
}

export interface TopicWriterOptions extends Placement {
  readonly clock: Clock;
  readonly limits: BatchLimits;
  /** Under a condition, all records are appended or none. Requires `partition`. */
  readonly isOneBatch: boolean;
  /** The options of a partition's writer, which is created for its first record. */
  readonly optionsOf: (partition: number) => PipelinedWriterOptions;
  /** Called when a partition has to retry while no other one does. */
  readonly onLost: (failure: Failure, partition: number) => void;
  /** Called when no partition has to retry any more. */
  readonly onResumed: () => void;
  readonly onFailed: (failure: Failure) => void;
}

/** What became of the unacknowledged records of a partition. They are numbered from 0, in the order of the input. */
export interface FailedPartition {
  readonly partition: number;
  readonly failure: Failure;
  /** The batch that the server has refused, if any. */
  readonly refused: readonly number[];
  /** These may have been appended. */
  readonly unknown: readonly number[];
  /** These were not appended. They include `refused`. */
  readonly missing: readonly number[];
}

/** Appends to some partitions have failed. All other records that were added have been acknowledged. */
export class PartitionsError extends Error {
  override readonly name = "PartitionsError";
  /** In the order in which they have failed. */
  readonly failed: readonly FailedPartition[];

  constructor(failed: readonly FailedPartition[], cause: unknown) {
    super(failed[0]?.failure.message, { cause });
    this.failed = failed;
  }
}

/** The key of a record belongs to another partition than the selected one. */
export class WrongPartitionError extends RecordRefusedError {
  override readonly name = "WrongPartitionError";
}

/** The batches of one partition. */
interface PartitionQueue {
  readonly partition: number;
  readonly writer: PipelinedWriter;
  readonly encoder: BatchEncoder;
  readonly batch: BatchOptions;
  /** The numbers of the records in `encoder`. The writer of a topic's only partition counts them itself. */
  gathered: number[];
  /** The unacknowledged batches, oldest first. */
  readonly sent: {
    numbers: readonly number[];
    recordCount: number;
    readonly batch: EncodedBatch;
  }[];
  /** The records that have left `sent`. */
  acknowledgedCount: number;
}

/** Gathers the records of `produce` into batches for the partitions of a topic, each of which has its own producer and stream. */
export class TopicWriter {
  /** The records that were added. */
  recordCount = 0;
  readonly #options: TopicWriterOptions;
  /** By partition. */
  readonly #queues: (PartitionQueue | undefined)[];
  /** The queues with gathered records, those that have waited longest first. */
  readonly #gathering = new Set<PartitionQueue>();
  /** The queues with batches in flight. A failed one has none. */
  readonly #busy = new Set<PartitionQueue>();
  readonly #retrying = new Set<number>();
  readonly #failed = new Map<PartitionQueue, WriteError>();
  readonly #room = new Wakeup();
  #inFlightBytes = 0;
  /** The index in `spread` of the partition whose turn it is. */
  #turn = -1;
  readonly #turnLength = new TurnLength();
  #cancelPause: (() => void) | undefined;
  /** The input has paused for {@link PAUSE_MS}. */
  #isIdle = false;
  #flushedMs: number;

  constructor(options: TopicWriterOptions) {
    this.#options = options;
    this.#queues = Array.from({ length: options.layout.partitionCount });
    this.#flushedMs = options.clock.monotonicMs();
  }

  /** The topic has one partition. */
  get #isPlain(): boolean {
    return this.#options.layout.partitionCount === 1;
  }

  /** What each partition that was given a record has acknowledged. */
  get summaries() {
    return this.#queues.flatMap((queue) =>
      queue === undefined
        ? []
        : [{ ...queue.writer.summary, ...(!this.#isPlain && { partition: queue.partition }) }],
    );
  }

  /** @returns a promise if the next record has to wait for it. It rejects like {@link finish} */
  add(record: InputRecord): Promise<void> | undefined {
    if (this.#failed.size > 0) return this.finish();
    const queue = this.#queueOf(this.#isPlain ? 0 : this.#partitionOf(record));
    if (this.#gather(queue, record)) return undefined;
    if (!this.#options.isOneBatch) return this.#addToNextBatch(queue, record);
    throw new CommandError(
      `Cannot append more than ${queue.encoder.recordCount} of these records with --unchanged-since: they must all fit in one batch. Increase --batch-records or --batch-bytes`,
    );
  }

  async #addToNextBatch(queue: PartitionQueue, record: InputRecord): Promise<void> {
    await this.#sendInTurn(queue);
    await this.add(record);
  }

  /**
   * Takes the records that a finished writer for an earlier layout has not appended. They were in memory before, so they do not
   * wait for room.
   * @returns false, and sends nothing, if the partition of all records no longer has one of their keys
   */
  takeOver(old: TopicWriter): boolean {
    const open = old.#queues.flatMap((queue) => (queue === undefined ? [] : takeOpen(queue)));
    if (open.some(({ record }) => this.#otherPartitionOf(record.key) !== undefined)) return false;
    for (const { record, number } of open.sort((one, other) => one.number - other.number)) {
      const queue = this.#queueOf(this.#partitionOf(record));
      this.recordCount = number;
      while (!this.#gather(queue, record)) this.#send(queue);
    }
    this.recordCount = old.recordCount;
    return true;
  }

  /** Called when the input has nothing more for now. What was added must not wait for more. */
  pause(): void {
    const { clock, isOneBatch } = this.#options;
    if (isOneBatch) return;
    if (clock.monotonicMs() - this.#flushedMs >= LINGER_MS) this.#sendEagerly();
    const becomeIdle = () => {
      this.#isIdle = true;
      this.#sendEagerly();
    };
    if (this.#isPlain) becomeIdle();
    else this.#cancelPause = clock.schedule(PAUSE_MS, becomeIdle);
  }

  resume(): void {
    this.#cancelPause?.();
    this.#isIdle = false;
  }

  /** Appends what was added. @throws {PartitionsError}, or the `WriteError` of a topic's only partition */
  async finish(): Promise<void> {
    this.resume();
    // A partition that is retrying must not delay the others.
    const isSlow = ({ partition }: PartitionQueue) => Number(this.#retrying.has(partition));
    for (const queue of [...this.#gathering].sort((one, other) => isSlow(one) - isSlow(other)))
      await this.#sendInTurn(queue);
    await Promise.allSettled(this.#queues.map((queue) => queue?.writer.finish()));
    if (this.#failed.size === 0) return;
    const [first] = this.#failed.values();
    if (this.#isPlain) throw first;
    throw new PartitionsError(
      [...this.#failed].map(([queue, error]) => outcomeOf(queue, error)),
      first,
    );
  }

  /** @throws {WrongPartitionError} if the key does not belong to the partition of all records */
  checkKey(key: Uint8Array): void {
    const ofKey = this.#otherPartitionOf(key);
    if (ofKey === undefined) return;
    const { partition, isOneBatch } = this.#options;
    const why = isOneBatch ? ", in which the condition applies" : "";
    throw new WrongPartitionError(
      `its key ${printKey(key)} belongs to partition ${ofKey}, not to partition ${partition}${why}`,
    );
  }

  /** The partition of a key, if all records must go to another one. */
  #otherPartitionOf(key: Uint8Array): number | undefined {
    const { layout, partition } = this.#options;
    if (this.#isPlain || partition === undefined || !layout.isByKey || key.length === 0) return;
    const ofKey = partitionOfKey(key, layout.partitionCount);
    return ofKey === partition ? undefined : ofKey;
  }

  /** @throws {WrongPartitionError} */
  #partitionOf({ key, options }: InputRecord): number {
    const { clock, layout, partition, spread } = this.#options;
    this.checkKey(key);
    if (partition !== undefined) return partition;
    const ofKey = key.length === 0 ? undefined : partitionOfKey(key, layout.partitionCount);
    if (ofKey !== undefined) return ofKey;
    if (options?.id) return partitionOfId(options.id, layout.partitionCount);
    if (this.#turnLength.isOver) {
      const stateOf = (at: number) =>
        this.#retrying.has(elementAt(spread, at)) ? "failing" : "idle";
      this.#turn = nextTurn(this.#turn, spread.length, stateOf);
      this.#turnLength.begin(layout, clock.monotonicMs());
    }
    this.#turnLength.countRecord();
    return elementAt(spread, this.#turn);
  }

  /** @returns false if the queue's batch has to be sent first */
  #gather(queue: PartitionQueue, { frame, bytes, start, end, options }: InputRecord): boolean {
    if (!queue.encoder.add(frame, bytes, start, end)) return false;
    queue.batch.set(options);
    if (!this.#isPlain) queue.gathered.push(this.recordCount);
    if (queue.encoder.recordCount === 1) this.#gathering.add(queue);
    this.recordCount += 1;
    return true;
  }

  #hasRoom(queue: PartitionQueue): boolean {
    const hasStream = this.#busy.has(queue) || this.#busy.size < STREAMS_MAX;
    return hasStream && queue.writer.hasRoom && this.#inFlightBytes < BYTES_MAX;
  }

  async #sendInTurn(queue: PartitionQueue): Promise<void> {
    while (!this.#failed.has(queue) && !this.#hasRoom(queue)) await this.#room.wait();
    this.#send(queue);
  }

  #sendEagerly(): void {
    this.#flushedMs = this.#options.clock.monotonicMs();
    for (const queue of this.#gathering) {
      if (queue.writer.inFlight < EAGER_BATCHES && this.#hasRoom(queue)) this.#send(queue);
    }
  }

  #send(queue: PartitionQueue): void {
    if (!this.#gathering.delete(queue) || this.#failed.has(queue)) return;
    const batch = queue.batch.take();
    queue.sent.push({
      numbers: queue.gathered,
      recordCount: batch.recordCount,
      batch,
    });
    queue.gathered = [];
    this.#inFlightBytes += batch.bytes.length;
    this.#busy.add(queue);
    // `onFailed` reports the error.
    queue.writer.send(batch).catch(() => {});
    if (queue.partition === this.#options.spread[this.#turn]) this.#turnLength.end();
  }

  #queueOf(partition: number): PartitionQueue {
    return this.#queues[partition] ?? this.#createQueue(partition);
  }

  #createQueue(partition: number): PartitionQueue {
    const { layout, optionsOf, onLost, onResumed, onFailed } = this.#options;
    const writer = new PipelinedWriter({
      ...optionsOf(partition),
      endsIdleStream: layout.partitionCount > STREAMS_MAX,
      onLost: (failure) => {
        if (this.#retrying.size === 0) onLost(failure, partition);
        this.#retrying.add(partition);
      },
      onResumed: () => {
        if (this.#retrying.delete(partition) && this.#retrying.size === 0) onResumed();
      },
      onAnswered: (acknowledgements) => {
        for (const { hasLimitedGroup } of acknowledgements)
          this.#options.layout.hasLimitedGroup = hasLimitedGroup === true;
        this.#release(queue, takeAcknowledged(queue));
        if (this.#isIdle) this.#sendEagerly();
      },
      onFailed: (error) => {
        this.#failed.set(queue, error);
        this.#release(queue, queue.sent);
        onFailed(error.failure);
      },
    });
    const encoder = new BatchEncoder(batchLimitsOf(this.#options));
    const batch = new BatchOptions(encoder);
    const queue: PartitionQueue = {
      partition,
      writer,
      encoder,
      batch,
      gathered: [],
      sent: [],
      acknowledgedCount: 0,
    };
    this.#queues[partition] = queue;
    return queue;
  }

  #release(queue: PartitionQueue, batches: PartitionQueue["sent"]): void {
    for (const { batch } of batches) this.#inFlightBytes -= batch.bytes.length;
    if (queue.sent.length === 0 || this.#failed.has(queue)) this.#busy.delete(queue);
    this.#room.wake();
  }
}

function batchLimitsOf({ layout, limits, partition }: TopicWriterOptions): BatchLimits {
  if (partition !== undefined) return limits;
  const share = Math.max(BYTES_MAX, limits.bytesMax) / layout.partitionCount;
  const bytesMax = Math.min(limits.bytesMax, Math.max(BATCH_BYTES_MIN, Math.floor(share)));
  return { ...limits, bytesMax };
}

/** Removes the acknowledged records from `sent`. The writer may have divided a batch. @returns the batches that are complete */
function takeAcknowledged(queue: PartitionQueue): PartitionQueue["sent"] {
  let count = queue.writer.summary.records - queue.acknowledgedCount;
  queue.acknowledgedCount += count;
  let completeCount = 0;
  for (const batch of queue.sent) {
    if (count < batch.recordCount) {
      if (count > 0) batch.numbers = batch.numbers.slice(count);
      batch.recordCount -= count;
      break;
    }
    count -= batch.recordCount;
    completeCount += 1;
  }
  return queue.sent.splice(0, completeCount);
}

/** The records of a queue that were not acknowledged, with their numbers. It empties the queue's encoder. */
function takeOpen({ batch, gathered, sent, writer }: PartitionQueue) {
  const last = batch.take();
  const open = [...sent, { batch: last, numbers: gathered, recordCount: last.recordCount }];
  const numbers = open.flatMap((one) => one.numbers);
  return open
    .flatMap((one) => inputRecordsOf(one.batch).slice(one.batch.recordCount - one.recordCount))
    .map((record, at) => ({ record, number: numbers[at] ?? writer.summary.records + at }));
}

function inputRecordsOf(batch: EncodedBatch): InputRecord[] {
  return recordsOf(batch).map(({ field, options }) => {
    const before = elementAt(contentsOf(field, PRODUCE_REQUEST_RECORDS_TAG), 0);
    return {
      frame: { before, after: EMPTY_BYTES },
      key: contentsOf(before, RECORD_KEY_TAG).at(-1) ?? EMPTY_BYTES,
      bytes: EMPTY_BYTES,
      start: 0,
      end: 0,
      options: options && fromBinary(RecordOptionsSchema, options),
    };
  });
}

function outcomeOf(
  { partition, writer, sent, gathered }: PartitionQueue,
  error: WriteError,
): FailedPartition {
  const open = [...sent.flatMap(({ numbers }) => numbers), ...gathered];
  // The writer counts only the records of its partition.
  const within = (span: RecordSpan | undefined) => {
    const first = (span?.first ?? 0) - writer.summary.records;
    return span === undefined ? [] : open.slice(first, first + span.count);
  };
  const unknown = new Set(within(error.unknown));
  return {
    partition,
    failure: error.failure,
    refused: within(error.refused),
    unknown: [...unknown],
    missing: open.filter((number) => !unknown.has(number)),
  };
}
