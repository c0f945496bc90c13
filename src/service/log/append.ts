// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each record, and their indexes are below the count of records
import type { PooledBuffer } from "../../base/buffer-pool.ts";
import type { RecordSpans } from "../../base/bytes.ts";
import { ProglogError } from "../../base/errors.ts";
import { KeptBatch } from "../../storage/batches/kept-batch.ts";
import { RECORD_ID_LENGTH_MAX } from "../../topics/definitions/names.ts";
import type { RecordOptions } from "../../topics/records/appends.ts";
import {
  checked,
  dropServerHeaders,
  findRecordFault,
  HAS_SERVER_HEADER,
  recordInvalid,
} from "../../topics/records/record.ts";
import type { Acknowledgement } from "../../topics/topics.ts";
import type { CallerMeter } from "../access/caller-meter.ts";
import type { DeletedKeys } from "../access/rules.ts";
import { ANY_PART, type TopicUse } from "../access/topic-use.ts";
import { NUMBER_BYTES, OBJECT_BYTES, type RequestLimits, UNCHANGED_KEYS_MAX } from "../limits.ts";
import { type Operation, operation, TO_LEADER, type TopicRequest, withUse } from "../operation.ts";
import { fieldError } from "../request-errors.ts";
import { partitionOfBatch } from "./append-partition.ts";
import { auditDeletions, keysToAuthorize } from "./deleted-keys.ts";
import { answerRetry, placeOfBatch } from "./earlier-layouts.ts";
import { appendAtLeader, type LeaderBatch } from "./leader-append.ts";
import { useOfCheckedBatch } from "./narrow-append.ts";
import { delayConflict } from "./stable-offset.ts";

export interface AppendRequest extends TopicRequest, LeaderBatch {
  /** Stored records (`topics/records/record.ts`), which have not been validated yet. {@link checkAppend} may replace them. */
  records: RecordSpans;
  /** {@link checkAppend} sets these two. */
  mayHaveTombstones?: boolean;
  mayHaveTtl?: boolean;
  /** The bytes of the records, once {@link checkOnce} has accepted them. */
  checkedBytes?: number;
  /** The pooled buffer of a stream's records. The batch holds it, and releases it when it has been acknowledged. */
  readonly buffer?: PooledBuffer | undefined;
  /**
   * An error that the front end found while decoding. It is reported only by the server that would append the batch,
   * because a newer leader may accept what this server does not understand.
   */
  readonly invalid?: ProglogError | undefined;
  /** The size of the whole batch, if it exceeds the limits and the front end has therefore kept only some records. */
  readonly oversize?: BatchSize | undefined;
  /** The value from which missing record IDs were derived. It selects the partition if nothing else does. */
  readonly sharedId?: string | undefined;
}

interface BatchSize {
  readonly byteCount: number;
  readonly recordCount: number;
}

/** The item, its key, and the version that is found. */
const OBJECTS_PER_EXPECTED_KEY = 3;

/** The memory of a decoded batch beside its bytes. */
export function itemBytesOf({ expected, options, records, unchanged }: AppendRequest): number {
  const keyCount =
    (unchanged?.keys.length ?? 0) + OBJECTS_PER_EXPECTED_KEY * (expected?.length ?? 0);
  const objectCount = (options?.length ?? 0) + keyCount;
  return records.count * NUMBER_BYTES + objectCount * OBJECT_BYTES;
}

/** Appends one batch to one partition, all of it or nothing. */
export const APPEND: Operation<AppendRequest, Acknowledgement> = {
  ...TO_LEADER,
  resourceOf: (request) => ({
    kind: "topic",
    topic: request.topic,
    use: (limits) => useOfBatch(request, limits),
    deleted: deletedByBatch(request),
  }),
  partitionOf: partitionOfBatch,
  followsGrowth: true,
  followsKey: true,
  informsProducers: true,

  serve(node, request, context) {
    checkOnce(request, context.server.limits);
    // Without a deadline, only a lost connection could end the wait, and then nobody needs the result.
    const caller = context.deadlineMs === undefined ? undefined : context;
    const { span } = context;
    const owner = context.access.producerOwner;
    const { topic, earlier, partitionCount } = placeOfBatch(node, request, request);
    const options = { caller, span, sender: context, owner, partitionCount };
    if (earlier !== undefined) return answerRetry(topic, earlier, request, options);
    const appending = appendAtLeader(node, topic, request, options, context);
    auditDeletions(request.topic, request, appending, context);
    if (request.unchanged === undefined) return appending;
    return appending.catch((thrown: unknown) => delayConflict(topic, thrown, context));
  },

  meterRequest: meterAppend,
};

/** A batch that this server cannot read in full is refused here, since the leader does not authorize it again. */
export function useOfBatch(request: AppendRequest, limits: RequestLimits): TopicUse {
  checkOnce(request, limits);
  return useOfCheckedBatch(request);
}

/** The result refuses the same batches as {@link useOfBatch}. */
export function deletedByBatch(request: AppendRequest): DeletedKeys {
  return (limits, isImport) => {
    checkOnce(request, limits);
    return keysToAuthorize(request, isImport);
  };
}

/** As {@link checkAppend}, but it does not repeat the work for a batch that was checked when it was authorized. */
export function checkOnce(request: AppendRequest, limits: RequestLimits): number {
  request.checkedBytes ??= checkAppend(request, limits);
  return request.checkedBytes;
}

export function meterAppend({ oversize, records }: AppendRequest, meter: CallerMeter): void {
  meter.use("records", oversize?.recordCount ?? records.count);
}

interface ProducerRequest extends TopicRequest {
  readonly producerId: string;
}

/** Begins a new epoch of an idempotent producer. */
export const OPEN_PRODUCER = operation(
  { ...withUse(TO_LEADER, () => ANY_PART), informsProducers: true },
  (node, request: ProducerRequest, caller) =>
    node
      .topicOf(request)
      .openProducer(request.producerId, { caller, owner: caller.access.producerOwner }),
);

/**
 * Checks everything about an append that does not depend on the topic. If records were read from a topic and still have
 * the server's headers, it replaces `request.records` with a copy that lacks those.
 * @returns the bytes of its records
 * @throws FIELD_INVALID, BATCH_EMPTY, BATCH_TOO_LARGE, RECORD_INVALID; the request's `invalid`
 */
export function checkAppend(request: AppendRequest, limits: RequestLimits): number {
  if (request.invalid !== undefined) throw request.invalid;
  checkConditions(request);
  const { deletionCount, ttlCount } = checked;
  let { byteCount, fault } = survey(request.records);
  if (fault?.text === HAS_SERVER_HEADER) {
    request.records = dropServerHeaders(request.records);
    ({ byteCount, fault } = survey(request.records));
  }
  const { records } = request;
  const { count } = records;
  request.mayHaveTombstones =
    records instanceof KeptBatch ? records.hasNullValue : checked.deletionCount !== deletionCount;
  request.mayHaveTtl = checked.ttlCount !== ttlCount;
  checkBatchSize(request.oversize ?? { byteCount, recordCount: count }, limits);
  if (fault !== undefined) throw recordInvalid(fault.recordNumber, fault.text);
  if (request.options !== undefined) checkOptions(request.options, count);
  return byteCount;
}

/** The size of the records, and the first fault among them. */
function survey(records: RecordSpans) {
  if (records instanceof KeptBatch)
    return { byteCount: records.stored.recordBytes, fault: undefined };
  const { bytes, starts, ends, count } = records;
  let byteCount = 0;
  let fault: { readonly recordNumber: number; readonly text: string } | undefined;
  for (let at = 0; at < count; at += 1) {
    const start = starts[at]!;
    const end = ends[at]!;
    byteCount += end - start;
    const text = fault === undefined ? findRecordFault(bytes, start, end) : undefined;
    if (text !== undefined) fault = { recordNumber: at, text };
  }
  return { byteCount, fault };
}

/** @throws FIELD_INVALID */
function checkOptions(options: readonly RecordOptions[], recordCount: number): void {
  let previous = -1;
  for (const [at, { index, id = "", notBeforeUs = 0 }] of options.entries()) {
    const invalid = (field: string, problem: string) =>
      fieldError(`record_options[${at}].${field}`, problem);
    if (index >= recordCount) {
      throw invalid(
        "index",
        `expected a value below the record count ${recordCount}, got ${index}`,
      );
    }
    if (index <= previous) {
      throw invalid("index", `expected a value above the previous index ${previous}, got ${index}`);
    }
    if (id.length > RECORD_ID_LENGTH_MAX) {
      throw invalid("id", `expected at most ${RECORD_ID_LENGTH_MAX} characters, got ${id.length}`);
    }
    if (notBeforeUs < 0 || !Number.isSafeInteger(notBeforeUs)) {
      throw invalid("not_before_unix_us", `expected 0 to 2^53-1, got ${notBeforeUs}`);
    }
    previous = index;
  }
}

/** @throws FIELD_INVALID */
function checkConditions({ fencingScope, fencingToken, topicId, unchanged }: AppendRequest): void {
  if (fencingScope !== undefined && fencingToken === undefined) {
    throw fieldError("fencing_token", "a value is required when fencing_scope is set");
  }
  if (unchanged === undefined) return;
  if (unchanged.keys.length > UNCHANGED_KEYS_MAX) {
    throw fieldError("unchanged_keys", `it has more than ${UNCHANGED_KEYS_MAX} keys`);
  }
  const empty = unchanged.keys.findIndex((key) => key.length === 0);
  if (empty >= 0) throw fieldError(`unchanged_keys[${empty}]`, "a key must not be empty");
  if (!topicId) {
    throw fieldError(
      "topic_id",
      "a value is required when unchanged_keys is set; pass the topic_id from the GetLatest response",
    );
  }
}

/** @throws BATCH_EMPTY, BATCH_TOO_LARGE */
export function checkBatchSize(
  { byteCount, recordCount }: BatchSize,
  { batchBytesMax, batchRecordsMax }: RequestLimits,
): void {
  if (recordCount === 0) {
    throw new ProglogError("BATCH_EMPTY", "Cannot append an empty batch: send at least one record");
  }
  if (recordCount > batchRecordsMax) {
    throw new ProglogError(
      "BATCH_TOO_LARGE",
      `Cannot append a batch of ${recordCount} records: at most ${batchRecordsMax} are allowed`,
      { metadata: { recordCount, recordCountMax: batchRecordsMax } },
    );
  }
  if (byteCount > batchBytesMax) {
    throw new ProglogError(
      "BATCH_TOO_LARGE",
      `Cannot append a batch of ${byteCount} bytes: at most ${batchBytesMax} are allowed`,
      { metadata: { batchBytes: byteCount, batchBytesMax } },
    );
  }
}
