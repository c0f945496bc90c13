/** Encodes the request of TransactionService.Commit, and decodes its response. */
import { ByteWriter } from "../../base/bytes.ts";
import { randomId } from "../../client-core/random.ts";
import { contentsOf, encodePacked, numberIn, optionalNumberIn } from "../../client-core/wire.ts";
import {
  COMMIT_REQUEST_APPENDS_TAG,
  COMMIT_REQUEST_CONDITIONS_TAG,
  COMMIT_REQUEST_EXPECTATIONS_TAG,
  COMMIT_REQUEST_ID_TAG,
  COMMIT_REQUEST_SETTLEMENT_TAG,
  COMMIT_REQUEST_SKIP_DUPLICATES_TAG,
  COMMIT_RESPONSE_RECORDS_TAG,
  COMMITTED_RECORD_DUPLICATE_TAG,
  COMMITTED_RECORD_OFFSET_TAG,
  COMMITTED_RECORD_PARTITION_TAG,
  EXPECTED_KEY_KEY_TAG,
  EXPECTED_KEY_LAST_OFFSET_TAG,
  KEY_CONDITION_KEYS_TAG,
  KEY_CONDITION_TOPIC_ID_TAG,
  KEY_CONDITION_TOPIC_TAG,
  KEY_CONDITION_UNCHANGED_SINCE_TAG,
  KEY_EXPECTATION_KEYS_TAG,
  KEY_EXPECTATION_TOPIC_TAG,
  RECORD_OPTIONS_ID_TAG,
  RECORD_OPTIONS_INDEX_TAG,
  SETTLED_DELIVERY_DELIVERY_ID_TAG,
  SETTLED_DELIVERY_EARLIER_OFFSETS_TAG,
  SETTLED_DELIVERY_OFFSETS_TAG,
  TRANSACTION_APPEND_RECORD_OPTIONS_TAG,
  TRANSACTION_APPEND_RECORDS_TAG,
  TRANSACTION_APPEND_TOPIC_TAG,
  TRANSACTION_SETTLEMENT_DELIVERIES_TAG,
  TRANSACTION_SETTLEMENT_GROUP_TAG,
  TRANSACTION_SETTLEMENT_TOPIC_ID_TAG,
  TRANSACTION_SETTLEMENT_TOPIC_TAG,
} from "../../gen/fields.ts";
import type { Staged } from "../types.ts";

export interface Output {
  readonly topic: string;
  /** The topic, or the partition that the caller has chosen. */
  name: string;
  /** An encoded Record, with its length before it. */
  bytes: Uint8Array;
  /** An encoded RecordOptions message without its index. */
  options?: Uint8Array | undefined;
}

/** A key that was read. */
export interface Condition {
  /** The topic or partition. */
  readonly name: string;
  readonly topicId: number;
  readonly since: number;
  readonly key: Uint8Array;
}

/** The expected version of a key. */
export interface Expectation {
  readonly topic: string;
  /** The topic, or the partition that the caller has chosen. */
  name: string;
  readonly key: Uint8Array;
  /** Null if the key must have no record, or be deleted. */
  readonly lastOffset: number | null;
}

export interface Settlement {
  /** The topic or partition. */
  readonly name: string;
  readonly topicId: number;
  readonly group: string;
  readonly deliveryId: bigint;
  readonly offsets: readonly number[];
  readonly earlierOffsets: readonly number[];
}

export interface CommitRequest {
  readonly outputs: readonly Output[];
  readonly conditions: readonly Condition[];
  readonly expectations: readonly Expectation[];
  readonly settlement?: Settlement | undefined;
  readonly skipsDuplicates?: boolean;
}

export function idOf({ options }: Output): string | undefined {
  const [id] = options ? contentsOf(options, RECORD_OPTIONS_ID_TAG) : [];
  return id && new TextDecoder("utf-8", { ignoreBOM: true }).decode(id);
}

/** The result of each output. It is empty if the response has none, as after an earlier attempt that was committed. */
export function decodeResults(
  response: Uint8Array,
  outputs: readonly Output[],
): Map<Output, Staged> {
  const items = contentsOf(response, COMMIT_RESPONSE_RECORDS_TAG);
  const sent = itemsOf(outputs).flatMap((item) => item.outputs);
  if (items.length !== sent.length) return new Map();
  return new Map(items.map((item, at) => [sent[at] as Output, decodeResult(item)]));
}

function decodeResult(item: Uint8Array): Staged {
  const partition = optionalNumberIn(item, COMMITTED_RECORD_PARTITION_TAG);
  const isDuplicate = numberIn(item, COMMITTED_RECORD_DUPLICATE_TAG) === 1;
  return { offset: numberIn(item, COMMITTED_RECORD_OFFSET_TAG), partition, isDuplicate };
}

/** The request gets a new ID. */
export function encodeCommit({
  outputs,
  conditions,
  expectations,
  settlement,
  skipsDuplicates,
}: CommitRequest): Uint8Array {
  const request = new ByteWriter().u8(COMMIT_REQUEST_ID_TAG).text(randomId());
  if (settlement) request.u8(COMMIT_REQUEST_SETTLEMENT_TAG).sized(encodeSettlement(settlement));
  if (skipsDuplicates) request.u8(COMMIT_REQUEST_SKIP_DUPLICATES_TAG).u8(1);
  for (const item of itemsOf(outputs))
    request.u8(COMMIT_REQUEST_APPENDS_TAG).sized(encodeAppend(item));
  for (const item of encodeConditions(conditions))
    request.u8(COMMIT_REQUEST_CONDITIONS_TAG).sized(item.bytes);
  for (const name of new Set(expectations.map((one) => one.name)))
    request.u8(COMMIT_REQUEST_EXPECTATIONS_TAG).sized(encodeExpectations(name, expectations));
  return request.finish();
}

/** Encodes those of one topic or partition. */
function encodeExpectations(name: string, expectations: readonly Expectation[]): Uint8Array {
  const item = new ByteWriter().u8(KEY_EXPECTATION_TOPIC_TAG).text(name);
  for (const { key, lastOffset } of expectations.filter((one) => one.name === name)) {
    const expected = new ByteWriter().u8(EXPECTED_KEY_KEY_TAG).sized(key);
    if (lastOffset !== null) expected.u8(EXPECTED_KEY_LAST_OFFSET_TAG).varint(lastOffset);
    item.u8(KEY_EXPECTATION_KEYS_TAG).sized(expected.bytes);
  }
  return item.bytes;
}

interface AppendItem {
  readonly topic: string;
  readonly name: string;
  readonly outputs: Output[];
}

/** A record joins the last item of its name, unless a later item may have records of the same partition. */
function itemsOf(outputs: readonly Output[]): AppendItem[] {
  const items: AppendItem[] = [];
  for (const output of outputs) {
    const { topic, name } = output;
    const item = items.findLast((other) => mayOverlap(other, topic, name));
    if (item?.name === name) item.outputs.push(output);
    else items.push({ topic, name, outputs: [output] });
  }
  return items;
}

function encodeAppend({ name, outputs }: AppendItem): Uint8Array {
  const writer = new ByteWriter().u8(TRANSACTION_APPEND_TOPIC_TAG).text(name);
  for (const [index, { bytes, options }] of outputs.entries()) {
    writer.u8(TRANSACTION_APPEND_RECORDS_TAG).raw(bytes);
    if (!options?.length) continue;
    const message = new ByteWriter().u8(RECORD_OPTIONS_INDEX_TAG).varint(index).raw(options);
    writer.u8(TRANSACTION_APPEND_RECORD_OPTIONS_TAG).sized(message.bytes);
  }
  return writer.bytes;
}

/** Whether an output may go to `name`, which is `topic` or one of its partitions. */
export function mayOverlap(output: Omit<Output, "bytes">, topic: string, name: string): boolean {
  return output.topic === topic && (output.name === name || [output.name, name].includes(topic));
}

function encodeConditions(conditions: readonly Condition[]): Iterable<ByteWriter> {
  const items = new Map<string, ByteWriter>();
  for (const { name, topicId, since, key } of conditions) {
    const snapshot = `${name} ${topicId} ${since}`;
    let item = items.get(snapshot);
    if (item === undefined) {
      item = new ByteWriter().u8(KEY_CONDITION_TOPIC_TAG).text(name);
      item.u8(KEY_CONDITION_TOPIC_ID_TAG).varint(topicId);
      items.set(snapshot, item.u8(KEY_CONDITION_UNCHANGED_SINCE_TAG).varint(since));
    }
    item.u8(KEY_CONDITION_KEYS_TAG).sized(key);
  }
  return items.values();
}

function encodeSettlement(settlement: Settlement): Uint8Array {
  const delivery = new ByteWriter();
  delivery.u8(SETTLED_DELIVERY_DELIVERY_ID_TAG).varint(Number(settlement.deliveryId));
  delivery.u8(SETTLED_DELIVERY_OFFSETS_TAG).sized(encodePacked(settlement.offsets));
  delivery.u8(SETTLED_DELIVERY_EARLIER_OFFSETS_TAG).sized(encodePacked(settlement.earlierOffsets));
  const writer = new ByteWriter().u8(TRANSACTION_SETTLEMENT_TOPIC_TAG).text(settlement.name);
  writer.u8(TRANSACTION_SETTLEMENT_TOPIC_ID_TAG).varint(settlement.topicId);
  writer.u8(TRANSACTION_SETTLEMENT_GROUP_TAG).text(settlement.group);
  return writer.u8(TRANSACTION_SETTLEMENT_DELIVERIES_TAG).sized(delivery.bytes).bytes;
}
