/* A new partition of a topic that is partitioned by client would run the later jobs of a key before its earlier ones (ADR 57). */
import type { Abortable } from "../base/abortable.ts";
import { ProglogError } from "../base/errors.ts";
import { LEVELS } from "../base/features.ts";
import { forEachOf } from "../base/for-each.ts";
import { topicOfName } from "../base/partitions.ts";
import { ORDER_PER_KEY } from "../topics/definitions/settings.ts";
import { listDeadLetters } from "../topics/groups/dead-letters/listing.ts";
import { lagOf } from "../topics/groups/lag.ts";
import type { LocalNode } from "./local-node.ts";
import type { LocalReplica } from "./replicas/reconciler.ts";
import type { ClusterTransactions } from "./transactions/cluster-transactions.ts";

const CALLS_AT_ONCE = 32;

function orderedGroupsOf({ machine }: LocalReplica) {
  return [...machine.state.groups.all()].filter(
    ({ state }) => state.settings.order === ORDER_PER_KEY,
  );
}

/** The name of a consumer group that orders by key, and that has unfinished or delayed jobs, or blocking dead letters, in this partition. */
export async function findOrderedBacklog(replica: LocalReplica, caller: Abortable) {
  await replica.handle.confirm({ caller });
  return orderedGroupsOf(replica).find(({ state }) => {
    // It would become due here, and could run at the same time as a job of its key in a new partition.
    if (replica.machine.state.delays.waiting.count > 0) return true;
    const blocks = state.settings.continuesPastDeadLetters === 0;
    if (blocks && listDeadLetters(state, 0, 1).length > 0) return true;
    return lagOf(state, replica.machine.state).lagRecords > 0;
  })?.name;
}

/** @param first the topic's first partition @throws SETTING_INVALID; TRANSACTION_PENDING if a partition is unavailable */
export async function checkNoOrderedBacklog(
  node: LocalNode,
  calls: Pick<ClusterTransactions, "call">,
  first: LocalReplica,
): Promise<void> {
  if (orderedGroupsOf(first).length === 0) return;
  const topic = topicOfName(first.entry.name);
  const partitions = node.catalogue.state.partitionsOf(topic);
  // An older server cannot be asked.
  const asked = node.hasLevel(LEVELS.splits) ? partitions : [first.entry];
  await forEachOf(asked, CALLS_AT_ONCE, async ({ id, name }) => {
    const group = await calls.call(id, "findOrderedBacklog", {});
    if (group === undefined) return;
    const split =
      partitions.length === 1 ? ", or choose partitioning by key to split the topic" : "";
    throw new ProglogError(
      "SETTING_INVALID",
      `Cannot add partitions to topic "${topic}": its consumer group "${group}" orders by key and has unfinished jobs in "${name}", which later jobs would overtake. ` +
        `Stop the producers until the group has no lag, delayed jobs or dead letters, or delete the group${split}`,
      { metadata: { field: "partitions", partitionCount: partitions.length, group } },
    );
  });
}
