// Generated from src/sdk/read/named-partition.ts by "npm run generate -- code". Do not edit.
import { partitionName } from "../../base/partitions.js";
import { toCount } from "../input.js";
/** Calls `open` with the name of the partition that the caller has chosen, or else with that of the topic. */
export async function openNamed(topic, partition, open) {
    if (partition === undefined)
        return await open(topic);
    try {
        return await open(partitionName(topic, toCount(partition, "partition")));
    }
    catch (thrown) {
        // The only partition of a topic has the topic's own name.
        if (partition > 0 || thrown?.reason !== "TOPIC_NOT_FOUND")
            throw thrown;
        return await open(topic);
    }
}
