import { ByteWriter, varintSize, writeVarint } from "../base/bytes.ts";
import {
  PRODUCE_REQUEST_COVERS_TOPIC_TAG,
  PRODUCE_REQUEST_EXPECTED_NEXT_OFFSET_TAG,
  PRODUCE_REQUEST_PRODUCER_TAG,
  PRODUCE_REQUEST_RECORD_OPTIONS_TAG,
  PRODUCE_REQUEST_TOPIC_ID_TAG,
  PRODUCE_REQUEST_TOPIC_TAG,
  PRODUCE_REQUEST_UNCHANGED_KEYS_TAG,
  PRODUCE_REQUEST_UNCHANGED_SINCE_TAG,
  PRODUCER_EPOCH_TAG,
  PRODUCER_ID_TAG,
  PRODUCER_SEQUENCE_TAG,
  RECORD_OPTIONS_INDEX_TAG,
} from "../gen/fields.ts";
import type { EncodedBatch } from "./records.ts";

/** V8 keeps arrays of up to this size in its heap, where they are much cheaper to allocate. */
const HEAP_ARRAY_BYTES = 64;

/** Which batch of which producer it is. */
export interface ProducerStamp {
  readonly id: string;
  readonly epoch: number;
  readonly sequence: number;
}

/** Append only if none of these keys has a record from `since` on. */
export interface UnchangedKeys {
  readonly keys: readonly Uint8Array[];
  readonly since: number;
}

export interface AppendConditions {
  readonly unchanged?: UnchangedKeys | undefined;
  /** The offset that its first record must get. */
  readonly nextOffset?: number | undefined;
  /** See `ProduceRequest.covers_topic`. */
  readonly coversTopic?: boolean | undefined;
}

/** The whole ProduceRequest with its length before it: the data of ProduceStreamRequest's `batches`. */
export function encodeRequest(
  batch: EncodedBatch,
  topic: string,
  topicId: number,
  producer: ProducerStamp | undefined,
  conditions: AppendConditions = {},
): Uint8Array {
  const head = encodeRequestHead(topic, topicId, producer, conditions);
  const bodyBytes = head.length + batch.bytes.length;
  const result = new Uint8Array(varintSize(bodyBytes) + bodyBytes);
  const at = writeVarint(result, 0, bodyBytes);
  result.set(head, at);
  result.set(batch.bytes, at + head.length);
  return result;
}

/** Everything of a ProduceRequest but its records, which may follow. */
export function encodeRequestHead(
  topic: string,
  topicId: number,
  producer: ProducerStamp | undefined,
  { unchanged, nextOffset, coversTopic }: AppendConditions,
): Uint8Array {
  const head = new ByteWriter(HEAP_ARRAY_BYTES).u8(PRODUCE_REQUEST_TOPIC_TAG).text(topic);
  if (nextOffset !== undefined)
    head.u8(PRODUCE_REQUEST_EXPECTED_NEXT_OFFSET_TAG).varint(nextOffset);
  if (topicId !== 0) head.u8(PRODUCE_REQUEST_TOPIC_ID_TAG).varint(topicId);
  if (coversTopic) head.u8(PRODUCE_REQUEST_COVERS_TOPIC_TAG).u8(1);
  if (producer !== undefined) {
    const stamp = new ByteWriter(HEAP_ARRAY_BYTES)
      .u8(PRODUCER_ID_TAG)
      .text(producer.id)
      .u8(PRODUCER_EPOCH_TAG)
      .varint(producer.epoch)
      .u8(PRODUCER_SEQUENCE_TAG)
      .varint(producer.sequence);
    head.u8(PRODUCE_REQUEST_PRODUCER_TAG).sized(stamp.finish());
  }
  if (unchanged !== undefined) {
    for (const key of unchanged.keys) head.u8(PRODUCE_REQUEST_UNCHANGED_KEYS_TAG).sized(key);
    head.u8(PRODUCE_REQUEST_UNCHANGED_SINCE_TAG).varint(unchanged.since);
  }
  return head.finish();
}

/** Writes the options of the record at `index` as a field of a ProduceRequest. */
export function writeOptions(request: ByteWriter, index: number, options: Uint8Array): void {
  const message = new ByteWriter(32).u8(RECORD_OPTIONS_INDEX_TAG).varint(index).raw(options);
  request.u8(PRODUCE_REQUEST_RECORD_OPTIONS_TAG).sized(message.bytes);
}
