/**
 * Turns the records for a topic into batches for its partitions, without I/O. A `BatchQueue` then delivers each batch.
 *
 *     add --> unrouted records --> PartitionChooser --> a queue each --> take, start --> finish, or else failed
 *                    ^                                                                                   |
 *                    +--- records without a key that a partition could not take, ------------------------+
 *                         and all records if the topic was replaced
 *
 * A topic is assumed to have one partition until a server or a caller says otherwise. The records of a key stay in order
 * because they take one queue. A new layout is adopted only when all queues have returned their records, which go first.
 */
import type { PartitionLayout } from "../partition-layout.ts";
import { type AppendFailure, TOO_MUCH } from "./batch-queue.ts";
import type { ProducerState } from "./producer-state.ts";

export const BATCH_RECORDS_MAX = 10_000;
export const BATCH_BYTES_MAX = 2 ** 20;
/** After a batch that was too large, the next ones grow again by this factor each. */
const GROWTH = 1.1;
/** The deadlines within a batch differ by at most this share of the timeout, so no record is overdue by more. */
const DEADLINE_SPREAD = 0.1;
/** The memory of the records for one topic. Only a program that does not await its appends reaches it. */
export const BUFFER_BYTES = 64 * 2 ** 20;
/** A call that takes longer probably waits for a leader. */
export const SLOW_MS = 1_000;

/** The topic is not the one whose layout was used. */
export const REPLACED: readonly unknown[] = [
  "TOPIC_REPLACED",
  "TOPIC_NOT_FOUND",
  "PARTITION_REQUIRED",
];

export const ONE_PARTITION: PartitionLayout = { topicId: 0, partitionCount: 1, isByKey: true };

export interface RoutedRecord {
  readonly bytes: Uint8Array;
  readonly memoryBytes: number;
  /** The deadline, in monotonic time. */
  readonly endMs: number;
  /** A later deadline, which applies if all records of the batch have one. */
  readonly extendedEndMs?: number;
  readonly nextOffset?: number | undefined;
  /** The one that the caller has named. It is not checked yet. */
  readonly partition: number | undefined;
  /** Nobody waits for it any more. */
  isDropped: boolean;
  /** It may have been appended. */
  isSent: boolean;
}

/** What the router reads of the sender of a partition's batches. */
export interface SenderState {
  readonly producer: ProducerState;
  readonly isFailing: boolean;
}

export interface Layout<R, S> extends PartitionLayout {
  /** Undefined if any partition can take the record. */
  partitionOf(record: R): number | undefined;
  /** Why a topic with this layout cannot take the record, if it cannot. */
  refusalOf(record: R): Error | undefined;
  createSender(queue: PartitionQueue<R, S>): S;
}

export class PartitionQueue<R, S> {
  declare readonly layout: Layout<R, S>;
  declare readonly partition: number;
  declare readonly sender: S;
  readonly waiting: R[] = [];
  inFlight: readonly R[] = [];
  recordsMax = BATCH_RECORDS_MAX;
  /** The driver may raise it for a distant server. */
  bytesMax = BATCH_BYTES_MAX;
  /** When the call in flight began. */
  declare calledMs: number | undefined;
  /** When the last call found the partition unavailable, if it did. */
  declare failedMs: number | undefined;
  /** The last call has given up the batch in flight, so that other partitions can take its records. */
  isReleased = false;

  constructor(layout: Layout<R, S>, partition: number) {
    this.layout = layout;
    this.partition = partition;
    this.sender = layout.createSender(this);
  }

  get isIdle(): boolean {
    return this.waiting.length + this.inFlight.length === 0;
  }

  isHealthy(nowMs: number): boolean {
    return this.failedMs === undefined && nowMs - (this.calledMs ?? nowMs) < SLOW_MS;
  }

  readonly isMovable = (record: R): boolean => this.layout.partitionOf(record) === undefined;
}

export class RecordRouter<R extends RoutedRecord, S extends SenderState> {
  /** The only queue of the layout that is assumed at first. */
  declare readonly assumed: PartitionQueue<R, S>;
  /** Undefined while it has to be found. */
  declare layout: Layout<R, S> | undefined;
  readonly queues = new Map<number, PartitionQueue<R, S>>();
  /** The unrouted records: those that queues have given back, and the newer ones. */
  readonly returned: R[] = [];
  readonly added: R[] = [];
  readonly #timeoutMs: number;
  #heldBytes = 0;

  /** @param sender that of the topic's own name */
  constructor(sender: S, timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
    this.layout = {
      ...ONE_PARTITION,
      partitionOf: () => 0,
      refusalOf: () => undefined,
      createSender: () => sender,
    };
    this.assumed = new PartitionQueue(this.layout, 0);
  }

  get isAssuming(): boolean {
    return this.layout === this.assumed.layout;
  }

  get hasUnrouted(): boolean {
    return this.returned.length + this.added.length > 0;
  }

  hasRoom(memoryBytes: number): boolean {
    return this.#heldBytes === 0 || this.#heldBytes + memoryBytes <= BUFFER_BYTES;
  }

  add(record: R): void {
    this.#heldBytes += record.memoryBytes;
    (this.isAssuming ? this.assumed.waiting : this.added).push(record);
  }

  /** Forgets a layout that has proved to be outdated. */
  retire(layout: PartitionLayout): void {
    if (layout === this.layout) this.layout = undefined;
  }

  /** Requires that all queues are idle. */
  adopt(layout: Layout<R, S>): void {
    this.queues.clear();
    this.layout = layout;
  }

  /** The queue of an outdated layout is not kept. The server refuses what it sends. */
  queueOf(layout: Layout<R, S>, partition: number): PartitionQueue<R, S> {
    if (layout !== this.layout) return new PartitionQueue(layout, partition);
    const queue = this.queues.get(partition) ?? new PartitionQueue(layout, partition);
    this.queues.set(partition, queue);
    return queue;
  }

  /** Removes the returned records, and the first `addedCount` of the others. */
  takeUnrouted(addedCount: number): R[] {
    return this.#count(this.returned.splice(0).concat(this.added.splice(0, addedCount)), -1);
  }

  /** @returns false if the partition is failing, and the others need the rest of the buffer */
  enqueue(queue: PartitionQueue<R, S>, record: R): boolean {
    const isTight = record.memoryBytes > 0 && this.#heldBytes > BUFFER_BYTES / 2;
    if (isTight && queue.sender.isFailing && !queue.isIdle) return false;
    this.#heldBytes += record.memoryBytes;
    queue.waiting.push(record);
    return true;
  }

  /** Removes the records of a queue's next batch, for {@link start}. A record with a condition is alone. */
  take({ layout, waiting, recordsMax, bytesMax }: PartitionQueue<R, S>): R[] {
    let [count, byteCount] = [0, 0];
    const firstEndMs = waiting[0]?.endMs ?? 0;
    for (const { nextOffset, bytes, endMs, partition } of waiting) {
      byteCount += bytes.length;
      // A record that another partition has given back is older than those before it.
      const isApart = Math.abs(endMs - firstEndMs) > this.#timeoutMs * DEADLINE_SPREAD;
      if (count > 0 && (nextOffset !== undefined || isApart || byteCount > bytesMax)) break;
      // Tombstones and IDs cover the topic only for a batch whose partition was not named.
      if (!layout.isByKey && partition !== waiting[0]?.partition) break;
      count += 1;
      if (nextOffset !== undefined || count === recordsMax) break;
    }
    return this.#count(waiting.splice(0, count), -1);
  }

  /** @returns the batch to send and its deadline, unless its records were dropped or have to be routed again */
  start(queue: PartitionQueue<R, S>, taken: readonly R[]) {
    const records = taken.filter(({ isDropped }) => !isDropped);
    const isAssumed = queue === this.assumed;
    if (isAssumed && records.some(({ partition }) => partition !== undefined))
      this.retire(queue.layout);
    if (queue.layout !== this.layout || records.length === 0) return this.#giveBack(records);
    for (const one of records) one.isSent = true;
    // Batches in flight count towards the buffer if there may be one for each of many partitions.
    queue.inFlight = isAssumed ? records : this.#count(records, 1);
    const strict = records.findLast(({ extendedEndMs }) => extendedEndMs === undefined);
    return { records, endMs: strict?.endMs ?? records.at(-1)?.extendedEndMs };
  }

  /** Records that the first `count` records in flight were appended, and returns them. The others are sent again. */
  finish(queue: PartitionQueue<R, S>, count = BATCH_RECORDS_MAX): readonly R[] {
    const records = this.#land(queue);
    queue.waiting.unshift(...this.#count(records.slice(count), 1));
    // The limit may have been one of bytes, and the next records smaller.
    queue.recordsMax = Math.min(Math.ceil(queue.recordsMax * GROWTH), BATCH_RECORDS_MAX);
    return records.slice(0, count);
  }

  /** Records that the batch in flight was given up. @returns the records that fail; the others are sent again */
  failed(queue: PartitionQueue<R, S>, failure: AppendFailure): readonly R[] {
    const { reason, mayBeDone } = failure;
    const { isReleased } = queue;
    const records = this.#land(queue);
    if (mayBeDone) return records;
    for (const one of records) one.isSent = false;
    if (queue === this.assumed ? reason === "PARTITION_REQUIRED" : REPLACED.includes(reason)) {
      this.retire(queue.layout);
      this.#giveBack(records);
      return [];
    }
    const wrong = records[Number(failure.metadata?.["recordNumber"])];
    if (!isReleased && wrong === undefined) {
      if (records.length === 1 || !TOO_MUCH.includes(reason)) return records;
      queue.recordsMax = Math.ceil(records.length / 2);
    }
    const others = records.filter((one) => one !== wrong);
    queue.waiting.unshift(...this.#count(others, 1));
    if (isReleased) this.moveWaiting(queue);
    return wrong === undefined ? [] : [wrong];
  }

  /** Takes back the waiting records that another partition can take. */
  moveWaiting(queue: PartitionQueue<R, S>): void {
    for (const one of queue.waiting.splice(0))
      (queue.isMovable(one) ? this.returned : queue.waiting).push(one);
  }

  #giveBack(records: readonly R[]): undefined {
    this.returned.push(...this.#count(records, 1));
  }

  #land(queue: PartitionQueue<R, S>): readonly R[] {
    const records = queue.inFlight;
    queue.inFlight = [];
    queue.isReleased = false;
    return queue === this.assumed ? records : this.#count(records, -1);
  }

  /** Adds the memory of the records to the buffer, or subtracts it. */
  #count<Records extends readonly R[]>(records: Records, sign: 1 | -1): Records {
    for (const { memoryBytes } of records) this.#heldBytes += sign * memoryBytes;
    return records;
  }
}
