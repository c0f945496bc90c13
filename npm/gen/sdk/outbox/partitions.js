// Generated from src/sdk/outbox/partitions.ts by "npm run generate -- code". Do not edit.
/** What the outbox needs for partitioned topics. */
import { formatCursor, parseCursor } from "../../base/cursor.js";
import { partitionName, partitionOfKey } from "../../base/partitions.js";
/** The first records of a batch that belong to one partition, with that partition's name as their topic. */
export function firstRun(batch, { partitionCount }) {
    const partitionOf = ({ key }) => partitionOfKey(key, partitionCount) ?? 0;
    const partition = partitionOf(batch.records[0]);
    const other = batch.records.findIndex((record) => partitionOf(record) !== partition);
    const count = other < 0 ? batch.records.length : other;
    return {
        topic: partitionName(batch.topic, partition),
        numbers: batch.numbers.slice(0, count),
        records: batch.records.slice(0, count),
    };
}
/**
 * Reads on from a saved cursor. A partition that has nothing there any more begins at its first record.
 * @param timeMs append time of the last record that was read. Another topic of this name is read from there
 */
export async function* readFromCursor(topic, options, saved, timeMs = -1) {
    for (let from = saved;;) {
        let last;
        try {
            for await (last of topic.read({ ...options, from }))
                yield last;
            return;
        }
        catch (thrown) {
            const { reason, metadata } = (thrown ?? {});
            if (reason === "TOPIC_REPLACED" && last === undefined) {
                return yield* topic.read({ ...options, from: new Date(timeMs + 1) });
            }
            if (reason !== "OFFSET_OUT_OF_RANGE")
                throw thrown;
            const { topicId, positions } = parseCursor(last?.cursor ?? from);
            const lost = positions.length === 1 ? 0 : Number(metadata?.["partition"]);
            if (positions[lost] === undefined)
                throw thrown;
            const kept = positions.map((position, at) => (at === lost ? undefined : position));
            from = formatCursor({ topicId, positions: kept, timeUs: 0 });
        }
    }
}
