// Generated from src/sdk/transactions/request.ts by "npm run generate -- code". Do not edit.
/** Encodes the request of TransactionService.Commit. */
import { ByteWriter } from "../../base/bytes.js";
import { randomId } from "../../client-core/random.js";
import { encodePacked } from "../../client-core/wire.js";
/** The request gets a new ID. */
export function encodeCommit({ outputs, conditions, settlement }) {
    const request = new ByteWriter().u8(/* COMMIT_REQUEST_ID_TAG */ 0x0a).text(randomId());
    if (settlement)
        request.u8(/* COMMIT_REQUEST_SETTLEMENT_TAG */ 0x2a).sized(encodeSettlement(settlement));
    for (const item of encodeAppends(outputs))
        request.u8(/* COMMIT_REQUEST_APPENDS_TAG */ 0x1a).sized(item.bytes);
    for (const item of encodeConditions(conditions))
        request.u8(/* COMMIT_REQUEST_CONDITIONS_TAG */ 0x22).sized(item.bytes);
    return request.finish();
}
/** A record joins the last item of its name, unless a later item may have records of the same partition. */
function encodeAppends(outputs) {
    const items = [];
    for (const { topic, name, bytes, options } of outputs) {
        let item = items.findLast((other) => mayOverlap(other, topic, name));
        if (item?.name !== name) {
            const writer = new ByteWriter().u8(/* TRANSACTION_APPEND_TOPIC_TAG */ 0x0a).text(name);
            item = { topic, name, writer, count: 0 };
            items.push(item);
        }
        item.writer.u8(/* TRANSACTION_APPEND_RECORDS_TAG */ 0x12).raw(bytes);
        if (options?.length) {
            const message = new ByteWriter().u8(/* RECORD_OPTIONS_INDEX_TAG */ 0x08).varint(item.count).raw(options);
            item.writer.u8(/* TRANSACTION_APPEND_RECORD_OPTIONS_TAG */ 0x22).sized(message.bytes);
        }
        item.count += 1;
    }
    return items.map(({ writer }) => writer);
}
/** Whether an output may go to `name`, which is `topic` or one of its partitions. */
export function mayOverlap(output, topic, name) {
    return output.topic === topic && (output.name === name || [output.name, name].includes(topic));
}
function encodeConditions(conditions) {
    const items = new Map();
    for (const { name, topicId, since, key } of conditions) {
        const snapshot = `${name} ${topicId} ${since}`;
        let item = items.get(snapshot);
        if (item === undefined) {
            item = new ByteWriter().u8(/* KEY_CONDITION_TOPIC_TAG */ 0x0a).text(name);
            item.u8(/* KEY_CONDITION_TOPIC_ID_TAG */ 0x10).varint(topicId);
            items.set(snapshot, item.u8(/* KEY_CONDITION_UNCHANGED_SINCE_TAG */ 0x20).varint(since));
        }
        item.u8(/* KEY_CONDITION_KEYS_TAG */ 0x1a).sized(key);
    }
    return items.values();
}
function encodeSettlement(settlement) {
    const delivery = new ByteWriter();
    delivery.u8(/* SETTLED_DELIVERY_DELIVERY_ID_TAG */ 0x08).varint(Number(settlement.deliveryId));
    delivery.u8(/* SETTLED_DELIVERY_OFFSETS_TAG */ 0x12).sized(encodePacked(settlement.offsets));
    delivery.u8(/* SETTLED_DELIVERY_EARLIER_OFFSETS_TAG */ 0x1a).sized(encodePacked(settlement.earlierOffsets));
    const writer = new ByteWriter().u8(/* TRANSACTION_SETTLEMENT_TOPIC_TAG */ 0x0a).text(settlement.name);
    writer.u8(/* TRANSACTION_SETTLEMENT_TOPIC_ID_TAG */ 0x10).varint(settlement.topicId);
    writer.u8(/* TRANSACTION_SETTLEMENT_GROUP_TAG */ 0x1a).text(settlement.group);
    return writer.u8(/* TRANSACTION_SETTLEMENT_DELIVERIES_TAG */ 0x22).sized(delivery.bytes).bytes;
}
