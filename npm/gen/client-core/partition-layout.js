// Generated from src/client-core/partition-layout.ts by "npm run generate -- code". Do not edit.
/** @param metadata of the error PARTITION_REQUIRED */
export function layoutOf(metadata) {
    return {
        topicId: Number(metadata["topicId"]),
        partitionCount: Number(metadata["partitionCount"]),
        isByKey: metadata["partitioning"] !== "client",
        ...(metadata["mayHaveGroups"] && { mayHaveGroups: true }),
    };
}
