/** Encodes the request of TransactionService.Commit. */
import { ByteWriter } from "../../base/bytes.ts";
import { randomId } from "../../client-core/random.ts";
import { encodePacked } from "../../client-core/wire.ts";
import {
  COMMIT_REQUEST_APPENDS_TAG,
  COMMIT_REQUEST_CONDITIONS_TAG,
  COMMIT_REQUEST_ID_TAG,
  COMMIT_REQUEST_SETTLEMENT_TAG,
  KEY_CONDITION_KEYS_TAG,
  KEY_CONDITION_TOPIC_ID_TAG,
  KEY_CONDITION_TOPIC_TAG,
  KEY_CONDITION_UNCHANGED_SINCE_TAG,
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
  readonly settlement?: Settlement | undefined;
}

/** The request gets a new ID. */
export function encodeCommit({ outputs, conditions, settlement }: CommitRequest): Uint8Array {
  const request = new ByteWriter().u8(COMMIT_REQUEST_ID_TAG).text(randomId());
  if (settlement) request.u8(COMMIT_REQUEST_SETTLEMENT_TAG).sized(encodeSettlement(settlement));
  for (const item of encodeAppends(outputs))
    request.u8(COMMIT_REQUEST_APPENDS_TAG).sized(item.bytes);
  for (const item of encodeConditions(conditions))
    request.u8(COMMIT_REQUEST_CONDITIONS_TAG).sized(item.bytes);
  return request.finish();
}

/** A record joins the last item of its name, unless a later item may have records of the same partition. */
function encodeAppends(outputs: readonly Output[]): ByteWriter[] {
  const items: { topic: string; name: string; writer: ByteWriter; count: number }[] = [];
  for (const { topic, name, bytes, options } of outputs) {
    let item = items.findLast((other) => mayOverlap(other, topic, name));
    if (item?.name !== name) {
      const writer = new ByteWriter().u8(TRANSACTION_APPEND_TOPIC_TAG).text(name);
      item = { topic, name, writer, count: 0 };
      items.push(item);
    }
    item.writer.u8(TRANSACTION_APPEND_RECORDS_TAG).raw(bytes);
    if (options?.length) {
      const message = new ByteWriter().u8(RECORD_OPTIONS_INDEX_TAG).varint(item.count).raw(options);
      item.writer.u8(TRANSACTION_APPEND_RECORD_OPTIONS_TAG).sized(message.bytes);
    }
    item.count += 1;
  }
  return items.map(({ writer }) => writer);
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
