/** The partitions that are called at the same time. A browser has only six connections to a server without TLS. */
export const CALLS_AT_ONCE = 4;

/** What the metadata of PARTITION_REQUIRED says about a topic. */
export interface PartitionLayout {
  readonly topicId: number;
  readonly partitionCount: number;
  /** The hash of a key determines its partition. Otherwise clients choose. */
  readonly isByKey: boolean;
  /** The topic has a consumer group with a limit, which is divided among its partitions. */
  readonly mayHaveGroups?: true;
  /** The same, as of the latest acknowledgement. */
  hasLimitedGroup?: boolean;
}

/** @param metadata of the error PARTITION_REQUIRED */
export function layoutOf(metadata: Readonly<Record<string, string>>): PartitionLayout {
  return {
    topicId: Number(metadata["topicId"]),
    partitionCount: Number(metadata["partitionCount"]),
    isByKey: metadata["partitioning"] !== "client",
    ...(metadata["mayHaveGroups"] && { mayHaveGroups: true }),
  };
}
