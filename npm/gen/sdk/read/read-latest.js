// Generated from src/sdk/read/read-latest.ts by "npm run generate -- code". Do not edit.
import { ByteWriter } from "../../base/bytes.js";
import { partitionName, topicOfName } from "../../base/partitions.js";
import { ConsumedRecord } from "../../client-core/consumed-record.js";
import { FieldCursor } from "../../client-core/wire.js";
import { LogError } from "../log-error.js";
import { Received } from "../values/values.js";
import { retrier } from "./retrier.js";
/** Of one call. */
const KEYS_MAX = 1_000;
/** @param where the topic or partition, if it is not that of the sender @throws {LogError} */
export async function readLatest(sender, keys, signal, { name, topicId } = { name: sender.topic.name, topicId: 0 }) {
    const { calls } = sender;
    const latest = {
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
            await retry(async () => addAnswer(latest, await calls.call("LogService/GetLatest", request, signal)));
        }
        catch (thrown) {
            const isOutdated = thrown instanceof LogError && thrown.reason === "OFFSET_OUT_OF_RANGE";
            if (!isOutdated || latest.readOffset === undefined)
                throw thrown;
            // A deletion, compaction or retention has passed the snapshot.
            Object.assign(latest, { records: [], timesUs: [], readOffset: undefined });
        }
    }
    return latest;
}
function encodeRequest(topic, keys, { records, readOffset, topicId, partition }) {
    const name = partition === undefined ? topic : partitionName(topicOfName(topic), partition);
    const request = new ByteWriter().u8(/* GET_LATEST_REQUEST_TOPIC_TAG */ 0x0a).text(name);
    const first = records.length;
    for (const key of keys.slice(first, first + KEYS_MAX))
        request.u8(/* GET_LATEST_REQUEST_KEYS_TAG */ 0x12).sized(key);
    if (readOffset !== undefined)
        request.u8(/* GET_LATEST_REQUEST_READ_OFFSET_TAG */ 0x18).varint(readOffset);
    if (topicId !== 0)
        request.u8(/* GET_LATEST_REQUEST_TOPIC_ID_TAG */ 0x30).varint(topicId);
    return request.finish();
}
/** An answer has as many results as fit. */
function addAnswer(latest, answer) {
    const found = [];
    const field = new FieldCursor();
    field.reset(answer);
    while (field.next()) {
        if (field.tag === /* GET_LATEST_RESPONSE_RESULTS_TAG */ 0x0a)
            found.push(recordIn(answer, field));
        else if (field.tag === /* GET_LATEST_RESPONSE_PARTITION_TAG */ 0x70)
            latest.partition = field.safeInteger();
        else if (field.tag === /* GET_LATEST_RESPONSE_READ_OFFSET_TAG */ 0x10)
            latest.readOffset = field.safeInteger();
        else if (field.tag === /* GET_LATEST_RESPONSE_TOPIC_ID_TAG */ 0x20)
            latest.topicId = field.safeInteger();
    }
    for (const record of found) {
        latest.records.push(record && new Received(record, latest.partition));
        latest.timesUs.push(record?.appendTimeUs ?? 0);
    }
    latest.readOffset ??= 0;
    if (found.length > 0)
        return;
    throw new LogError("Cannot read the latest records: the response has no results", {
        code: "internal",
    });
}
function recordIn(answer, { start, end }) {
    const field = new FieldCursor();
    field.reset(answer, start, end);
    while (field.next()) {
        if (field.tag !== /* LATEST_RECORD_RECORD_TAG */ 0x0a)
            continue;
        const record = new ConsumedRecord();
        record.decode(answer, field.start, field.end);
        return record;
    }
    return undefined;
}
