/*
 * A Fetch of one partition. It alternates between two ways until the limits are reached:
 *
 * 1. Where stored batches begin, `Partition.readBatches` returns them without decoding them.
 * 2. Elsewhere, records are read as for any other reader, up to the next stored batch.
 *
 * The front end then sends the first kind as it is, and converts the second (`kafka/records/encode-batch.ts`).
 */
import type { BatchFrame } from "../../storage/batches/batch-frame.ts";
import type { StoredBatch } from "../../storage/batches/stored-batch.ts";
import { showsAppendTime } from "../../topics/definitions/kafka-configs.ts";
import type { PartitionStatus, PartitionView, RecordRun } from "../../topics/records/reads.ts";
import type { PartitionChanges } from "../../topics/replica/changes.ts";
import type { Partition } from "../../topics/topics.ts";
import { WHOLE_TOPIC } from "../access/topic-use.ts";
import type { RequestContext } from "../context.ts";
import { CONSUME_RECORDS_MAX } from "../limits.ts";
import { longPoll } from "../log/long-poll.ts";
import { type Measure, type RecordSlice, type SliceLimits, sliceOf } from "../log/slices.ts";
import { type Operation, withUse } from "../operation.ts";
import { LINKS_MAX, traceDelivery } from "../tracing.ts";
import { AT_LEADER_OR_IN_ZONE, isInRange, type PlacedRequest, placeFetch } from "./fetch-place.ts";
import { type IsolatedRequest, READ_UNCOMMITTED } from "./read.ts";

interface FetchRequest extends IsolatedRequest, PlacedRequest, Pick<SliceLimits, "onRepair"> {
  /** 0 reads no records. Otherwise one record is returned whatever its size, if the caller's quota allows it. */
  readonly bytesMax: number;
  /** See {@link SliceLimits.measure}. */
  readonly measure: (run: RecordRun, bytesMax: number, showsAppendTime: boolean) => Measure;
  /** What a stored batch takes in the response. */
  readonly sizeOfBatch: (batch: StoredBatch, isZstdTopic: boolean) => number;
  /** Every batch is sent decompressed. */
  readonly decompresses: boolean;
  /** If the first stored batch exceeds the limits, some of its records are returned rather than none. */
  readonly maySplit: boolean;
}

/** Whole stored batches, or records that have to be converted. */
export type FetchedPart =
  | { readonly kind: "batches"; readonly frames: readonly BatchFrame[] }
  | { readonly kind: "records"; readonly slice: RecordSlice };

/** What one partition contributes to a Fetch. */
export type Fetched = Readonly<Omit<PartitionRead, "read">>;

class PartitionRead {
  readonly parts: FetchedPart[] = [];
  /** The topic's config `compression.type` is `zstd`. */
  readonly isZstdTopic: boolean;
  readonly showsAppendTime: boolean;
  readonly recordBytesMax: number;
  /** The result is up to date while the changes of the partition are at this revision. */
  readonly revision: number;
  readonly changes: PartitionChanges;
  /** Where the partition ends at the isolation level of the request. */
  endOffset: number;
  /** The status of the partition after the read. */
  status: PartitionStatus;
  /** The broker that the consumer should read from. If it is set, nothing has been read. */
  readReplica: number | undefined;
  recordCount = 0;
  byteLength = 0;
  /** Without records, this is the end of the partition or the offset of the request. */
  resumeOffset: number;
  readonly #topic: PartitionView;
  readonly #request: FetchRequest;
  readonly #lent: { readonly giveBack?: (() => void) | undefined }[] = [];
  readonly #measure: SliceLimits["measure"] = (run, bytesMax) =>
    this.#request.measure(run, bytesMax, this.showsAppendTime);

  constructor(topic: Partition, status: PartitionStatus, request: FetchRequest, revision: number) {
    this.revision = revision;
    this.changes = topic.changes;
    this.#topic = request.isolationLevel === READ_UNCOMMITTED ? topic.withKafkaOpen : topic;
    this.status = status;
    this.#request = request;
    const { effectiveSettings } = topic.info;
    this.recordBytesMax = effectiveSettings.maxRecordBytes;
    this.isZstdTopic = effectiveSettings["compression.type"] === "zstd";
    this.showsAppendTime = showsAppendTime(effectiveSettings);
    this.endOffset = this.#topic.status().nextOffset;
    this.resumeOffset = request.offset;
  }

  /** Lets others use the memory of the parts. */
  giveBack(): void {
    for (const lent of this.#lent.splice(0)) lent.giveBack?.();
  }

  async read(recordsMax: number, context: RequestContext): Promise<void> {
    const { bytesMax, offset } = this.#request;
    const end = this.endOffset;
    try {
      while (
        this.resumeOffset < end &&
        this.byteLength < bytesMax &&
        this.recordCount < recordsMax
      ) {
        const limits = {
          bytesMax: bytesMax - this.byteLength,
          recordsMax: recordsMax - this.recordCount,
        };
        if (!(await this.#readPart(limits, context))) break;
      }
    } catch (thrown) {
      // The records before the failure are returned, and the next request reports it.
      if (this.recordCount === 0) throw thrown;
    }
    if (this.recordCount === 0 && this.resumeOffset < end) this.resumeOffset = offset;
  }

  /** @returns true if another part may fit */
  async #readPart(
    limits: Pick<SliceLimits, "bytesMax" | "recordsMax">,
    context: RequestContext,
  ): Promise<boolean> {
    const [topic, offset] = [this.#topic, this.resumeOffset];
    const { decompresses, maySplit, onRepair } = this.#request;
    const found = await context.keepingShare(() =>
      topic.readBatches(offset, { bytesMax: limits.bytesMax, decompresses }),
    );
    // A batch that the server has built contains several appends, and its header has room for only one time.
    const mixedAt = this.showsAppendTime
      ? found.frames.findIndex(({ batch }) => batch.isBuilt)
      : -1;
    const frames = mixedAt < 0 ? found.frames : found.frames.slice(0, mixedAt);
    const count = this.#addBatches(frames, limits);
    if (count > 0) {
      this.#lent.push(found);
      if (context.span !== undefined) await this.#traceBatches(offset, context);
      return count === frames.length;
    }
    found.giveBack?.();
    const [tooLarge] = frames;
    if ((tooLarge !== undefined || found.isTooLarge) && (this.recordCount > 0 || !maySplit))
      return false;
    // Converting ends where a batch begins. Otherwise every later read would begin inside a batch too.
    const endOffset = (tooLarge ?? found.frames.at(-1))?.endOffset ?? found.retryOffset;
    const options = {
      limits: { ...limits, measure: this.#measure, endOffset, givesBack: true, onRepair },
      context,
      waitMs: 0,
      isSearch: false,
    };
    const slice = await longPoll(topic, offset, options);
    for (const { run } of slice.runs) this.#lent.push(run);
    if (this.recordCount > 0 && slice.byteLength > limits.bytesMax) return false;
    traceDelivery(context, slice);
    if (slice.recordCount > 0) this.parts.push({ kind: "records", slice });
    this.#advance(slice);
    return slice.resumeOffset === endOffset && endOffset > offset;
  }

  /** @returns how many of the frames fit */
  #addBatches(
    frames: readonly BatchFrame[],
    limits: Pick<SliceLimits, "bytesMax" | "recordsMax">,
  ): number {
    let [count, recordCount, byteLength, resumeOffset] = [0, 0, 0, 0];
    for (const { batch, endOffset } of frames) {
      const size = this.#request.sizeOfBatch(batch, this.isZstdTopic);
      if (
        byteLength + size > limits.bytesMax ||
        recordCount + batch.recordCount > limits.recordsMax
      )
        break;
      count += 1;
      recordCount += batch.recordCount;
      byteLength += size;
      resumeOffset = endOffset;
    }
    if (count === 0) return 0;
    const { nextOffset: highWatermark } = this.#topic.status();
    this.parts.push({ kind: "batches", frames: frames.slice(0, count) });
    this.#topic.usage.read(recordCount, byteLength);
    this.#advance({ recordCount, byteLength, resumeOffset, highWatermark });
    return count;
  }

  #advance(part: Omit<RecordSlice, "runs">): void {
    this.recordCount += part.recordCount;
    this.byteLength += part.byteLength;
    this.resumeOffset = part.resumeOffset;
    this.endOffset = Math.max(part.highWatermark, part.resumeOffset);
  }

  /** Links the trace to the producers of the first records. Only a sampled request decodes them. */
  async #traceBatches(offset: number, context: RequestContext): Promise<void> {
    const { bytesMax } = this.#request;
    const limits = {
      bytesMax,
      measure: this.#measure,
      recordsMax: LINKS_MAX,
      endOffset: this.resumeOffset,
    };
    const run = await this.#topic.readRun(offset, limits);
    traceDelivery(context, {
      ...sliceOf(run, limits, this.endOffset),
      recordCount: this.recordCount,
    });
  }
}

/**
 * Reads one partition for a Kafka consumer, without waiting. Unlike `READ`, it never reports DELETIONS_MISSED: Kafka has
 * no such error, and its clients would skip records after any other.
 */
export const FETCH_PARTITION: Operation<FetchRequest, Fetched> = {
  ...withUse(AT_LEADER_OR_IN_ZONE, () => WHOLE_TOPIC),

  async serve(node, request, context) {
    const { bytesMax, offset } = request;
    const topic = node.topicOf(request);
    const { revision } = topic.changes;
    let status = topic.status();
    let readReplica: number | undefined;
    if (request.rack || !isInRange(offset, status)) {
      readReplica = await placeFetch(node, topic, request, context);
      status = topic.status();
    }
    const fetched = new PartitionRead(topic, status, request, revision);
    fetched.readReplica = readReplica;
    if (readReplica !== undefined) return fetched;
    // Some clients send heartbeats only between Fetches, so one Fetch must not use up minutes of a quota.
    const { meter } = context;
    if (bytesMax > 0 && meter?.exceeds("records") !== true) {
      await fetched.read(
        meter?.portionOf("records", CONSUME_RECORDS_MAX) ?? CONSUME_RECORDS_MAX,
        context,
      );
      fetched.status = topic.status();
    }
    return fetched;
  },

  meterResult(result, meter) {
    meter.use("records", result.recordCount);
    return result;
  },
};
