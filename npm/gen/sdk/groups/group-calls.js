// Generated from src/sdk/groups/group-calls.ts by "npm run generate -- code". Do not edit.
import { ByteReader, ByteWriter, EMPTY_BYTES } from "../../base/bytes.js";
import { parsePartitionName } from "../../base/partitions.js";
import { Semaphore } from "../../base/semaphore.js";
import { ConsumedRecord } from "../../client-core/consumed-record.js";
import { lengthOf } from "../../client-core/group-member.js";
import { idempotencyKeyOf, originOf, } from "../../client-core/idempotency-key.js";
import { contentsOf, encodeDuration, encodePacked, FieldCursor, int64At, numberIn, textIn, } from "../../client-core/wire.js";
import { Received } from "../values/values.js";
const RECEIVED = {
    records: /* RECEIVE_RESPONSE_RECORDS_TAG */ 0x0a,
    deliveryId: /* RECEIVE_RESPONSE_DELIVERY_ID_TAG */ 0x10,
    attemptsMax: /* RECEIVE_RESPONSE_MAX_ATTEMPTS_TAG */ 0x58,
    decodeGrace: /* RECEIVE_RESPONSE_DECODE_GRACE_TAG */ 0x6a,
    asideBlocksKey: /* RECEIVE_RESPONSE_ASIDE_BLOCKS_KEY_TAG */ 0x70,
    fencingScope: /* RECEIVE_RESPONSE_FENCING_SCOPE_TAG */ 0x2a,
    originalName: /* RECEIVE_RESPONSE_ORIGINAL_NAME_TAG */ 0x62,
    inherited: /* RECEIVE_RESPONSE_INHERITED_NUMBER */ 19 * 8 + 2,
    topicId: /* RECEIVE_RESPONSE_TOPIC_ID_TAG */ 0x48,
    lease: /* RECEIVE_RESPONSE_LEASE_ENDS_AFTER_TAG */ 0x1a,
    lostCount: /* RECEIVE_RESPONSE_LOST_COUNT_TAG */ 0x38,
    canceled: /* RECEIVE_RESPONSE_CANCELED_OFFSETS_TAG */ 0x7a,
};
const SETTLED = {
    lease: /* SETTLE_RESPONSE_LEASE_ENDS_AFTER_TAG */ 0x0a,
    lostCount: /* SETTLE_RESPONSE_LOST_COUNT_TAG */ 0x18,
    canceled: /* SETTLE_RESPONSE_CANCELED_OFFSETS_TAG */ 0x22,
};
/**
 * Each call in flight takes a connection, and Bun has 256 for a whole process. The limit applies to each partition, so that
 * one without a leader holds up no other.
 */
const CALLS_MAX = 32;
/** The calls of one worker's members with `fetch`. */
export function groupCalls(calls) {
    /** The server ends a long poll when its token expires. The token function may have a newer one by then. */
    const poll = (...args) => calls.call(...args).catch((thrown) => {
        if (calls.failureOf(thrown).reason !== "CREDENTIALS_EXPIRED")
            throw thrown;
        return calls.call(...args);
    });
    const turns = new Map();
    const inTurn = async (partition, call) => {
        const queue = turns.get(partition) ?? { semaphore: new Semaphore(CALLS_MAX) };
        turns.set(partition, queue);
        const { lastTimeout } = queue;
        const release = await queue.semaphore.take(1);
        try {
            // A timeout also fails the calls that have waited behind it. Otherwise their timeouts would add up.
            if (queue.lastTimeout !== lastTimeout)
                throw queue.lastTimeout;
            return await call();
        }
        catch (thrown) {
            if (calls.failureOf(thrown).code === "deadline_exceeded")
                queue.lastTimeout = thrown;
            throw thrown;
        }
        finally {
            release();
        }
    };
    return {
        async receive(request, { signal, onSend }) {
            const body = encodeSettleCall(request)
                .u8(/* RECEIVE_REQUEST_MAX_RECORDS_TAG */ 0x38)
                .varint(request.maxRecords);
            const waitMs = lengthOf(request.wait);
            body.u8(/* RECEIVE_REQUEST_WAIT_TAG */ 0x4a).sized(encodeDuration(waitMs));
            body.varint(/* RECEIVE_REQUEST_ONE_PARTITION_NUMBER */ 20 << 3).u8(1);
            const method = "GroupService/Receive";
            const answer = await inTurn(request.topic, () => poll(method, body.finish(), signal, waitMs, onSend));
            return decodeAnswer(answer, RECEIVED, request.topic);
        },
        async settle(request) {
            const body = encodeSettleCall(request).finish();
            const answer = await inTurn(request.topic, () => calls.call("GroupService/Settle", body));
            return decodeAnswer(answer, SETTLED, request.topic);
        },
        async findReadyPartitions({ topic, group, member, wait }, { signal }) {
            const waitMs = lengthOf(wait);
            const body = new ByteWriter().u8(/* FIND_READY_PARTITIONS_REQUEST_TOPIC_TAG */ 0x0a).text(topic);
            body.u8(/* FIND_READY_PARTITIONS_REQUEST_GROUP_TAG */ 0x12).text(group);
            body.u8(/* FIND_READY_PARTITIONS_REQUEST_MEMBER_TAG */ 0x22).text(member);
            body.u8(/* FIND_READY_PARTITIONS_REQUEST_WAIT_TAG */ 0x4a).sized(encodeDuration(waitMs));
            const method = "GroupService/FindReadyPartitions";
            return decodeReady(await poll(method, body.finish(), signal, waitMs));
        },
    };
}
function decodePacked(packed) {
    const numbers = [];
    for (const reader = new ByteReader(packed); reader.remaining > 0;)
        numbers.push(reader.varint());
    return numbers;
}
function decodeReady(answer) {
    const readyPartitions = contentsOf(answer, /* FIND_READY_PARTITIONS_RESPONSE_READY_PARTITIONS_TAG */ 0x0a).flatMap(decodePacked);
    const unavailable = contentsOf(answer, /* FIND_READY_PARTITIONS_RESPONSE_UNAVAILABLE_PARTITIONS_TAG */ 0x12);
    const unavailablePartitions = unavailable.map((message) => ({
        partition: numberIn(message, /* UNAVAILABLE_PARTITION_PARTITION_TAG */ 0x08),
        reason: textIn(message, /* UNAVAILABLE_PARTITION_REASON_TAG */ 0x12),
        error: textIn(message, /* UNAVAILABLE_PARTITION_ERROR_TAG */ 0x1a),
    }));
    return { readyPartitions, unavailablePartitions };
}
/** Encodes a SettleRequest. A ReceiveRequest has the same fields with the same tags, and more. */
function encodeSettleCall(request) {
    const writer = new ByteWriter()
        .u8(/* SETTLE_REQUEST_TOPIC_TAG */ 0x0a)
        .text(request.topic)
        .u8(/* SETTLE_REQUEST_GROUP_TAG */ 0x12)
        .text(request.group);
    writer
        .u8(/* SETTLE_REQUEST_MEMBER_TAG */ 0x1a)
        .text(request.member)
        .u8(/* SETTLE_REQUEST_SEQUENCE_TAG */ 0x20)
        .varint(Number(request.sequence));
    for (const settlement of request.settlements) {
        writer.u8(/* SETTLE_REQUEST_SETTLEMENTS_TAG */ 0x2a).sized(encodeSettlement(settlement));
    }
    return writer;
}
function encodeSettlement({ deliveryId, offsets, outcome, reason = "", delay, }) {
    const writer = new ByteWriter().u8(/* SETTLEMENT_DELIVERY_ID_TAG */ 0x08).varint(Number(deliveryId));
    writer
        .u8(/* SETTLEMENT_OFFSETS_TAG */ 0x12)
        .sized(encodePacked(offsets.map(Number)))
        .u8(/* SETTLEMENT_OUTCOME_TAG */ 0x18)
        .varint(outcome);
    if (delay !== undefined)
        writer.u8(/* SETTLEMENT_DELAY_TAG */ 0x22).sized(encodeDuration(lengthOf(delay)));
    return writer.u8(/* SETTLEMENT_REASON_TAG */ 0x2a).text(reason.toWellFormed()).finish();
}
function decodeAnswer(answer, tags, topic) {
    const partition = parsePartitionName(topic)?.partition;
    const messages = [];
    let name = topic;
    const inherited = [];
    let deliveryId = 0n;
    let leaseEndsAfter = decodeDuration(EMPTY_BYTES);
    let lostCount = 0;
    const canceledOffsets = [];
    const rules = {
        attemptsMax: 0,
        decodeGraceMs: 0,
        asideBlocksKey: false,
        hasTotalOrder: false,
        topicId: 0,
    };
    const field = new FieldCursor();
    field.reset(answer);
    while (field.next()) {
        const content = () => answer.subarray(field.start, field.end);
        if (field.tag === tags.records)
            messages.push(content());
        else if (field.tag === tags.deliveryId)
            deliveryId = int64At(answer, field);
        else if (field.tag === tags.lease)
            leaseEndsAfter = decodeDuration(content());
        else if (field.tag === tags.lostCount)
            lostCount = field.safeInteger();
        else if (field.tag === tags.canceled)
            canceledOffsets.push(...decodePacked(content()).map(BigInt));
        else if (field.tag === tags.attemptsMax)
            rules.attemptsMax = field.safeInteger();
        else if (field.tag === tags.topicId)
            rules.topicId = field.safeInteger();
        else if (field.tag === tags.fencingScope)
            rules.hasTotalOrder = true;
        else if (field.tag === tags.decodeGrace)
            rules.decodeGraceMs = lengthOf(decodeDuration(content()));
        else if (field.tag === tags.asideBlocksKey)
            rules.asideBlocksKey = field.safeInteger() !== 0;
        else if (field.tag === tags.originalName)
            name = new TextDecoder().decode(content());
        else if (field.tag === tags.inherited)
            inherited.push(decodeInherited(content()));
    }
    const records = messages.map((message) => decodeRecord(message, name, partition, rules, inherited));
    return { records, deliveryId, leaseEndsAfter, lostCount, canceledOffsets };
}
function decodeInherited(message) {
    return {
        endOffset: numberIn(message, /* INHERITED_OFFSETS_END_OFFSET_TAG */ 0x08),
        partition: numberIn(message, /* INHERITED_OFFSETS_PARTITION_TAG */ 0x10),
        originalName: textIn(message, /* INHERITED_OFFSETS_ORIGINAL_NAME_TAG */ 0x1a),
    };
}
function decodeRecord(message, topic, partition, rules, inherited) {
    const record = new ConsumedRecord();
    let attempt = 0;
    const field = new FieldCursor();
    field.reset(message);
    while (field.next()) {
        if (field.tag === /* RECEIVED_RECORD_RECORD_TAG */ 0x0a)
            record.decode(message, field.start, field.end);
        else if (field.tag === /* RECEIVED_RECORD_ATTEMPT_TAG */ 0x10)
            attempt = field.safeInteger();
    }
    const received = new Received(record, partition);
    const origin = originOf(inherited, received.originalOffset ?? record.offset);
    if (origin)
        received.originalPartition = origin.partition;
    return {
        record: { offset: BigInt(record.offset) },
        received,
        attempt,
        rules,
        lane: undefined,
        idempotencyKey: idempotencyKeyOf(originOf(inherited, record.offset)?.originalName ?? topic, record),
    };
}
function decodeDuration(message) {
    const duration = { seconds: 0n, nanos: 0 };
    const field = new FieldCursor();
    field.reset(message);
    while (field.next()) {
        if (field.tag === /* DURATION_SECONDS_TAG */ 0x08)
            duration.seconds = int64At(message, field);
        else if (field.tag === /* DURATION_NANOS_TAG */ 0x10)
            duration.nanos = field.safeInteger();
    }
    return duration;
}
