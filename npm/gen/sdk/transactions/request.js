// Generated from src/sdk/transactions/request.ts by "npm run generate -- code". Do not edit.
/** Encodes the request of TransactionService.Commit, and decodes its response. */
import { ByteWriter } from "../../base/bytes.js";
import { randomId } from "../../client-core/random.js";
import { contentsOf, encodePacked, numberIn, optionalNumberIn } from "../../client-core/wire.js";
export function idOf({ options }) {
    const [id] = options ? contentsOf(options, /* RECORD_OPTIONS_ID_TAG */ 0x12) : [];
    return id && new TextDecoder("utf-8", { ignoreBOM: true }).decode(id);
}
/** The result of each output. It is empty if the response has none, as after an earlier attempt that was committed. */
export function decodeResults(response, outputs) {
    const items = contentsOf(response, /* COMMIT_RESPONSE_RECORDS_TAG */ 0x1a);
    const sent = itemsOf(outputs).flatMap((item) => item.outputs);
    if (items.length !== sent.length)
        return new Map();
    return new Map(items.map((item, at) => [sent[at], decodeResult(item)]));
}
function decodeResult(item) {
    const partition = optionalNumberIn(item, /* COMMITTED_RECORD_PARTITION_TAG */ 0x08);
    const isDuplicate = numberIn(item, /* COMMITTED_RECORD_DUPLICATE_TAG */ 0x18) === 1;
    return { offset: numberIn(item, /* COMMITTED_RECORD_OFFSET_TAG */ 0x10), partition, isDuplicate };
}
/** The request gets a new ID. */
export function encodeCommit({ outputs, conditions, expectations, settlement, skipsDuplicates, }) {
    const request = new ByteWriter().u8(/* COMMIT_REQUEST_ID_TAG */ 0x0a).text(randomId());
    if (settlement)
        request.u8(/* COMMIT_REQUEST_SETTLEMENT_TAG */ 0x2a).sized(encodeSettlement(settlement));
    if (skipsDuplicates)
        request.u8(/* COMMIT_REQUEST_SKIP_DUPLICATES_TAG */ 0x38).u8(1);
    for (const item of itemsOf(outputs))
        request.u8(/* COMMIT_REQUEST_APPENDS_TAG */ 0x1a).sized(encodeAppend(item));
    for (const item of encodeConditions(conditions))
        request.u8(/* COMMIT_REQUEST_CONDITIONS_TAG */ 0x22).sized(item.bytes);
    for (const name of new Set(expectations.map((one) => one.name)))
        request.u8(/* COMMIT_REQUEST_EXPECTATIONS_TAG */ 0x42).sized(encodeExpectations(name, expectations));
    return request.finish();
}
/** Encodes those of one topic or partition. */
function encodeExpectations(name, expectations) {
    const item = new ByteWriter().u8(/* KEY_EXPECTATION_TOPIC_TAG */ 0x0a).text(name);
    for (const { key, lastOffset } of expectations.filter((one) => one.name === name)) {
        const expected = new ByteWriter().u8(/* EXPECTED_KEY_KEY_TAG */ 0x0a).sized(key);
        if (lastOffset !== null)
            expected.u8(/* EXPECTED_KEY_LAST_OFFSET_TAG */ 0x10).varint(lastOffset);
        item.u8(/* KEY_EXPECTATION_KEYS_TAG */ 0x1a).sized(expected.bytes);
    }
    return item.bytes;
}
/** A record joins the last item of its name, unless a later item may have records of the same partition. */
function itemsOf(outputs) {
    const items = [];
    for (const output of outputs) {
        const { topic, name } = output;
        const item = items.findLast((other) => mayOverlap(other, topic, name));
        if (item?.name === name)
            item.outputs.push(output);
        else
            items.push({ topic, name, outputs: [output] });
    }
    return items;
}
function encodeAppend({ name, outputs }) {
    const writer = new ByteWriter().u8(/* TRANSACTION_APPEND_TOPIC_TAG */ 0x0a).text(name);
    for (const [index, { bytes, options }] of outputs.entries()) {
        writer.u8(/* TRANSACTION_APPEND_RECORDS_TAG */ 0x12).raw(bytes);
        if (!options?.length)
            continue;
        const message = new ByteWriter().u8(/* RECORD_OPTIONS_INDEX_TAG */ 0x08).varint(index).raw(options);
        writer.u8(/* TRANSACTION_APPEND_RECORD_OPTIONS_TAG */ 0x22).sized(message.bytes);
    }
    return writer.bytes;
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
