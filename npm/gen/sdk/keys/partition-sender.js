// Generated from src/sdk/keys/partition-sender.ts by "npm run generate -- code". Do not edit.
/** What `transact` needs on partitioned topics. This code is loaded on first use. */
import { partitionIdOf, partitionOfKey } from "../../base/partitions.js";
import { placeOf } from "../append/placement.js";
import { keysSpanPartitions, wrongPartition } from "../partition-errors.js";
/**
 * The producer for the records that a `transact` has decided on.
 * @param isNamed the caller has chosen the partition
 * @returns undefined if a split has moved a key since it was read
 * @throws {LogError} if a record belongs to another partition than the keys that were read
 */
export async function senderFor(appender, { partition = 0, topicId }, keys, records, isNamed) {
    const layouts = await appender.layouts();
    let layout = await layouts.current();
    // A partition keeps its ID when its topic grows and gets a higher one.
    if (topicId >= layout.topicId && partitionIdOf(layout.topicId, partition) !== topicId) {
        appender.router.retire(layout);
        layout = await layouts.current();
    }
    const { isByKey, partitionCount } = layout;
    const hasMoved = (key) => (partitionOfKey(key, partitionCount) ?? partition) !== partition;
    if (isByKey && !isNamed && topicId < layout.topicId && keys.some(hasMoved))
        return undefined;
    const { name } = appender.sender.topic;
    for (const record of isByKey ? records : []) {
        const placed = placeOf(record, partitionCount);
        if (placed === undefined || placed.partition === partition)
            continue;
        const selector = keys[0];
        if (!isNamed)
            throw keysSpanPartitions(name, partitionCount, { selector, partition }, placed);
        if (typeof placed.selector !== "string")
            throw wrongPartition(name, placed, partition);
    }
    return appender.router.queueOf(layout, partition).sender;
}
