import { ByteWriter } from "../../base/bytes.ts";
import { partitionName, topicOfName } from "../../base/partitions.ts";
import { ConsumedRecord } from "../../client-core/consumed-record.ts";
import { FieldCursor } from "../../client-core/wire.ts";
import {
  GET_LATEST_REQUEST_KEYS_TAG,
  GET_LATEST_REQUEST_READ_OFFSET_TAG,
  GET_LATEST_REQUEST_TOPIC_ID_TAG,
  GET_LATEST_REQUEST_TOPIC_TAG,
  GET_LATEST_RESPONSE_PARTITION_TAG,
  GET_LATEST_RESPONSE_READ_OFFSET_TAG,
  GET_LATEST_RESPONSE_RESULTS_TAG,
  GET_LATEST_RESPONSE_TOPIC_ID_TAG,
  LATEST_RECORD_RECORD_TAG,
} from "../../gen/fields.ts";
import { LogError } from "../log-error.ts";
import type { LogRecord } from "../types.ts";
import { Received } from "../values/values.ts";
import { type Caller, retrier } from "./retrier.ts";

/** Of one call. */
const KEYS_MAX = 1_000;

/** The last records of some keys, as they were at one moment. */
export interface Latest {
  /** Undefined for a key without a record. */
  readonly records: (LogRecord | undefined)[];
  /** The append time of each record, or 0. */
  readonly timesUs: number[];
  /** No later record than those before this offset was looked at. */
  readOffset: number | undefined;
  topicId: number;
  /** Undefined unless the topic is partitioned. */
  partition: number | undefined;
}

export interface KeyReader extends Caller {
  readonly topic: { readonly name: string };
}

/** @param where the topic or partition, if it is not that of the sender @throws {LogError} */
export async function readLatest(
  sender: KeyReader,
  keys: readonly Uint8Array[],
  signal: AbortSignal,
  { name, topicId } = { name: sender.topic.name, topicId: 0 },
): Promise<Latest> {
  const { calls } = sender;
  const latest: Latest = {
    records: [],
    timesUs: [],
    readOffset: undefined,
    topicId,
    partition: undefined,
  };
  const retry = retrier(sender, signal);
  while (latest.records.length < keys.length) {
    const request = encodeRequest(name, keys, latest);
    try {
      await retry(async () =>
        addAnswer(latest, await calls.call("LogService/GetLatest", request, signal)),
      );
    } catch (thrown) {
      const isOutdated = thrown instanceof LogError && thrown.reason === "OFFSET_OUT_OF_RANGE";
      if (!isOutdated || latest.readOffset === undefined) throw thrown;
      // A deletion, compaction or retention has passed the snapshot.
      Object.assign(latest, { records: [], timesUs: [], readOffset: undefined });
    }
  }
  return latest;
}

function encodeRequest(
  topic: string,
  keys: readonly Uint8Array[],
  { records, readOffset, topicId, partition }: Latest,
): Uint8Array {
  const name = partition === undefined ? topic : partitionName(topicOfName(topic), partition);
  const request = new ByteWriter().u8(GET_LATEST_REQUEST_TOPIC_TAG).text(name);
  const first = records.length;
  for (const key of keys.slice(first, first + KEYS_MAX))
    request.u8(GET_LATEST_REQUEST_KEYS_TAG).sized(key);
  if (readOffset !== undefined) request.u8(GET_LATEST_REQUEST_READ_OFFSET_TAG).varint(readOffset);
  if (topicId !== 0) request.u8(GET_LATEST_REQUEST_TOPIC_ID_TAG).varint(topicId);
  return request.finish();
}

/** An answer has as many results as fit. */
function addAnswer(latest: Latest, answer: Uint8Array): void {
  const found: (ConsumedRecord | undefined)[] = [];
  const field = new FieldCursor();
  field.reset(answer);
  while (field.next()) {
    if (field.tag === GET_LATEST_RESPONSE_RESULTS_TAG) found.push(recordIn(answer, field));
    else if (field.tag === GET_LATEST_RESPONSE_PARTITION_TAG)
      latest.partition = field.safeInteger();
    else if (field.tag === GET_LATEST_RESPONSE_READ_OFFSET_TAG)
      latest.readOffset = field.safeInteger();
    else if (field.tag === GET_LATEST_RESPONSE_TOPIC_ID_TAG) latest.topicId = field.safeInteger();
  }
  for (const record of found) {
    latest.records.push(record && new Received(record, latest.partition));
    latest.timesUs.push(record?.appendTimeUs ?? 0);
  }
  latest.readOffset ??= 0;
  if (found.length > 0) return;
  throw new LogError("Cannot read the latest records: the response has no results", {
    code: "internal",
  });
}

function recordIn(answer: Uint8Array, { start, end }: FieldCursor): ConsumedRecord | undefined {
  const field = new FieldCursor();
  field.reset(answer, start, end);
  while (field.next()) {
    if (field.tag !== LATEST_RECORD_RECORD_TAG) continue;
    const record = new ConsumedRecord();
    record.decode(answer, field.start, field.end);
    return record;
  }
  return undefined;
}
