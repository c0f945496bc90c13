import {
  create,
  type DescMessage,
  type DescMethod,
  fromBinary,
  type MessageInitShape,
  toBinary,
} from "@bufbuild/protobuf";
import { ByteWriter } from "../../base/bytes.ts";
import { formatCursor } from "../../base/cursor.ts";
import { parsePartitionName } from "../../base/partitions.ts";
import {
  CONSUME_RESPONSE_RECORDS_NUMBER,
  CONSUMED_RECORD_APPEND_TIME_UNIX_US_NUMBER,
  CONSUMED_RECORD_OFFSET_NUMBER,
  CONSUMED_RECORD_PARTITION_NUMBER,
  CONSUMED_RECORD_RECORD_NUMBER,
  GET_LATEST_RESPONSE_RESULTS_NUMBER,
  LATEST_RECORD_RECORD_NUMBER,
  LIST_KEYS_RESPONSE_RECORDS_NUMBER,
  PRODUCE_REQUEST_RECORDS_TAG,
} from "../../gen/fields.ts";
import type {
  ConsumeRequest,
  ConsumeResponseSchema,
  ConsumeStreamResponseSchema,
} from "../../gen/proglog/v1/log_service_pb.ts";
import { LogService } from "../../gen/proglog/v1/log_service_pb.ts";
import { Durability, ReadConsistency, ReadDirection } from "../../gen/proglog/v1/record_pb.ts";
import { TopicService } from "../../gen/proglog/v1/topic_service_pb.ts";
import type { AppendRequest } from "../../service/log/append.ts";
import { writeResumeToken } from "../../service/log/deletion-progress.ts";
import type { DeletedCounts, DeleteKeysRequest } from "../../service/log/deletion-tally.ts";
import type { LatestRequest, LatestResult } from "../../service/log/latest.ts";
import type { ListKeysRequest, ListKeysResult } from "../../service/log/list-keys.ts";
import type { Produced } from "../../service/log/produced.ts";
import type { ReadRequest, ReadResult } from "../../service/log/read.ts";
import type { RemoteLog, RemoteTailRequest } from "../../service/log/remote-log.ts";
import type { End, Selection, Start } from "../../service/log/selection.ts";
import type { RecordSlice } from "../../service/log/slices.ts";
import { measureStored, sliceOf, splitByPartition } from "../../service/log/slices.ts";
import type { TailResult } from "../../service/log/tail.ts";
import type { Attempt, ConsistentRead, TopicRequest } from "../../service/operation.ts";
import type { TopicBounds } from "../../service/topics.ts";
import type { Acknowledgement } from "../../topics/topics.ts";
import { bytesOf } from "../calls/envelope.ts";
import { toDuration } from "../fields.ts";
import { toExpectedKeyMessage } from "../messages/expected-keys.ts";
import { toOptionsMessage } from "../messages/record-options.ts";
import { GROUP_DEPTH_MAX, WireReader } from "../protobuf.ts";
import { callMethod } from "./call-method.ts";
import type { ForwardingClient } from "./forwarding-client.ts";
import { toListFields, toListResult } from "./list-fields.ts";

const { method: METHODS } = LogService;

/** Forwards typed log requests as the RPCs that servers of all versions understand. */
export class GrpcRemoteLog implements RemoteLog {
  readonly #client: ForwardingClient;

  constructor(client: ForwardingClient) {
    this.#client = client;
  }

  async append(attempt: Attempt, request: AppendRequest): Promise<Produced> {
    const { output } = METHODS.produce;
    const response = fromBinary(
      output,
      await this.#call(attempt, METHODS.produce, encodeAppend(request)),
    );
    const repeated = new Set(response.duplicateRecords.map(({ index }) => index));
    return {
      firstOffset: Number(response.firstOffset),
      lastOffset: Number(response.lastOffset),
      appendTimeUs: Number(response.appendTimeUnixUs),
      durability: DURABILITIES.get(response.durability) ?? "not-synced",
      duplicate: response.duplicate,
      ...(response.partition !== undefined && { partition: response.partition }),
      ...(response.records.length > 0 && {
        records: response.records.map(({ offset, partition }, index) => ({
          offset: Number(offset),
          partition,
          isDuplicate: repeated.has(index),
        })),
      }),
      ...(response.hasLimitedGroup && { hasLimitedGroup: true }),
      ...(response.duplicateRecords.length > 0 && {
        duplicates: response.duplicateRecords.map(({ index, offset }) => ({
          index,
          offset: Number(offset),
        })),
      }),
    };
  }

  async read(attempt: Attempt, request: ReadRequest): Promise<ReadResult> {
    const { recordsMax: maxRecords, bytesMax: maxBytes, waitMs } = request;
    const fields = {
      ...toSelectionFields(request),
      maxRecords,
      maxBytes,
      wait: toDuration(waitMs),
    };
    const response = await this.#call(
      attempt,
      METHODS.consume,
      encode(METHODS.consume.input, fields),
    );
    return decodeRead(METHODS.consume.output, response);
  }

  async readLatest(attempt: Attempt, request: LatestRequest): Promise<LatestResult> {
    const { input, output } = METHODS.getLatest;
    const { keys, readOffset, bytesMax: maxBytes } = request;
    const message = encode(input, {
      ...toTopicFields(request),
      keys: [...keys],
      onePartition: isPart(request),
      maxBytes,
      consistency: toConsistencyField(request),
      ...(readOffset !== undefined && { readOffset: BigInt(readOffset) }),
    });
    const response = await this.#call(attempt, METHODS.getLatest, message);
    const { items, rest } = splitRepeated(response, GET_LATEST_RESPONSE_RESULTS_NUMBER);
    const position = fromBinary(output, rest);
    const endOffset = Number(position.readOffset);
    const slices = items.map((item) => {
      const { items: records } = splitRepeated(item, LATEST_RECORD_RECORD_NUMBER);
      return toSlice(response, records, 0, endOffset);
    });
    return { slices, readOffset: endOffset, topicId: Number(position.topicId) };
  }

  async listKeys(attempt: Attempt, request: ListKeysRequest): Promise<ListKeysResult> {
    const { input, output } = METHODS.listKeys;
    const message = encode(input, {
      ...toTopicFields(request),
      ...toListFields(request),
      consistency: toConsistencyField(request),
    });
    const response = await this.#call(attempt, METHODS.listKeys, message);
    const { items, rest } = splitRepeated(response, LIST_KEYS_RESPONSE_RECORDS_NUMBER);
    return toListResult(request, fromBinary(output, rest), toSlice(response, items, 0, 0));
  }

  async tail(attempt: Attempt, request: RemoteTailRequest): Promise<TailResult> {
    const method = METHODS.consumeStream;
    const source = await this.#client.serverStream(attempt, nameOf(method), encodeTail(request));
    const receive = async () => {
      const response = await source.next();
      return response && decodeRead(method.output, bytesOf(response));
    };
    let first = await receive().catch((thrown: unknown) => {
      source.close();
      throw thrown;
    });
    const { topicId = 0, cleanOffset = 0 } = first ?? {};
    const next = async () => {
      const result = first ?? (await receive());
      first = undefined;
      return result?.slice;
    };
    return { topicId, cleanOffset, slices: { next, close: () => source.close() } };
  }

  async deleteKeys(attempt: Attempt, request: DeleteKeysRequest): Promise<DeletedCounts> {
    const { erase, progress, selector, validateOnly } = request;
    const { keyCount, jobCount, keepsHistory } = await callMethod(
      this.#client,
      attempt,
      METHODS.deleteKeys,
      {
        ...toTopicFields(request),
        ...(selector.isPrefix ? { keyPrefix: selector.key } : { key: selector.key }),
        erase,
        validateOnly,
        resumeToken: writeResumeToken(progress, request),
      },
    );
    return { keyCount: Number(keyCount), jobCount: Number(jobCount), keepsHistory };
  }

  async getBounds(attempt: Attempt, request: ConsistentRead): Promise<TopicBounds> {
    const method = TopicService.method.getTopic;
    const message = encode(method.input, {
      topic: request.topic,
      consistency: toConsistencyField(request),
    });
    const { topic, status } = fromBinary(method.output, await this.#call(attempt, method, message));
    return {
      firstOffset: Number(status?.firstOffset ?? 0n),
      hasArchivedName: status?.hasArchivedName === true,
      isCompacted: topic?.effectiveSettings?.compaction === true,
      isStamped: topic?.effectiveSettings?.stampWriter === true,
      recordBytesMax: topic?.effectiveSettings?.maxRecordBytes ?? Number.POSITIVE_INFINITY,
    };
  }

  #call(
    { leader, context }: Attempt,
    method: DescMethod,
    message: Uint8Array,
  ): Promise<Uint8Array> {
    return this.#client.unary(leader, context, nameOf(method), message);
  }
}

/** The ConsumeStreamRequest of a tail. */
export function encodeTail(request: RemoteTailRequest): Uint8Array {
  const { endOffset, heartbeatMs, partitions = [] } = request;
  return encode(METHODS.consumeStream.input, {
    ...toSelectionFields(request),
    heartbeatInterval: toDuration(heartbeatMs),
    ...(endOffset !== undefined && { endOffset: BigInt(endOffset) }),
    partitions: [...partitions],
  });
}

/** The ProduceRequest of an append. */
export function encodeAppend(request: AppendRequest): Uint8Array {
  const { expectedNextOffset, fencingToken, producer, records, unchanged } = request;
  const conditions = encode(METHODS.produce.input, {
    ...toTopicFields(request),
    ...(expectedNextOffset !== undefined && { expectedNextOffset: BigInt(expectedNextOffset) }),
    ...(fencingToken !== undefined && { fencingToken: BigInt(fencingToken) }),
    fencingScope: request.fencingScope ?? "",
    expectedKeys: request.expected?.map(toExpectedKeyMessage) ?? [],
    coversTopic: request.coversTopic === true,
    recordOptions: request.options?.map(toOptionsMessage) ?? [],
    ...(producer && {
      producer: {
        id: producer.id,
        epoch: BigInt(producer.epoch),
        sequence: BigInt(producer.sequence),
      },
    }),
    ...(unchanged && {
      unchangedKeys: [...unchanged.keys],
      unchangedSince: BigInt(unchanged.since),
    }),
  });
  const message = new ByteWriter().raw(conditions);
  for (let at = 0; at < records.count; at += 1) {
    const record = records.bytes.subarray(records.starts[at], records.ends[at]);
    message.u8(PRODUCE_REQUEST_RECORDS_TAG).sized(record);
  }
  return message.finish();
}

const DURABILITIES = new Map<Durability, Acknowledgement["durability"]>([
  [Durability.SYNCED_ONE, "synced-one"],
  [Durability.SYNCED_QUORUM, "synced-quorum"],
]);

function nameOf({ name, parent }: DescMethod): string {
  return `${parent.typeName}/${name}`;
}

function encode<Desc extends DescMessage>(desc: Desc, fields: MessageInitShape<Desc>): Uint8Array {
  return toBinary(desc, create(desc, fields));
}

function toTopicFields({ topic, topicId = 0 }: TopicRequest) {
  return { topic, topicId: BigInt(topicId) };
}

/** A server that names a partition answers for the others itself. */
function isPart({ topic }: TopicRequest): boolean {
  return parsePartitionName(topic) !== undefined;
}

export function toConsistencyField({ consistency }: ConsistentRead): ReadConsistency {
  if (consistency === undefined) return ReadConsistency.UNSPECIFIED;
  return consistency === "leader" ? ReadConsistency.LINEARIZABLE : ReadConsistency.COMMITTED;
}

function toSelectionFields(selection: Selection) {
  return {
    ...toTopicFields(selection),
    onePartition: isPart(selection),
    key: selection.key,
    keyIsPrefix: selection.isPrefix === true,
    start: toStartField(selection.start),
    consistency: toConsistencyField(selection),
    direction: selection.isNewestFirst ? ReadDirection.NEWEST_FIRST : ReadDirection.UNSPECIFIED,
    requireUncompacted: selection.requiresUncompacted === true,
    cleanOffset: BigInt(selection.cleanOffset),
    includeOpenTransactions: selection.includesOpen === true,
    cursor: selection.cursor === undefined ? "" : formatCursor(selection.cursor),
    end: toEndField(selection.end),
  };
}

function toEndField(end: End | undefined): ConsumeRequest["end"] {
  if (end === undefined) return { case: undefined };
  if (end.at === "time") return { case: "endTimeUnixUs", value: BigInt(end.timeUs) };
  return { case: "endCursor", value: formatCursor(end.cursor) };
}

export function toStartField(start: Start | undefined): ConsumeRequest["start"] {
  if (start === undefined) return { case: undefined };
  if (start.at === "offset") return { case: "offset", value: BigInt(start.offset) };
  if (start.at === "last") return { case: "lastRecords", value: BigInt(start.count) };
  return { case: "appendTimeUnixUs", value: BigInt(start.timeUs) };
}

function decodeRead(
  desc: typeof ConsumeResponseSchema | typeof ConsumeStreamResponseSchema,
  response: Uint8Array,
): ReadResult {
  const { items, rest } = splitRepeated(response, CONSUME_RESPONSE_RECORDS_NUMBER);
  const fields = fromBinary(desc, rest);
  const { resumeOffset, highWatermark, topicId, cleanOffset, cursor, startCursor } = fields;
  const records = toSlice(response, items, Number(resumeOffset), Number(highWatermark));
  const slice = { ...records, cursor, isAtEnd: fields.atEnd, startCursor };
  const splitOffset = Number(fields.splitOffset);
  return { slice, topicId: Number(topicId), cleanOffset: Number(cleanOffset), splitOffset };
}

/** Separates the items of one repeated field, as views, from the other fields of a message. */
function splitRepeated(
  message: Uint8Array,
  number: number,
): { items: Uint8Array[]; rest: Uint8Array } {
  const reader = new WireReader();
  const items: Uint8Array[] = [];
  const rest = new ByteWriter();
  for (reader.open(message); reader.at < message.length;) {
    const start = reader.at;
    reader.readTag();
    if (reader.number === number) items.push(reader.readBytes());
    else {
      reader.skip(GROUP_DEPTH_MAX);
      rest.raw(message.subarray(start, reader.at));
    }
  }
  return { items, rest: rest.finish() };
}

/** @param records ConsumedRecord messages, as views of `bytes` */
function toSlice(
  bytes: Uint8Array,
  records: readonly Uint8Array[],
  resumeOffset: number,
  highWatermark: number,
): RecordSlice {
  const count = records.length;
  const [starts, ends] = [new Uint32Array(count), new Uint32Array(count)];
  const [offsets, appendTimesUs] = [new Float64Array(count), new Float64Array(count)];
  const reader = new WireReader();
  /** It stays empty unless the response covers several partitions. */
  const partitions: number[] = [];
  for (const [at, record] of records.entries()) {
    const base = record.byteOffset - bytes.byteOffset;
    for (reader.open(record); reader.at < record.length;) {
      reader.readTag();
      if (reader.number === CONSUMED_RECORD_OFFSET_NUMBER) offsets[at] = reader.readSafeInteger();
      else if (reader.number === CONSUMED_RECORD_APPEND_TIME_UNIX_US_NUMBER)
        appendTimesUs[at] = reader.readSafeInteger();
      else if (reader.number === CONSUMED_RECORD_PARTITION_NUMBER)
        partitions[at] = reader.readSafeInteger();
      else if (reader.number === CONSUMED_RECORD_RECORD_NUMBER) {
        const end = reader.enterSized();
        starts[at] = base + reader.at;
        ends[at] = base + end;
        reader.at = end;
      } else reader.skip(GROUP_DEPTH_MAX);
    }
  }
  const run = { count, bytes, starts, ends, offsets, appendTimesUs, resumeOffset };
  const limits = { measure: measureStored, recordsMax: count, bytesMax: bytes.length };
  const slice = sliceOf(run, limits, highWatermark);
  return partitions.length === 0 ? slice : { ...slice, runs: splitByPartition(run, partitions) };
}
