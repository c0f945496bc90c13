/* Finds out whether a partitioned topic has a consumer group with a concurrency or rate limit (ADR 27). */
import { ProglogError } from "../base/errors.ts";
import { partitionName } from "../base/partitions.ts";
import type { PartitionedTopic } from "../topics/records/partitioning.ts";
import { callServer } from "./kafka/peer-calls.ts";
import type { LocalNode } from "./local-node.ts";
import { holdersOf } from "./partition-leaders.ts";

/**
 * The leader of any partition decides, because a follower may not know of a recent change. Followers count only if no
 * leader responds.
 */
export async function hasLimitedGroup(
  node: LocalNode,
  { name, partitionCount }: PartitionedTopic,
): Promise<boolean> {
  const { catalogue, directory, replicas, server } = node;
  const entries = Array.from({ length: partitionCount }, (_, index) =>
    catalogue.state.get(partitionName(name, index)),
  ).filter((entry) => entry !== undefined);
  const partitionIds = entries.map(({ id }) => id);
  const asked = partitionIds.some((id) => replicas.get(id)?.raft.isLeaderReady)
    ? [server.nodeId]
    : [...new Set(entries.flatMap(holdersOf))].filter((id) => directory.isUp(id) !== false);
  const ofLeader = Promise.withResolvers<boolean>();
  const responses = asked.map(async (nodeId) => {
    const response = await callServer(node, nodeId, "groupLimits", { partitionIds });
    if (response instanceof ProglogError) return false;
    if (response.isLeader) ofLeader.resolve(response.hasLimit);
    return response.hasLimit;
  });
  return await Promise.race([
    ofLeader.promise,
    Promise.all(responses).then((all) => all.includes(true)),
  ]);
}
