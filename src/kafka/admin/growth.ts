import { hasReason } from "../../base/errors.ts";
import { KafkaError } from "../../base/kafka-errors.ts";
import { ADD_PARTITIONS } from "../../service/topics.ts";
import { resolveTopic } from "../addressing.ts";
import type { KafkaCall } from "../call.ts";
import type { CreatePartitionsRequest } from "../gen/messages.ts";
import { type AdminOptions, change } from "./items.ts";

/** Serves one topic of CreatePartitions. */
export function addPartitions(
  outer: KafkaCall,
  { name, count, assignments }: CreatePartitionsRequest["topics"][number],
  { remoteTopics }: AdminOptions,
  validateOnly: boolean,
): Promise<void> {
  return change(outer, "CreatePartitions", async (call) => {
    if (assignments !== null && assignments.length > 0) {
      const message = "proglog places replicas itself; give only the number of partitions";
      throw new KafkaError("INVALID_REPLICA_ASSIGNMENT", "FIELD_INVALID", message);
    }
    const { name: topic, partitionCount } = resolveTopic(call, { name });
    // Kafka's clients have different partitioners. A topic with several partitions has its rule already.
    const isByClient = partitionCount === 1;
    const request = { topic, partitionCount: Math.max(count, 0), isByClient, validateOnly };
    const countBefore = await call
      .run(ADD_PARTITIONS, request, (to) => remoteTopics.grow(to, request))
      .catch((thrown) => {
        if (!hasReason(thrown, "SETTING_INVALID")) throw thrown;
        // Spring and MirrorMaker take INVALID_PARTITIONS to mean that the partitions exist already.
        const hasMore = Number(thrown.metadata["partitionCount"]) > count;
        throw new KafkaError(
          hasMore ? "INVALID_PARTITIONS" : "POLICY_VIOLATION",
          thrown.reason,
          thrown.message,
        );
      });
    if (countBefore < count) return;
    const message = `Cannot add partitions to topic "${topic}": it already has ${count}`;
    throw new KafkaError("INVALID_PARTITIONS", "SETTING_INVALID", message);
  });
}
