// Generated from src/client-core/partition-layout.ts by "npm run generate -- code". Do not edit.
/** The partitions that are called at the same time. A browser has only six connections to a server without TLS. */
export const CALLS_AT_ONCE = 4;
/** @param metadata of the error PARTITION_REQUIRED */
export function layoutOf(metadata) {
    return {
        topicId: Number(metadata["topicId"]),
        partitionCount: Number(metadata["partitionCount"]),
        isByKey: metadata["partitioning"] !== "client",
        ...(metadata["mayHaveGroups"] && { mayHaveGroups: true }),
    };
}
