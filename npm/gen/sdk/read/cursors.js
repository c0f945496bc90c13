// Generated from src/sdk/read/cursors.ts by "npm run generate -- code". Do not edit.
/** Checks the cursors that programs pass to reads. */
import { parseCursor } from "../../base/cursor.js";
import { partitionWithId } from "../../base/partitions.js";
import { layoutOf } from "../../client-core/partition-layout.js";
import { read } from "../../client-core/reader.js";
import { invalid } from "../input.js";
import { LogError } from "../log-error.js";
import { partitionRequired } from "../partition-errors.js";
const SHOWN_CHARACTERS_MAX = 40;
/** @param option its name @throws {TypeError} */
export function toCursor(text, option) {
    const cursor = parseCursor(text);
    if (cursor !== undefined)
        return cursor;
    throw invalid(text.slice(0, SHOWN_CHARACTERS_MAX), option, "the whole cursor of a record");
}
/**
 * Makes sure that a cursor covers all partitions of this topic.
 * @returns how the topic is partitioned, and the partition of the read's key if the server has selected one
 */
export async function checkCursor(reading, cursor) {
    const probe = { ...reading, topicId: cursor.topicId, start: { lastRecords: 0 } };
    try {
        for await (const { partition } of read(probe)) {
            if (partition !== undefined && partition < cursor.positions.length)
                return { isByKey: true, keyed: partition };
            break;
        }
    }
    catch (thrown) {
        if (!(thrown instanceof LogError))
            throw thrown;
        if (!hasLayout(thrown))
            throw thrown.reason === "TOPIC_REPLACED" ? replaced(reading.topic) : thrown;
        const { topicId, partitionCount, isByKey } = layoutOf(thrown.metadata);
        if (topicId === cursor.topicId && partitionCount === cursor.positions.length)
            return { isByKey };
    }
    throw replaced(reading.topic);
}
/** True if the server asks for a partition, and not because the topic has grown. */
export function hasLayout({ reason, metadata }) {
    return reason === "PARTITION_REQUIRED" && metadata["grownFrom"] === undefined;
}
/** The error for a cursor of one partition with this ID. @param required the server has asked for a partition */
export function notCovered(topic, id, required) {
    const layout = layoutOf(required.metadata);
    const own = partitionWithId(id, layout.topicId, layout.partitionCount);
    // The ID of a partition is below that of its topic if the topic has grown since.
    if (own === undefined && id >= layout.topicId)
        return replaced(topic);
    const advice = `the cursor covers only one, so pass { partition: ${own ?? "N"} }`;
    return partitionRequired(topic, layout, "resume the read", advice);
}
function replaced(topic) {
    const message = `Cannot resume the read of topic "${topic}": the cursor belongs to another topic, or to an earlier one of this name`;
    return new LogError(message, {
        code: "not_found",
        reason: "TOPIC_REPLACED",
        metadata: { topic },
    });
}
