/*
 * When a follower serves Kafka's consumers. It accepts new ones under stricter conditions than it keeps them, so that a
 * consumer does not alternate between it and the leader.
 */
import type { LocalNode } from "../local-node.ts";

export function servesConsumers(node: LocalNode, partitionId: number): boolean {
  const { state } = node.catalogue;
  const { nodeId } = node.server;
  return (
    node.replicas.get(partitionId)?.raft.freshness.isStale === false &&
    state.member(nodeId)?.state === "active" &&
    state.byId(partitionId)?.replicas.some((place) => place.nodeId === nodeId) === true
  );
}

/** The partitions whose consumers a leader may send here. */
export function offeredPartitions(node: LocalNode): number[] {
  const { catalogue, fitness, replicas, server } = node;
  if (!catalogue.replica.raft.freshness.isRecent || !fitness.isEligible(server.nodeId)) return [];
  return replicas
    .list()
    .filter(({ raft }) => raft.appliedIndex > 0 && raft.freshness.isRecent)
    .map(({ entry }) => entry.id)
    .filter((id) => servesConsumers(node, id));
}
