import { EMPTY_BYTES, encodeText } from "../base/bytes.ts";
import { KEEPS_NOTHING } from "../base/cursor.ts";
import { elementAt, hasReason } from "../base/errors.ts";
import { partitionOfId } from "../base/partitions.ts";
import type { TopicResource } from "../service/access/rules.ts";
import { asksForDelay, useOfKeys } from "../service/access/topic-use.ts";
import type { RequestContext } from "../service/context.ts";
import { CONSUME_BYTES_MAX } from "../service/limits.ts";
import { APPEND } from "../service/log/append.ts";
import { afterGrowth } from "../service/log/growth.ts";
import { FIND_KEY_PARTITIONS } from "../service/log/key-partitions.ts";
import { LOOK_UP } from "../service/log/latest.ts";
import { READ, type ReadRequest } from "../service/log/read.ts";
import type { RemoteLog } from "../service/log/remote-log.ts";
import type { Selection } from "../service/log/selection.ts";
import { measureStored, type RecordSlice, type ResponseSizes } from "../service/log/slices.ts";
import { type SliceSource, TAIL, type TailRequest } from "../service/log/tail.ts";
import type { Operation, TopicRequest } from "../service/operation.ts";
import {
  ANY_PARTITION,
  type ChosenPartition,
  partitionOfKeys,
} from "../service/routing/partition-choice.ts";
import { neverForward, type Service } from "../service/service.ts";
import { GET_BOUNDS, type TopicBounds } from "../service/topics.ts";
import { ENVELOPE_BYTES_MAX } from "../storage/frame.ts";
import type { RecordOptions } from "../topics/records/appends.ts";
import { markOf } from "../topics/records/erasing-mark.ts";
import { findKey, type RecordKey } from "../topics/records/key-hash.ts";
import type { PartitionedTopic } from "../topics/records/partitioning.ts";
import {
  encodeRecords,
  hasHeader,
  isTombstone,
  type RecordFields,
  valueOfRecord,
} from "../topics/records/record.ts";
import { deletionsKeyOf, stateKeyOf } from "../topics/records/stream-keys.ts";
import type { Acknowledgement } from "../topics/topics.ts";
import { JSON_LABEL, looksLikeJson } from "./requests.ts";
import {
  asCopied,
  asCopiedProducer,
  decodeEviction,
  decodeState,
  type Known,
  mayBeEvicted,
  producerKeyOf,
  type StreamPlace,
  type StreamState,
} from "./state.ts";

/** A record of a stream. An empty value marks an end, and a tombstone has no other. */
export interface StreamRecord {
  readonly offset: number;
  readonly value: Uint8Array;
}

export interface StreamPage {
  readonly records: readonly StreamRecord[];
  /** Where to read next. */
  readonly resumeOffset: number;
  /** The offset after the last record of the topic that the server has. */
  readonly highWatermark: number;
}

export type PageOptions = Partial<
  Pick<ReadRequest, "consistency" | "isNewestFirst" | "recordsMax" | "waitMs">
>;

/** The limits of one read, as stored. One record is returned whatever its size. */
const PAGE_BYTES_MAX = 1_000_000;
const PAGE_RECORDS_MAX = 10_000;

const JSON_HEADER = encodeText(JSON_LABEL);

const SIZES: ResponseSizes = { measure: measureStored, answerBytesMax: CONSUME_BYTES_MAX };

/** A grant on the key of a stream covers the stream, including the records that hold its state. */
export function streamResource(place: StreamPlace, isDelayed = false): TopicResource {
  if (place.isToDelete === true) return deletionResource(place);
  const { topic, key } = place;
  return { kind: "topic", topic, use: () => ({ ...useOfKeys([encodeText(key)]), isDelayed }) };
}

/** The resource of a request that deletes a stream, now or later. */
export function deletionResource({ topic, key }: StreamPlace): TopicResource {
  const { names: deleted } = useOfKeys([encodeText(key)]);
  return { kind: "topic", topic, use: () => ({ names: [], deleted }), deleted: () => deleted };
}

/** The operation, authorized and routed by the key of the stream instead of the keys in its request. */
function onStream<Request, Result>(
  operation: Operation<Request, Result>,
  place: StreamPlace,
  isDelayed = false,
): Operation<Request, Result> {
  return {
    ...operation,
    resourceOf: () => streamResource(place, isDelayed),
    partitionOf: (_request, topic) => partitionOfPlace(place, topic),
  };
}

function partitionOfPlace(
  { key, requestId }: StreamPlace,
  topic: PartitionedTopic,
): ChosenPartition {
  if (key !== "") return partitionOfKeys([encodeText(key)], topic);
  return requestId === undefined ? ANY_PARTITION : partitionOfId(requestId, topic.partitionCount);
}

/** Reads and appends the records of streams through the service, and meters their bytes. */
export class StreamLog {
  readonly #service: Service;
  readonly #remote: RemoteLog;

  constructor(service: Service, remote: RemoteLog) {
    this.#service = service;
    this.#remote = remote;
  }

  /**
   * Reads the state, the last record and the last tombstone. The result includes everything that was acknowledged before.
   * @param before reads them as they were before this offset
   */
  async look(place: StreamPlace, context: RequestContext, before?: number): Promise<Known> {
    const name = encodeText(place.key);
    const keys = [stateKeyOf(name), name, ...(before === undefined ? [deletionsKeyOf(name)] : [])];
    const { records, readOffset, topicId } = await this.#lookUp(place, keys, before, context);
    if (records.length === 1) {
      // The last record is too large to share a response with the state.
      const rest = await this.#lookUp({ ...place, topicId }, keys.slice(1), readOffset, context);
      records.push(...rest.records);
    }
    const [stated, last, boundary] = records;
    const deletion = [last, boundary].find((one) => one?.isDeletion);
    const isDeleted = stated && (stated.isDeletion || stated.offset < (deletion?.offset ?? 0));
    const ancestry = await this.#service.ancestryOf(topicId, context);
    const state = stated && !isDeleted ? stateIn(topicId, ancestry, stated) : undefined;
    const stateTimeUs = stated?.timeUs ?? 0;
    return {
      topicId,
      firstTopicId: ancestry.ids[0],
      readOffset,
      state,
      deletionEnd: deletion && deletion.offset + 1,
      remnant: isDeleted ? (stated.isDeletion ? "tombstone" : "state") : undefined,
      isTrimmed: boundary?.isDeletion === false,
      stateBytes: stated?.value.length ?? 0,
      stateOffset: stated?.offset ?? 0,
      stateTimeUs,
      last: last && {
        offset: last.offset,
        isDeletion: last.isDeletion,
        keepsHistory: last.isDeletion && markOf(last.record) === false,
        // A created stream has a content type.
        isJson: !state && (looksLikeJson(last.value) || hasHeader(last.record, JSON_HEADER)),
      },
      writeTimeUs: Math.max(stateTimeUs, last?.timeUs ?? 0),
    };
  }

  /** Adds a producer that was evicted from the state to `known`, as the oldest one. */
  async recall(
    place: StreamPlace,
    known: Known,
    id: string,
    context: RequestContext,
  ): Promise<Known> {
    const { readOffset, state, topicId } = known;
    if (state === undefined || !mayBeEvicted(state, id)) return known;
    const { records } = await this.#lookUp(
      { ...place, topicId },
      [producerKeyOf(place, id)],
      readOffset,
      context,
    );
    const [found] = records;
    // An earlier record belongs to a deleted stream of the same name.
    if (found === undefined || found.offset < state.start) return known;
    const evicted = decodeEviction(found.value, place, id);
    if (evicted === undefined) return known;
    const producer = found.offset < (state.copiedOffset ?? 0) ? asCopiedProducer(evicted) : evicted;
    return { ...known, state: { ...state, producers: [producer, ...(state.producers ?? [])] } };
  }

  /** Returns the first offset that a topic retains, and the size of the largest encoded record that it accepts. */
  async describe(
    place: StreamPlace,
    context: RequestContext,
    consistency?: ReadRequest["consistency"],
  ): Promise<TopicBounds> {
    const request = { topic: place.topic, consistency };
    const bounds = await this.#service.run(
      onStream(GET_BOUNDS, place),
      request,
      context,
      (attempt) => this.#remote.getBounds(attempt, request),
    );
    return { ...bounds, recordBytesMax: bounds.recordBytesMax - ENVELOPE_BYTES_MAX };
  }

  /**
   * Appends records, if none of the keys in `unchanged` has a record from `known.readOffset` on.
   * @throws KEY_CHANGED, CONDITION_EXPIRED, and the other errors of an append
   */
  async append(
    place: StreamPlace,
    records: readonly RecordFields[],
    known: Pick<Known, "topicId" | "readOffset"> | undefined,
    unchanged: readonly Uint8Array[],
    context: RequestContext,
    options?: readonly RecordOptions[],
  ): Promise<Acknowledgement> {
    const condition = known && {
      topicId: known.topicId,
      unchanged: { since: known.readOffset, keys: unchanged },
    };
    // Requests that began together have all passed the meter before it knew their sizes.
    while (context.meter?.isAhead === true) await context.meter.whenFreeOrThrow(context);
    const request = { topic: place.topic, records: encodeRecords(records), options, ...condition };
    context.meter?.use("bytes", request.records.bytes.length);
    const append = onStream(APPEND, place, options?.some(asksForDelay));
    return await this.#service.run(append, request, context, (attempt) =>
      this.#remote.append(attempt, request),
    );
  }

  /** The partitions that have a record or a state of a stream, in a topic that is partitioned by client. */
  async findPartitions(place: StreamPlace, context: RequestContext): Promise<number[]> {
    const name = encodeText(place.key);
    const request = { topic: place.topic, keys: [name, stateKeyOf(name)] };
    return await this.#service.run(
      onStream(FIND_KEY_PARTITIONS, place),
      request,
      context,
      neverForward,
    );
  }

  /** The offset of the stream's record with this ID, if the topic remembers it. It appends nothing. */
  async findId(
    place: StreamPlace,
    topicId: number,
    id: string,
    context: RequestContext,
  ): Promise<number | undefined> {
    const key = encodeText(place.key);
    // This condition never holds, but a duplicate is reported before conditions are checked.
    const never = { topicId, readOffset: Number.MAX_SAFE_INTEGER };
    try {
      const records = [{ key }];
      const done = await this.append(place, records, never, [key], context, [{ index: 0, id }]);
      return done.firstOffset;
    } catch (thrown) {
      if (hasReason(thrown, "CONDITION_EXPIRED")) return undefined;
      throw thrown;
    }
  }

  /** @param offset undefined begins at the first record that the topic retains */
  async read(
    place: StreamPlace,
    offset: number | undefined,
    options: PageOptions,
    context: RequestContext,
  ): Promise<StreamPage> {
    const request = {
      ...selectionOf(place, offset),
      recordsMax: PAGE_RECORDS_MAX,
      bytesMax: PAGE_BYTES_MAX,
      waitMs: 0,
      ...options,
    };
    const { slice } = await this.#service.run(READ, request, context, (attempt) =>
      this.#remote.read(attempt, request),
    );
    return toPage(slice, context);
  }

  /** Reads the records from `offset` on as they are appended. An empty page is a heartbeat. */
  async follow(place: StreamPlace, offset: number, heartbeatMs: number, context: RequestContext) {
    const request = {
      ...selectionOf(place, offset),
      endOffset: undefined,
      heartbeatMs,
      isShared: false,
      givesBack: false,
      keepsLast: false,
    };
    const open = (tail: TailRequest) =>
      this.#service.run(TAIL, tail, context, (attempt) => this.#remote.tail(attempt, tail));
    let slices: SliceSource | undefined = (await open(request)).slices;
    const next = async (): Promise<StreamPage | undefined> => {
      try {
        const slice = await slices?.next();
        return slice && toPage(slice, context);
      } catch (thrown) {
        const continued = afterGrowth(request, thrown);
        if (continued === undefined) throw thrown;
        slices?.close();
        slices = undefined;
        ({ slices } = await open(continued));
        return await next();
      }
    };
    return { next, close: () => slices?.close() };
  }

  async #lookUp(
    place: StreamPlace & TopicRequest,
    keys: readonly Uint8Array[],
    readOffset: number | undefined,
    context: RequestContext,
  ) {
    const request = {
      topic: place.topic,
      topicId: place.topicId ?? 0,
      keys,
      readOffset,
      consistency: undefined,
      bytesMax: 0,
      sizes: SIZES,
    };
    const found = await this.#service.run(onStream(LOOK_UP, place), request, context, (attempt) =>
      this.#remote.readLatest(attempt, request),
    );
    const { slices, topicId } = found;
    return { readOffset: found.readOffset, topicId, records: slices.map(firstRecordOf) };
  }
}

/** A state was copied unless it names the partition or an ancestor. One that names none was copied if it is older than those. */
function stateIn(
  topicId: number,
  { ids, createTimeUs }: Awaited<ReturnType<Service["ancestryOf"]>>,
  { offset, timeUs, value }: StreamRecord & { readonly timeUs: number },
): StreamState | undefined {
  const state = decodeState(value, offset);
  if (state === undefined) return undefined;
  if (state.topicId === undefined) return timeUs < createTimeUs ? asCopied(state, offset) : state;
  return ids.includes(state.topicId) ? { ...state, topicId } : asCopied(state, offset);
}

function selectionOf({ topic, key }: StreamPlace, offset: number | undefined): Selection {
  const start = offset === undefined ? undefined : ({ at: "offset", offset } as const);
  return {
    topic,
    key: encodeText(key),
    start,
    consistency: undefined,
    isNewestFirst: false,
    // The protocol has no place for this value, and a look-up shows whether the stream was deleted.
    cleanOffset: KEEPS_NOTHING,
    sizes: SIZES,
  };
}

function toPage(
  { runs, byteLength, resumeOffset, highWatermark }: RecordSlice,
  { meter }: RequestContext,
): StreamPage {
  meter?.use("bytes", byteLength);
  const records: StreamRecord[] = [];
  const key: RecordKey = { start: 0, end: 0, isDeletion: false };
  for (const { run, measure } of runs) {
    for (let at = 0; at < measure.count; at += 1) {
      const start = elementAt(run.starts, at);
      const end = elementAt(run.ends, at);
      const isDeletion = findKey(run.bytes, start, end, key) && key.isDeletion;
      const value = isDeletion ? EMPTY_BYTES : valueOfRecord(run.bytes, start, end);
      records.push({ offset: elementAt(run.offsets, at), value });
    }
  }
  return { records, resumeOffset, highWatermark };
}

function firstRecordOf({ runs }: RecordSlice) {
  const run = runs[0]?.run;
  if (run === undefined) return undefined;
  const record = run.bytes.subarray(run.starts[0], run.ends[0]);
  const [offset = 0, timeUs = 0] = [run.offsets[0], run.appendTimesUs[0]];
  return { offset, timeUs, record, value: valueOfRecord(record), isDeletion: isTombstone(record) };
}
