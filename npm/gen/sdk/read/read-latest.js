// Generated from src/sdk/read/read-latest.ts by "npm run generate -- code". Do not edit.
import { ByteWriter } from "../../base/bytes.js";
import { partitionName, topicOfName } from "../../base/partitions.js";
import { ConsumedRecord } from "../../client-core/consumed-record.js";
import { contentsOf, decodePacked, FieldCursor, numberIn, optionalNumberIn, } from "../../client-core/wire.js";
import { LogError } from "../log-error.js";
import { Received } from "../values/values.js";
import { openNamed } from "./named-partition.js";
import { retrier } from "./retrier.js";
/** Of one call. */
const KEYS_MAX = 1_000;
/** @returns an item for each key @throws {LogError} */
export function readLatest(caller, { name: topic, partition, signal, onePartition }, keys) {
    const retry = retrier(caller, signal);
    return openNamed(topic, partition, async (name) => {
        let found = [];
        /** Later calls read the same snapshot, if the first one has read only one. */
        let snapshot;
        while (found.length < keys.length) {
            const some = keys.slice(found.length, found.length + KEYS_MAX);
            const request = encodeRequest(name, some, snapshot, onePartition).finish();
            try {
                const response = await retry(() => caller.calls.call("LogService/GetLatest", request, signal));
                const { items, only } = decodeResponse(response);
                if (found.length === 0)
                    snapshot = only;
                found.push(...items);
            }
            catch (thrown) {
                const reason = snapshot && thrown?.reason;
                // A deletion, compaction or retention has passed the snapshot.
                if (reason === "OFFSET_OUT_OF_RANGE")
                    found = [];
                else if (reason !== "WRONG_PARTITION" || onePartition)
                    throw thrown;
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
export function readOnce(calls, { name: topic, partition, signal }, extras, keys, bytesMax) {
    return openNamed(topic, partition, async (name) => {
        const request = encodeRequest(name, keys).u8(/* GET_LATEST_REQUEST_MAX_BYTES_TAG */ 0x40).varint(bytesMax);
        const method = "LogService/GetLatest";
        const response = await calls.call(method, request.finish(), signal, 0, undefined, extras);
        return decodeRecords(response, true);
    });
}
function encodeRequest(topic, keys, snapshot, onePartition) {
    const partition = snapshot?.partition;
    const name = partition === undefined ? topic : partitionName(topicOfName(topic), partition);
    const request = new ByteWriter().u8(/* GET_LATEST_REQUEST_TOPIC_TAG */ 0x0a).text(name);
    for (const key of keys)
        request.u8(/* GET_LATEST_REQUEST_KEYS_TAG */ 0x12).sized(key);
    if (onePartition)
        request.varint(/* GET_LATEST_REQUEST_ONE_PARTITION_NUMBER */ 20 * 8).u8(1);
    if (snapshot !== undefined) {
        request.u8(/* GET_LATEST_REQUEST_READ_OFFSET_TAG */ 0x18).varint(snapshot.readOffset);
        request.u8(/* GET_LATEST_REQUEST_TOPIC_ID_TAG */ 0x30).varint(snapshot.topicId);
    }
    return request;
}
/** @param areCopies the records are no views of the response */
function decodeRecords(response, areCopies = false) {
    const partition = optionalNumberIn(response, /* GET_LATEST_RESPONSE_PARTITION_TAG */ 0x70);
    const [decoded, result, field] = [new ConsumedRecord(), new FieldCursor(), new FieldCursor()];
    const records = [];
    for (result.reset(response); result.next();) {
        if (result.tag !== /* GET_LATEST_RESPONSE_RESULTS_TAG */ 0x0a)
            continue;
        let record;
        for (field.reset(response, result.start, result.end); field.next();) {
            if (field.tag !== /* LATEST_RECORD_RECORD_TAG */ 0x0a)
                continue;
            const { start, end } = field;
            if (areCopies)
                decoded.decode(response.slice(start, end), 0, end - start);
            else
                decoded.decode(response, start, end);
            record = new Received(decoded, decoded.partition ?? partition);
        }
        records.push(record);
    }
    return records;
}
/** A response has as many results as fit. @returns those, and the snapshot if there is only one */
function decodeResponse(response) {
    const several = contentsOf(response, /* GET_LATEST_RESPONSE_SNAPSHOTS_TAG */ 0x7a);
    const only = several.length > 0
        ? undefined
        : {
            partition: optionalNumberIn(response, /* GET_LATEST_RESPONSE_PARTITION_TAG */ 0x70),
            topicId: numberIn(response, /* GET_LATEST_RESPONSE_TOPIC_ID_TAG */ 0x20),
            readOffset: numberIn(response, /* GET_LATEST_RESPONSE_READ_OFFSET_TAG */ 0x10),
        };
    const ofAll = only ? [only] : [];
    const items = decodeRecords(response).map((record) => ({ record, snapshots: ofAll }));
    for (const message of several) {
        const snapshot = {
            partition: numberIn(message, /* PARTITION_SNAPSHOT_PARTITION_TAG */ 0x08),
            topicId: numberIn(message, /* PARTITION_SNAPSHOT_TOPIC_ID_TAG */ 0x10),
            readOffset: numberIn(message, /* PARTITION_SNAPSHOT_READ_OFFSET_TAG */ 0x18),
        };
        const numbers = contentsOf(message, /* PARTITION_SNAPSHOT_KEY_NUMBERS_TAG */ 0x22).flatMap(decodePacked);
        if (numbers.length === 0)
            ofAll.push(snapshot);
        for (const item of numbers.flatMap((at) => items[at] ?? []))
            item.snapshots = [snapshot];
    }
    if (items.length > 0)
        return { items, only };
    throw new LogError("Cannot read the latest records: the response has no results", {
        code: "internal",
    });
}
