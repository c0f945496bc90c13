import { allPartitions } from "../../base/partitions.ts";
import { operation, TO_LEADER, type TopicRequest } from "../operation.ts";
import { PartitionSweep } from "./partition-sweep.ts";

interface KeysRequest extends TopicRequest {
  readonly keys: readonly Uint8Array[];
}

/** Finds the partitions of a topic in which a deletion of these keys has work. The front end adds what it deletes to the rule. */
export const FIND_KEY_PARTITIONS = operation(
  { ...TO_LEADER, isWrite: false, targetOf: () => undefined },
  async ({ view }, { keys, topic }: KeysRequest, context) => {
    const partitions = allPartitions(view.partitioned(topic)?.partitionCount ?? 0);
    const found = await new PartitionSweep(view.transactions, topic, context).find(
      partitions,
      keys,
    );
    return partitions.filter((partition) => found.has(partition));
  },
);
