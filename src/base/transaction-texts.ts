/* What the CLI and the console both say about transactions. */
import { printFirst } from "./text.ts";

export const ABORT_WARNING =
  "An abort discards the transaction's records in all topics, and fences its producer. If a Flink job has completed the checkpoint of this transaction, it will not write the records again, and they are lost.";

/** Names the partitions that a list of transactions could not reach; undefined if there are none. */
export function describeUnreached(list: {
  readonly unknownPartitionCount: number;
  readonly unknownPartitions: readonly string[];
}): string | undefined {
  if (list.unknownPartitionCount === 0) return undefined;
  const names = printFirst(list.unknownPartitions, list.unknownPartitionCount);
  return `The open transactions of ${names} are unknown, because no leader has responded`;
}
