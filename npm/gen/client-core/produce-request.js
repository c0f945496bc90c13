// Generated from src/client-core/produce-request.ts by "npm run generate -- code". Do not edit.
import { ByteWriter, varintSize, writeVarint } from "../base/bytes.js";
/** V8 keeps arrays of up to this size in its heap, where they are much cheaper to allocate. */
const HEAP_ARRAY_BYTES = 64;
/** The whole ProduceRequest with its length before it: the data of ProduceStreamRequest's `batches`. */
export function encodeRequest(batch, topic, topicId, producer, conditions = {}) {
    const head = encodeRequestHead(topic, topicId, producer, conditions);
    const bodyBytes = head.length + batch.bytes.length;
    const result = new Uint8Array(varintSize(bodyBytes) + bodyBytes);
    const at = writeVarint(result, 0, bodyBytes);
    result.set(head, at);
    result.set(batch.bytes, at + head.length);
    return result;
}
/** Everything of a ProduceRequest but its records, which may follow. */
export function encodeRequestHead(topic, topicId, producer, { unchanged, nextOffset, coversTopic }) {
    const head = new ByteWriter(HEAP_ARRAY_BYTES).u8(/* PRODUCE_REQUEST_TOPIC_TAG */ 0x0a).text(topic);
    if (nextOffset !== undefined)
        head.u8(/* PRODUCE_REQUEST_EXPECTED_NEXT_OFFSET_TAG */ 0x18).varint(nextOffset);
    if (topicId !== 0)
        head.u8(/* PRODUCE_REQUEST_TOPIC_ID_TAG */ 0x30).varint(topicId);
    if (coversTopic)
        head.u8(/* PRODUCE_REQUEST_COVERS_TOPIC_TAG */ 0x78).u8(1);
    if (producer !== undefined) {
        const stamp = new ByteWriter(HEAP_ARRAY_BYTES)
            .u8(/* PRODUCER_ID_TAG */ 0x0a)
            .text(producer.id)
            .u8(/* PRODUCER_EPOCH_TAG */ 0x10)
            .varint(producer.epoch)
            .u8(/* PRODUCER_SEQUENCE_TAG */ 0x18)
            .varint(producer.sequence);
        head.u8(/* PRODUCE_REQUEST_PRODUCER_TAG */ 0x22).sized(stamp.finish());
    }
    if (unchanged !== undefined) {
        for (const key of unchanged.keys)
            head.u8(/* PRODUCE_REQUEST_UNCHANGED_KEYS_TAG */ 0x52).sized(key);
        head.u8(/* PRODUCE_REQUEST_UNCHANGED_SINCE_TAG */ 0x58).varint(unchanged.since);
    }
    return head.finish();
}
/** Writes the options of the record at `index` as a field of a ProduceRequest. */
export function writeOptions(request, index, options) {
    const message = new ByteWriter(32).u8(/* RECORD_OPTIONS_INDEX_TAG */ 0x08).varint(index).raw(options);
    request.u8(/* PRODUCE_REQUEST_RECORD_OPTIONS_TAG */ 0x6a).sized(message.bytes);
}
