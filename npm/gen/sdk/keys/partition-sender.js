// Generated from src/sdk/keys/partition-sender.ts by "npm run generate -- code". Do not edit.
/** What `transact` needs on partitioned topics. This code is loaded on first use. */
import { partitionIdOf } from "../../base/partitions.js";
import { placeOf } from "../append/placement.js";
import { keysSpanPartitions, wrongPartition } from "../partition-errors.js";
/**
 * The producer for the records that a `transact` has decided on.
 * @param isNamed the caller has chosen the partition
 * @throws {LogError} if a record belongs to another partition than the keys that were read
 */
export async function senderFor(appender, { partition = 0, topicId }, keys, records, isNamed) {
    const layouts = await appender.layouts();
    let layout = await layouts.current();
    // A partition keeps its ID when its topic grows and gets a higher one.
    const mayBeOlder = !layout.isByKey && topicId < layout.topicId;
    if (!mayBeOlder && partitionIdOf(layout.topicId, partition) !== topicId) {
        appender.router.retire(layout);
        layout = await layouts.current();
    }
    const { name } = appender.sender.topic;
    for (const record of layout.isByKey ? records : []) {
        const placed = placeOf(record, layout.partitionCount);
        if (placed === undefined || placed.partition === partition)
            continue;
        const selector = keys[0];
        if (!isNamed)
            throw keysSpanPartitions(name, layout.partitionCount, { selector, partition }, placed);
        if (typeof placed.selector !== "string")
            throw wrongPartition(name, placed, partition);
    }
    return appender.router.queueOf(layout, partition).sender;
}
