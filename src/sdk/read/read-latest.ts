import { ByteWriter } from "../../base/bytes.ts";
import { partitionName, topicOfName } from "../../base/partitions.ts";
import { ConsumedRecord } from "../../client-core/consumed-record.ts";
import {
  contentsOf,
  decodePacked,
  FieldCursor,
  numberIn,
  optionalNumberIn,
} from "../../client-core/wire.ts";
import {
  GET_LATEST_REQUEST_KEYS_TAG,
  GET_LATEST_REQUEST_MAX_BYTES_TAG,
  GET_LATEST_REQUEST_ONE_PARTITION_NUMBER,
  GET_LATEST_REQUEST_READ_OFFSET_TAG,
  GET_LATEST_REQUEST_TOPIC_ID_TAG,
  GET_LATEST_REQUEST_TOPIC_TAG,
  GET_LATEST_RESPONSE_PARTITION_TAG,
  GET_LATEST_RESPONSE_READ_OFFSET_TAG,
  GET_LATEST_RESPONSE_RESULTS_TAG,
  GET_LATEST_RESPONSE_SNAPSHOTS_TAG,
  GET_LATEST_RESPONSE_TOPIC_ID_TAG,
  LATEST_RECORD_RECORD_TAG,
  PARTITION_SNAPSHOT_KEY_NUMBERS_TAG,
  PARTITION_SNAPSHOT_PARTITION_TAG,
  PARTITION_SNAPSHOT_READ_OFFSET_TAG,
  PARTITION_SNAPSHOT_TOPIC_ID_TAG,
} from "../../gen/fields.ts";
import { LogError } from "../log-error.ts";
import type { CallExtras } from "../transport/fetch-calls.ts";
import type { LogRecord } from "../types.ts";
import { Received } from "../values/values.ts";
import { openNamed } from "./named-partition.ts";
import { type Caller, retrier } from "./retrier.ts";

/** Of one call. */
const KEYS_MAX = 1_000;

/** The state of one partition that a look-up has read. */
export interface Snapshot {
  /** Undefined unless the topic is partitioned. */
  readonly partition: number | undefined;
  readonly topicId: number;
  /** The records before this offset were read. */
  readonly readOffset: number;
}

/** What a look-up has found for one key. */
export interface Latest {
  /** Undefined for a key without a record. */
  readonly record: LogRecord | undefined;
  /** There are several if the topic is partitioned by client. */
  readonly snapshots: readonly Snapshot[];
}

export interface LookUp {
  readonly name: string;
  readonly partition?: number | undefined;
  readonly signal: AbortSignal;
  /** The look-up fails unless all keys can be read from one snapshot. */
  readonly onePartition?: true;
}

/** @returns an item for each key @throws {LogError} */
export function readLatest(
  caller: Caller,
  { name: topic, partition, signal, onePartition }: LookUp,
  keys: readonly Uint8Array[],
): Promise<Latest[]> {
  const retry = retrier(caller, signal);
  return openNamed(topic, partition, async (name) => {
    let found: Latest[] = [];
    /** Later calls read the same snapshot, if the first one has read only one. */
    let snapshot: Snapshot | undefined;
    while (found.length < keys.length) {
      const some = keys.slice(found.length, found.length + KEYS_MAX);
      const request = encodeRequest(name, some, snapshot, onePartition).finish();
      try {
        const response = await retry(() =>
          caller.calls.call("LogService/GetLatest", request, signal),
        );
        const { items, only } = decodeResponse(response);
        if (found.length === 0) snapshot = only;
        found.push(...items);
      } catch (thrown) {
        const reason = snapshot && (thrown as LogError)?.reason;
        // A deletion, compaction or retention has passed the snapshot.
        if (reason === "OFFSET_OUT_OF_RANGE") found = [];
        else if (reason !== "WRONG_PARTITION" || onePartition) throw thrown;
        snapshot = undefined;
      }
    }
    return found;
  });
}

/**
 * Makes one call for the keys of several callers, without retries.
 * @returns the records of the first keys, within `bytesMax`. They share no memory @throws {LogError}
 */
export function readOnce(
  calls: Caller["calls"],
  { name: topic, partition, signal }: LookUp,
  extras: CallExtras,
  keys: readonly Uint8Array[],
  bytesMax: number,
): Promise<(LogRecord | undefined)[]> {
  return openNamed(topic, partition, async (name) => {
    const request = encodeRequest(name, keys).u8(GET_LATEST_REQUEST_MAX_BYTES_TAG).varint(bytesMax);
    const method = "LogService/GetLatest";
    const response = await calls.call(method, request.finish(), signal, 0, undefined, extras);
    return decodeRecords(response, true);
  });
}

function encodeRequest(
  topic: string,
  keys: readonly Uint8Array[],
  snapshot?: Snapshot,
  onePartition?: boolean,
): ByteWriter {
  const partition = snapshot?.partition;
  const name = partition === undefined ? topic : partitionName(topicOfName(topic), partition);
  const request = new ByteWriter().u8(GET_LATEST_REQUEST_TOPIC_TAG).text(name);
  for (const key of keys) request.u8(GET_LATEST_REQUEST_KEYS_TAG).sized(key);
  if (onePartition) request.varint(GET_LATEST_REQUEST_ONE_PARTITION_NUMBER * 8).u8(1);
  if (snapshot !== undefined) {
    request.u8(GET_LATEST_REQUEST_READ_OFFSET_TAG).varint(snapshot.readOffset);
    request.u8(GET_LATEST_REQUEST_TOPIC_ID_TAG).varint(snapshot.topicId);
  }
  return request;
}

/** @param areCopies the records are no views of the response */
function decodeRecords(response: Uint8Array, areCopies = false): (LogRecord | undefined)[] {
  const partition = optionalNumberIn(response, GET_LATEST_RESPONSE_PARTITION_TAG);
  const [decoded, result, field] = [new ConsumedRecord(), new FieldCursor(), new FieldCursor()];
  const records: (LogRecord | undefined)[] = [];
  for (result.reset(response); result.next();) {
    if (result.tag !== GET_LATEST_RESPONSE_RESULTS_TAG) continue;
    let record: LogRecord | undefined;
    for (field.reset(response, result.start, result.end); field.next();) {
      if (field.tag !== LATEST_RECORD_RECORD_TAG) continue;
      const { start, end } = field;
      if (areCopies) decoded.decode(response.slice(start, end), 0, end - start);
      else decoded.decode(response, start, end);
      record = new Received(decoded, decoded.partition ?? partition);
    }
    records.push(record);
  }
  return records;
}

/** A response has as many results as fit. @returns those, and the snapshot if there is only one */
function decodeResponse(response: Uint8Array): { items: Latest[]; only: Snapshot | undefined } {
  const several = contentsOf(response, GET_LATEST_RESPONSE_SNAPSHOTS_TAG);
  const only =
    several.length > 0
      ? undefined
      : {
          partition: optionalNumberIn(response, GET_LATEST_RESPONSE_PARTITION_TAG),
          topicId: numberIn(response, GET_LATEST_RESPONSE_TOPIC_ID_TAG),
          readOffset: numberIn(response, GET_LATEST_RESPONSE_READ_OFFSET_TAG),
        };
  const ofAll: Snapshot[] = only ? [only] : [];
  const items = decodeRecords(response).map((record) => ({ record, snapshots: ofAll }));
  for (const message of several) {
    const snapshot = {
      partition: numberIn(message, PARTITION_SNAPSHOT_PARTITION_TAG),
      topicId: numberIn(message, PARTITION_SNAPSHOT_TOPIC_ID_TAG),
      readOffset: numberIn(message, PARTITION_SNAPSHOT_READ_OFFSET_TAG),
    };
    const numbers = contentsOf(message, PARTITION_SNAPSHOT_KEY_NUMBERS_TAG).flatMap(decodePacked);
    if (numbers.length === 0) ofAll.push(snapshot);
    for (const item of numbers.flatMap((at) => items[at] ?? [])) item.snapshots = [snapshot];
  }
  if (items.length > 0) return { items, only };
  throw new LogError("Cannot read the latest records: the response has no results", {
    code: "internal",
  });
}
