/* Decodes a CommitRequest. As in Produce, its records are located but not decoded, so they have the same limits. */
import { ByteWriter } from "../../base/bytes.ts";
import { elementAt } from "../../base/errors.ts";
import {
  COMMIT_REQUEST_APPENDS_TAG,
  TRANSACTION_APPEND_RECORD_OPTIONS_TAG,
  TRANSACTION_APPEND_RECORDS_TAG,
} from "../../gen/fields.ts";
import { CommitRequestSchema } from "../../gen/proglog/v1/transaction_service_pb.ts";
import { type RequestLimits, VALUES_MAX } from "../../service/limits.ts";
import { type CommitRequest, coordinatorOf } from "../../service/transactions/commit.ts";
import type { Call } from "../calls/call.ts";
import { checkKnownFields, readRequest } from "../check-request.ts";
import { toMilliseconds } from "../fields.ts";
import { toExpectedKey } from "../messages/expected-keys.ts";
import {
  findOptionsFault,
  type ScannedOptions,
  scanOptions,
  toRecordOptions,
} from "../messages/record-options.ts";
import { GROUP_DEPTH_MAX, malformed, WireReader } from "../protobuf.ts";
import { tooManyValues } from "../value-count.ts";

type Batch = Pick<CommitRequest["appends"][number], "records" | "options" | "oversize">;

/** RecordOptions are nested in an append, and that in the request. */
const OPTIONS_DEPTH = 3;

/** @throws MESSAGE_INVALID, FIELD_INVALID, FIELD_UNKNOWN */
export function decodeCommit(body: Uint8Array, { server }: Call): CommitRequest {
  const { batches, rest } = new BatchSplitter(server.limits).split(body);
  const message = readRequest(CommitRequestSchema, rest);
  checkKnownFields(CommitRequestSchema, message);
  const { appends, conditions, expectations, id, retryAge, settlement } = message;
  // The library goes by the numbers of fields, so it also finds those that the splitter has skipped.
  if (
    appends.length !== batches.length ||
    appends.some((one) => one.records.length + one.recordOptions.length > 0)
  )
    throw malformed("a field has the wrong wire type");
  const request = {
    id,
    refusesPartialDuplicates: !message.skipDuplicates,
    firstAttemptMs: retryAge && server.clock.monotonicMs() - toMilliseconds(retryAge, "retry_age"),
    appends: appends.map(({ topic, topicId }, at) => ({
      topic,
      topicId: Number(topicId),
      ...elementAt(batches, at),
    })),
    conditions: conditions.map(({ keys, topic, topicId, unchangedSince }) => ({
      topic,
      topicId: Number(topicId),
      keys,
      since: Number(unchangedSince),
    })),
    expectations: expectations.map(({ keys, topic, topicId }) => ({
      topic,
      topicId: Number(topicId),
      keys: keys.map(toExpectedKey),
    })),
    settlement: settlement && {
      topic: settlement.topic,
      topicId: Number(settlement.topicId),
      group: settlement.group,
      deliveries: settlement.deliveries.map(({ deliveryId, earlierOffsets, offsets }) => ({
        deliveryId: Number(deliveryId),
        offsets: offsets.map(Number),
        earlierOffsets: earlierOffsets.map(Number),
      })),
    },
  };
  return { ...request, ...coordinatorOf(request) };
}

/** Separates the records of one request and their options from its other fields. Records beyond the limit are counted but not kept. */
class BatchSplitter {
  readonly #recordsMax: number;
  readonly #reader = new WireReader();
  readonly #size = { byteCount: 0, recordCount: 0 };
  #fieldCount = 0;
  #optionCount = 0;

  constructor({ batchRecordsMax }: RequestLimits) {
    this.#recordsMax = batchRecordsMax;
  }

  /** @returns a batch for each append, and the request without its records */
  split(body: Uint8Array): { batches: Batch[]; rest: Uint8Array } {
    const reader = this.#reader;
    const batches: Batch[] = [];
    const rest = new ByteWriter();
    reader.open(body);
    while (reader.at < body.length) {
      const start = reader.at;
      if (reader.readTag() === COMMIT_REQUEST_APPENDS_TAG) batches.push(this.#splitAppend(rest));
      else this.#copyField(start, rest);
    }
    return { batches, rest: rest.bytes };
  }

  #splitAppend(rest: ByteWriter): Batch {
    const [reader, size] = [this.#reader, this.#size];
    const end = reader.enterSized();
    const fields = new ByteWriter();
    const starts: number[] = [];
    const ends: number[] = [];
    const options: ScannedOptions[] = [];
    this.#countField();
    while (reader.at < end) {
      const start = reader.at;
      const tag = reader.readTag();
      if (tag === TRANSACTION_APPEND_RECORDS_TAG) this.#locateRecord(starts, ends);
      else if (tag === TRANSACTION_APPEND_RECORD_OPTIONS_TAG) this.#readOptions(options);
      else this.#copyField(start, fields);
    }
    if (reader.at > end) throw malformed("premature EOF");
    const fault = findOptionsFault(options);
    if (fault !== undefined) throw fault;
    rest.u8(COMMIT_REQUEST_APPENDS_TAG).sized(fields.bytes);
    return {
      records: { bytes: reader.bytes, starts, ends, count: starts.length },
      options: options.length === 0 ? undefined : options.map(toRecordOptions),
      oversize: size.recordCount > this.#recordsMax ? size : undefined,
    };
  }

  #locateRecord(starts: number[], ends: number[]): void {
    const reader = this.#reader;
    const end = reader.enterSized();
    this.#size.byteCount += end - reader.at;
    this.#size.recordCount += 1;
    if (this.#size.recordCount <= this.#recordsMax) {
      starts.push(reader.at);
      ends.push(end);
    }
    reader.at = end;
  }

  /** It keeps one more than there can be records, so that the service refuses a request with too many. */
  #readOptions(kept: ScannedOptions[]): void {
    const options = scanOptions(this.#reader, this.#reader.enterSized(), OPTIONS_DEPTH);
    if (this.#optionCount <= this.#recordsMax) kept.push(options);
    this.#optionCount += 1;
  }

  /** @param start the position of the tag that was just read */
  #copyField(start: number, target: ByteWriter): void {
    this.#countField();
    this.#reader.skip(GROUP_DEPTH_MAX);
    target.raw(this.#reader.bytes.subarray(start, this.#reader.at));
  }

  #countField(): void {
    this.#fieldCount += 1;
    if (this.#fieldCount > VALUES_MAX) throw tooManyValues(VALUES_MAX);
  }
}
