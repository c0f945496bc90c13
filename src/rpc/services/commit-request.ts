/* Decodes a CommitRequest. As in Produce, its records are located but not decoded, so they have the same limits. */
import { ByteWriter } from "../../base/bytes.ts";
import { elementAt } from "../../base/errors.ts";
import { COMMIT_REQUEST_APPENDS_TAG, TRANSACTION_APPEND_RECORDS_TAG } from "../../gen/fields.ts";
import { CommitRequestSchema } from "../../gen/proglog/v1/transaction_service_pb.ts";
import { type RequestLimits, VALUES_MAX } from "../../service/limits.ts";
import { type CommitRequest, coordinatorOf } from "../../service/transactions/commit.ts";
import type { Call } from "../calls/call.ts";
import { checkKnownFields, readRequest } from "../check-request.ts";
import { toMilliseconds } from "../fields.ts";
import { fromOptionsMessage } from "../log/record-options.ts";
import { GROUP_DEPTH_MAX, malformed, WireReader } from "../protobuf.ts";
import { tooManyValues } from "../value-count.ts";

type Batch = Pick<CommitRequest["appends"][number], "records" | "oversize">;

/** @throws MESSAGE_INVALID, FIELD_INVALID, FIELD_UNKNOWN */
export function decodeCommit(body: Uint8Array, { server }: Call): CommitRequest {
  const { batches, rest } = new BatchSplitter(server.limits).split(body);
  const message = readRequest(CommitRequestSchema, rest);
  checkKnownFields(CommitRequestSchema, message);
  const { appends, conditions, id, retryAge, settlement } = message;
  // The library goes by the numbers of fields, so it also finds those that the splitter has skipped.
  if (appends.length !== batches.length || appends.some(({ records }) => records.length > 0))
    throw malformed("a field has the wrong wire type");
  const request = {
    id,
    firstAttemptMs: retryAge && server.clock.monotonicMs() - toMilliseconds(retryAge, "retry_age"),
    appends: appends.map(({ recordOptions, topic, topicId }, at) => ({
      topic,
      topicId: Number(topicId),
      options: recordOptions.length === 0 ? undefined : recordOptions.map(fromOptionsMessage),
      ...elementAt(batches, at),
    })),
    conditions: conditions.map(({ keys, topic, topicId, unchangedSince }) => ({
      topic,
      topicId: Number(topicId),
      keys,
      since: Number(unchangedSince),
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

/** Separates the records of one request from its other fields. Records beyond the limit are counted but not kept. */
class BatchSplitter {
  readonly #recordsMax: number;
  readonly #reader = new WireReader();
  readonly #size = { byteCount: 0, recordCount: 0 };
  #fieldCount = 0;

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
    this.#countField();
    while (reader.at < end) {
      const start = reader.at;
      if (reader.readTag() === TRANSACTION_APPEND_RECORDS_TAG) this.#locateRecord(starts, ends);
      else this.#copyField(start, fields);
    }
    if (reader.at > end) throw malformed("premature EOF");
    rest.u8(COMMIT_REQUEST_APPENDS_TAG).sized(fields.bytes);
    return {
      records: { bytes: reader.bytes, starts, ends, count: starts.length },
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
