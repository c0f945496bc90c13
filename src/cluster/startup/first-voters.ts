/*
 * A new cluster begins with one voter, which adds the others. The leader creates the topic `default` only after that, and no
 * server finishes its start before it knows this topic. Since `default` cannot be deleted, a cluster waits only once.
 */
import type { ClusterLayout } from "../../metadata/layout.ts";
import { DEFAULT_TOPIC_NAME } from "../../topics/names.ts";
import type { LocalNode } from "../local-node.ts";

/** Whether the cluster has had the voters that it expected at its bootstrap. */
export function isEstablished({ catalogue }: LocalNode): boolean {
  return catalogue.state.get(DEFAULT_TOPIC_NAME) !== undefined;
}

/** Whether the servers that `--bootstrap-expect` counts are up, and as many of them vote as the catalogue should have. */
export function hasExpectedVoters(
  { catalogue, directory, server }: LocalNode,
  { members, systemFactor }: ClusterLayout,
): boolean {
  const expected = server.founders.length;
  if (expected <= 1) return true;
  const up = members.filter(({ nodeId }) => directory.isUp(nodeId) !== false);
  const { voters, votersOutgoing } = catalogue.replica.raft.conf;
  // During a joint change, the former voters are still needed.
  if (up.length < expected || votersOutgoing.length > 0) return false;
  return voters.length >= Math.min(expected, systemFactor);
}
