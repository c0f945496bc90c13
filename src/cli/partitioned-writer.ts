import type { Clock } from "../base/environment.ts";
import { partitionOfId, partitionOfKey } from "../base/partitions.ts";
import { KIB, MIB } from "../base/units.ts";
import { Wakeup } from "../base/wakeup.ts";
import { BatchEncoder } from "../client-core/records.ts";
import { BatchOptions } from "./batch-options.ts";
import type { Failure } from "./client/failure.ts";
import {
  PipelinedWriter,
  type PipelinedWriterOptions,
  type RecordSpan,
  type WriteError,
} from "./client/pipelined-writer.ts";
import { LineError } from "./line-splitter.ts";
import type { Layout } from "./partitions.ts";
import { printKey } from "./selection.ts";
import {
  type BatchLimits,
  batchOverflow,
  EAGER_BATCHES,
  type InputRecord,
  type TopicWriter,
} from "./topic-writer.ts";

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

export interface PartitionedWriterOptions {
  readonly clock: Clock;
  readonly layout: Layout;
  readonly limits: BatchLimits;
  /** The partition of all records. Undefined: that of each record's key, else of its ID, else any. */
  readonly partition: number | undefined;
  /** The partitions that take turns at the records without a key and an ID. At least one. */
  readonly spread: readonly number[];
  /** Under a condition, all records are appended or none. Requires `partition`. */
  readonly isOneBatch: boolean;
  /** The options of a partition's writer, which is created for its first record. */
  readonly optionsOf: (partition: number) => PipelinedWriterOptions;
  /** Called when a partition has to retry while no other one does. */
  readonly onLost: (failure: Failure, partition: number) => void;
  /** Called when no partition has to retry any more. */
  readonly onResumed: () => void;
  readonly onFailed: () => void;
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

/** The key of a record belongs to another partition than the selected one. Nothing of it or after it was sent. */
export class WrongPartitionError extends LineError {
  override readonly name = "WrongPartitionError";
}

/** The batches of one partition. */
interface Lane {
  readonly partition: number;
  readonly writer: PipelinedWriter;
  readonly encoder: BatchEncoder;
  readonly batch: BatchOptions;
  /** The numbers of the records in `encoder`. */
  gathered: number[];
  /** The unacknowledged batches, oldest first. */
  readonly sent: { readonly numbers: readonly number[]; readonly byteCount: number }[];
}

/** Splits records among the partitions of a topic, each of which has its own producer and stream. */
export class PartitionedWriter implements TopicWriter {
  recordCount = 0;
  readonly #options: PartitionedWriterOptions;
  readonly #limits: BatchLimits;
  /** By partition. */
  readonly #lanes: (Lane | undefined)[];
  /** The lanes with gathered records, those that have waited longest first. */
  readonly #gathering = new Set<Lane>();
  /** The lanes with batches in flight. A failed one has none. */
  readonly #busy = new Set<Lane>();
  readonly #retrying = new Set<number>();
  readonly #failed = new Map<Lane, WriteError>();
  readonly #room = new Wakeup();
  #inFlightBytes = 0;
  /** The index in `spread` of the partition whose turn it is. */
  #turn = 0;
  #cancelPause: (() => void) | undefined;
  /** The input has paused for {@link PAUSE_MS}. */
  #isIdle = false;
  #flushedMs: number;

  constructor(options: PartitionedWriterOptions) {
    const { layout, limits, partition, clock } = options;
    this.#options = options;
    this.#lanes = Array.from({ length: layout.partitionCount });
    const share = Math.max(BYTES_MAX, limits.bytesMax) / layout.partitionCount;
    const bytesMax = Math.min(limits.bytesMax, Math.max(BATCH_BYTES_MIN, Math.floor(share)));
    this.#limits = partition === undefined ? { ...limits, bytesMax } : limits;
    this.#flushedMs = clock.monotonicMs();
  }

  get acknowledgedCount(): number {
    return this.summaries.reduce((sum, { records }) => sum + records, 0);
  }

  /** What each partition that was given a record has acknowledged. */
  get summaries() {
    return this.#lanes.flatMap((lane) =>
      lane === undefined ? [] : [{ partition: lane.partition, ...lane.writer.summary }],
    );
  }

  add(record: InputRecord): Promise<void> | undefined {
    if (this.#failed.size > 0) return this.finish();
    const lane = this.#laneOf(this.#partitionOf(record));
    if (this.#gather(lane, record)) return undefined;
    if (this.#options.isOneBatch) throw batchOverflow(lane.encoder.recordCount);
    return this.#sendInTurn(lane).then(() => this.add(record));
  }

  pause(): undefined {
    const { clock, isOneBatch } = this.#options;
    if (isOneBatch) return;
    if (clock.monotonicMs() - this.#flushedMs >= LINGER_MS) this.#sendEagerly();
    this.#cancelPause = clock.schedule(PAUSE_MS, () => {
      this.#isIdle = true;
      this.#sendEagerly();
    });
  }

  resume(): void {
    this.#cancelPause?.();
    this.#isIdle = false;
  }

  /** @throws {PartitionsError} */
  async finish(): Promise<void> {
    this.resume();
    // A partition that is retrying must not delay the others.
    const isSlow = ({ partition }: Lane) => Number(this.#retrying.has(partition));
    for (const lane of [...this.#gathering].sort((one, other) => isSlow(one) - isSlow(other)))
      await this.#sendInTurn(lane);
    await Promise.allSettled(this.#lanes.map((lane) => lane?.writer.finish()));
    if (this.#failed.size === 0) return;
    const [first] = this.#failed.values();
    throw new PartitionsError(
      [...this.#failed].map(([lane, error]) => outcomeOf(lane, error)),
      first,
    );
  }

  /** @throws {WrongPartitionError} */
  #partitionOf({ key, options }: InputRecord): number {
    const { layout, partition, spread } = this.#options;
    const ofKey = key.length === 0 ? undefined : partitionOfKey(key, layout.partitionCount);
    if (partition !== undefined) {
      if (!layout.isByKey || (ofKey ?? partition) === partition) return partition;
      const why = this.#options.isOneBatch ? ", in which the condition applies" : "";
      throw new WrongPartitionError(
        `its key ${printKey(key)} belongs to partition ${ofKey}, not to partition ${partition}${why}`,
      );
    }
    if (ofKey !== undefined) return ofKey;
    if (options?.id) return partitionOfId(options.id, layout.partitionCount);
    return spread[this.#turn] ?? 0;
  }

  /** @returns false if the lane's batch has to be sent first */
  #gather(lane: Lane, { frame, bytes, start, end, options }: InputRecord): boolean {
    if (!lane.encoder.add(frame, bytes, start, end)) return false;
    lane.batch.set(options);
    if (lane.gathered.push(this.recordCount) === 1) this.#gathering.add(lane);
    this.recordCount += 1;
    return true;
  }

  #hasRoom(lane: Lane): boolean {
    const hasStream = this.#busy.has(lane) || this.#busy.size < STREAMS_MAX;
    return hasStream && lane.writer.hasRoom && this.#inFlightBytes < BYTES_MAX;
  }

  async #sendInTurn(lane: Lane): Promise<void> {
    while (!this.#failed.has(lane) && !this.#hasRoom(lane)) await this.#room.wait();
    this.#send(lane);
  }

  #sendEagerly(): void {
    this.#flushedMs = this.#options.clock.monotonicMs();
    for (const lane of this.#gathering) {
      if (lane.writer.inFlight < EAGER_BATCHES && this.#hasRoom(lane)) this.#send(lane);
    }
  }

  #send(lane: Lane): void {
    if (!this.#gathering.delete(lane) || this.#failed.has(lane)) return;
    const batch = lane.batch.take();
    lane.sent.push({ numbers: lane.gathered, byteCount: batch.bytes.length });
    lane.gathered = [];
    this.#inFlightBytes += batch.bytes.length;
    this.#busy.add(lane);
    // `onFailed` reports the error.
    lane.writer.send(batch).catch(() => {});
    if (lane.partition === this.#options.spread[this.#turn]) this.#passTurn();
  }

  /** Skips the partitions that are retrying, unless all are. */
  #passTurn(): void {
    const { spread } = this.#options;
    for (let tried = 0; tried < spread.length; tried += 1) {
      this.#turn = (this.#turn + 1) % spread.length;
      if (!this.#retrying.has(spread[this.#turn] ?? 0)) return;
    }
  }

  #laneOf(partition: number): Lane {
    return this.#lanes[partition] ?? this.#createLane(partition);
  }

  #createLane(partition: number): Lane {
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
      onAnswered: () => {
        this.#release(lane, lane.sent.splice(0, lane.sent.length - writer.inFlight));
        if (this.#isIdle) this.#sendEagerly();
      },
      onFailed: (error) => {
        this.#failed.set(lane, error);
        this.#release(lane, lane.sent);
        onFailed();
      },
    });
    const encoder = new BatchEncoder(this.#limits);
    const batch = new BatchOptions(encoder);
    const lane: Lane = { partition, writer, encoder, batch, gathered: [], sent: [] };
    this.#lanes[partition] = lane;
    return lane;
  }

  #release(lane: Lane, batches: Lane["sent"]): void {
    for (const { byteCount } of batches) this.#inFlightBytes -= byteCount;
    if (lane.sent.length === 0 || this.#failed.has(lane)) this.#busy.delete(lane);
    this.#room.wake();
  }
}

function outcomeOf(
  { partition, writer, sent, gathered }: Lane,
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
