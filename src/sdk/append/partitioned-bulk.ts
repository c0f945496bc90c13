/** The part of `appendAll` that splits its batches by partition. This code is loaded on first use. */
import { deferred } from "../../base/deferred.ts";
import type { EncodedBatch } from "../../client-core/records.ts";
import { FieldCursor } from "../../client-core/wire.ts";
import { PRODUCE_REQUEST_RECORDS_TAG } from "../../gen/fields.ts";
import type { LogError } from "../log-error.ts";
import type { Appended, AppendedAll, AppendedToPartition } from "../types.ts";
import type { BatchSender } from "./batch-sender.ts";
import { type PartitionedAppends, partitionsOf } from "./partitioned-appends.ts";
import type { Waiting } from "./waiting.ts";

/** The memory of the records that are not acknowledged, for all partitions together. */
const HELD_BYTES_MAX = 32 * 2 ** 20;
/** The memory of a record besides its bytes. */
const RECORD_OVERHEAD_BYTES = 256;

/** The records of one batch of the source, which share its memory. */
interface Chunk {
  readonly bulk: PartitionedBulk;
  readonly records: BulkRecord[];
  readonly memoryBytes: number;
  readonly endMs: number;
  openCount: number;
}

class BulkRecord implements Waiting {
  readonly chunk: Chunk;
  readonly bytes: Uint8Array;
  options: Uint8Array | undefined;
  isSent = false;
  isAppended = false;

  constructor(chunk: Chunk, bytes: Uint8Array) {
    this.chunk = chunk;
    this.bytes = bytes;
  }

  /** `appendAll` has its own limit, at which it waits instead of failing. */
  get memoryBytes(): number {
    return 0;
  }

  get nextOffset(): undefined {
    return undefined;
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
    this.chunk.bulk.onError(error as LogError);
  }
}

type Tally = { -readonly [Name in keyof AppendedToPartition]: AppendedToPartition[Name] };

export class PartitionedBulk {
  readonly partition: number | undefined;
  readonly onError: (error: LogError) => void;
  /** It moves with every acknowledged batch: a slow connection may delay records without limit, but an outage may not. */
  endMs = 0;
  isStopped = false;
  readonly #partitions: PartitionedAppends;
  /** From the oldest one that has a record without an acknowledgement. */
  readonly #chunks: Chunk[] = [];
  #heldBytes = 0;
  /** The records of the chunks before those. */
  #doneCount = 0;
  #duplicateCount = 0;
  /** By partition; under -1 for a topic that has only one. */
  readonly #tallies = new Map<number, Tally>();
  #lastTime: Date | undefined;
  #changed = deferred<void>();

  /** @param required the refusal of the topic's own name, if there was one @param onError must call {@link stop} */
  constructor(
    sender: BatchSender,
    required: LogError | undefined,
    partition: number | undefined,
    onError: (error: LogError) => void,
  ) {
    this.#partitions = partitionsOf(sender, required);
    this.partition = partition;
    this.onError = onError;
  }

  /** Resolves when there is room for more, or it has stopped. */
  async add(batches: readonly EncodedBatch[]): Promise<void> {
    for (const batch of batches) {
      if (this.isStopped) return;
      if (this.#chunks.length === 0) this.endMs = this.#partitions.root.deadlineMs();
      const chunk = this.#split(batch);
      this.#chunks.push(chunk);
      this.#heldBytes += chunk.memoryBytes;
      this.#partitions.add(chunk.records);
      while (this.#heldBytes > HELD_BYTES_MAX && !this.isStopped) await this.#changed.promise;
    }
  }

  /** Waits for all records, unless it has stopped. @param before what an earlier topic of this name has taken */
  async finish(before: AppendedAll): Promise<AppendedAll> {
    while (this.#chunks.length > 0 && !this.isStopped) await this.#changed.promise;
    const tallies = [...this.#tallies.values()].sort(
      (one, other) => one.partition - other.partition,
    );
    const only = tallies.length === 1 ? tallies[0] : undefined;
    const partitions = tallies.filter(({ partition }) => partition >= 0);
    const duplicateCount = this.#duplicateCount + (before.duplicateCount ?? 0);
    return {
      count: before.count + this.#doneCount - this.#duplicateCount,
      firstOffset: only?.firstOffset,
      lastOffset: only?.lastOffset,
      ...(duplicateCount > 0 && { duplicateCount }),
      ...(partitions.length > 0 && { partitions }),
    };
  }

  /** @returns how many records, counted from the first, were acknowledged, and whether any later one was or may be */
  stop(error: LogError): { readonly appendedCount: number; readonly mayBeDone: boolean } {
    this.isStopped = true;
    this.#wake();
    const open = this.#chunks.flatMap(({ records }) => records);
    const at = Math.max(
      0,
      open.findIndex(({ isAppended }) => !isAppended),
    );
    const isAhead = open.slice(at).some(({ isSent }) => isSent);
    return { appendedCount: this.#doneCount + at, mayBeDone: error.mayBeDone || isAhead };
  }

  count(record: BulkRecord, { offset, time, isDuplicate, partition = -1 }: Appended): void {
    record.isAppended = true;
    // The records of a batch share this object.
    if (time !== this.#lastTime) this.endMs = this.#partitions.root.deadlineMs();
    this.#lastTime = time;
    if (isDuplicate) this.#duplicateCount += 1;
    else {
      const tally = this.#tallies.get(partition);
      if (tally === undefined) {
        this.#tallies.set(partition, {
          partition,
          count: 1,
          firstOffset: offset,
          lastOffset: offset,
        });
      } else {
        tally.count += 1;
        tally.lastOffset = offset;
      }
    }
    const { chunk } = record;
    chunk.openCount -= 1;
    if (chunk.openCount > 0) return;
    while (this.#chunks[0]?.openCount === 0) {
      const { records, memoryBytes } = this.#chunks.shift() as Chunk;
      this.#doneCount += records.length;
      this.#heldBytes -= memoryBytes;
    }
    this.#wake();
  }

  /** A batch has its records, and then the options of some, each of which begins with the index of its record. */
  #split({ bytes, recordCount }: EncodedBatch): Chunk {
    const memoryBytes = bytes.length + recordCount * RECORD_OVERHEAD_BYTES;
    const endMs = this.#partitions.root.deadlineMs();
    const chunk: Chunk = { bulk: this, records: [], memoryBytes, endMs, openCount: recordCount };
    const [field, index] = [new FieldCursor(), new FieldCursor()];
    field.reset(bytes);
    for (let start = 0; field.next(); start = field.end) {
      if (field.tag === PRODUCE_REQUEST_RECORDS_TAG) {
        chunk.records.push(new BulkRecord(chunk, bytes.subarray(start, field.end)));
        continue;
      }
      index.reset(bytes, field.start, field.end);
      index.next();
      (chunk.records[index.safeInteger()] as BulkRecord).options = bytes.subarray(
        index.end,
        field.end,
      );
    }
    return chunk;
  }

  #wake(): void {
    this.#changed.resolve();
    this.#changed = deferred();
  }
}
