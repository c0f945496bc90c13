import { TRANSACTIONS_TOPIC_NAME } from "../topics/definitions/names.ts";
import { CATALOGUE_PARTITION_ID } from "./catalogue-state.ts";
import type { ClusterLayout, PlannedPartition } from "./layout.ts";
import { isSamePlacement, type WantedPlace } from "./members.ts";
import { PlacementModel, scatter, smallest } from "./placement-model.ts";
import { type Spreadable, separate, spread } from "./spreading.ts";

/** A `place` command without its kind. */
export interface PlaceProposal {
  readonly partitionId: number;
  readonly placementVersion: number;
  readonly places: readonly WantedPlace[];
}

/**
 * Places for a new topic: on the servers that hold least, in different zones and on different machines where there are
 * enough. Servers that are down are taken too, where a majority is up without them: the topic begins with all its voters.
 *
 * @returns no place when there are no members
 */
export function planTopic(layout: ClusterLayout, replicationFactor: number): WantedPlace[] {
  const model = new PlacementModel(layout);
  const nodeIds = planNew(model, replicationFactor, (nodeId) => [model.replicaCount(nodeId)]);
  return withRoles(nodeIds, nodeIds);
}

/**
 * As {@link planTopic}, for each new partition of a partitioned topic. The servers get equal shares of it, whatever else
 * they hold. Its partitions use many combinations of servers, so that all others can take over from one that leaves.
 */
export function planPartitions(
  layout: ClusterLayout,
  topic: string,
  replicationFactor: number,
  partitionCount: number,
): WantedPlace[][] {
  const model = new PlacementModel(layout);
  const plans = Array.from({ length: partitionCount }, (_, index): Spreadable => {
    const partitionId = layout.nextTopicId + 1 + index;
    const nodeIds = planNew(model, replicationFactor, (nodeId) => [
      model.shareOf(topic, nodeId),
      scatter(partitionId, nodeId),
    ]);
    for (const nodeId of nodeIds) model.count(topic, nodeId, 1);
    return { partitionId, topic, nodeIds };
  });
  spread(model, plans);
  // Of two replicas only one votes.
  const votes = new Map<string, number>();
  return plans.map(({ nodeIds }) => {
    const voter = smallest(nodeIds, (nodeId) => [votes.get(nodeId) ?? 0]) ?? "";
    votes.set(voter, (votes.get(voter) ?? 0) + 1);
    return withRoles(nodeIds, [voter]);
  });
}

/** The keys by which servers are chosen among those that are equally far from the other replicas; see `smallest`. */
type Preference = (nodeId: string) => readonly number[];

function planNew(
  model: PlacementModel,
  replicationFactor: number,
  preference: Preference,
): string[] {
  const active = model.active();
  const pool = active.length > 0 ? active : model.all();
  const up = pool.filter((nodeId) => model.isUp(nodeId));
  const size = replicaCountOf(replicationFactor, pool.length);
  const isMajorityUp = up.length > size / 2;
  const usable = isMajorityUp || up.length === 0 ? pool : up;
  const count = replicaCountOf(replicationFactor, usable.length);
  const nodeIds: string[] = [];
  fill(model, nodeIds, up, count, preference);
  fill(model, nodeIds, usable, count, preference);
  return nodeIds;
}

/**
 * What must change so that a partition is where it should be: a topic on as many servers as it shall have (more as
 * servers join, with as many voters) and on none that drains. Nothing moves for balance. A server that is down gets
 * nothing new, and keeps its replicas of topics. Whether a topic must change does not depend on other partitions.
 *
 * @param model of the layout, for callers that check many partitions. It is not changed
 * @returns undefined when nothing must
 */
export function planChange(
  layout: ClusterLayout,
  partition: PlannedPartition,
  model = new PlacementModel(layout),
): PlaceProposal | undefined {
  if (partition.partitionId === CATALOGUE_PARTITION_ID)
    return changed(partition, planCluster(layout, model, partition));
  if (partition.name === TRANSACTIONS_TOPIC_NAME)
    return proposalOf(model, { partition, nodeIds: planSystemNodes(layout, partition) });
  return proposalOf(model, { partition, nodeIds: planNodes(model, partition) });
}

/** Where a partition shall be; `nodeIds` is changed while the plan is made. */
export interface PartitionPlan extends Spreadable {
  readonly partition: PlannedPartition;
}

/** Has as many replicas as the topic shall have, none on a draining server. The model counts them. */
export function planPartition(model: PlacementModel, partition: PlannedPartition): PartitionPlan {
  const { partitionId, topic } = partition;
  const before = partition.replicas.map(({ nodeId }) => nodeId);
  const nodeIds = planNodes(model, partition);
  for (const nodeId of before) if (!nodeIds.includes(nodeId)) model.count(topic, nodeId, -1);
  for (const nodeId of nodeIds) if (!before.includes(nodeId)) model.count(topic, nodeId, 1);
  return { partition, partitionId, topic, nodeIds };
}

/** Undefined when the partition is there already. */
export function proposalOf(
  model: PlacementModel,
  { partition, nodeIds }: Pick<PartitionPlan, "partition" | "nodeIds">,
): PlaceProposal | undefined {
  return changed(partition, withRoles(nodeIds, votersFirst(model, partition)));
}

/** Servers by how much they should keep a vote: the leader, voters, others that have the records. */
function votersFirst(model: PlacementModel, { partitionId, replicas }: PlannedPartition): string[] {
  const leader = model.leaderOf(partitionId);
  const voters = replicas.filter(({ role }) => role === "voter");
  const held = [...voters, ...replicas].map(({ nodeId }) => nodeId);
  return leader === undefined ? held : [leader, ...held];
}

function planNodes(model: PlacementModel, partition: PlannedPartition): string[] {
  const before = partition.replicas.map(({ nodeId }) => nodeId);
  const nodeIds = before.filter((nodeId) => model.isActive(nodeId));
  const others = model.active().filter((nodeId) => !nodeIds.includes(nodeId));
  const count = replicaCountOf(partition.replicationFactor, nodeIds.length + others.length);
  const up = others.filter((nodeId) => model.isUp(nodeId));
  const preference: Preference = (nodeId) => [
    model.shareOf(partition.topic, nodeId),
    model.replicaCount(nodeId),
  ];
  fill(model, nodeIds, up, count, preference);
  // Those that drain wait for the servers that are down: a partition does not shrink for that.
  fill(model, nodeIds, before, count, preference);
  const rest = replicaCountOf(partition.replicationFactor, nodeIds.length);
  while (nodeIds.length > rest) drop(model, nodeIds, partition);
  return nodeIds;
}

/** Adds the best of the candidates until there are `count`, or no more. */
function fill(
  model: PlacementModel,
  nodeIds: string[],
  candidates: readonly string[],
  count: number,
  preference: Preference,
): void {
  while (nodeIds.length < count) {
    const free = candidates.filter((nodeId) => !nodeIds.includes(nodeId));
    const best = smallest(free, (nodeId) => [
      model.crowding(nodeId, nodeIds),
      ...preference(nodeId),
    ]);
    if (best === undefined) return;
    nodeIds.push(best);
  }
}

/** Drops one: what drains first, then what is new, what is down, learners, those with neighbours, those that hold most. */
function drop(
  model: PlacementModel,
  nodeIds: string[],
  { partitionId, topic, replicas }: PlannedPartition,
): void {
  const leader = model.leaderOf(partitionId);
  const voters = replicas.filter(({ role }) => role === "voter");
  const hasQuorum = voters.filter(({ nodeId }) => model.isUp(nodeId)).length > voters.length / 2;
  const worst = smallest(nodeIds, (nodeId) => {
    const role = replicas.find((place) => place.nodeId === nodeId)?.role;
    return [
      nodeId === leader ? 1 : 0,
      model.isActive(nodeId) ? 1 : 0,
      role === undefined ? 0 : 1,
      // Without a quorum, the replicas that are down may be the only complete ones.
      model.isUp(nodeId) || !hasQuorum ? 1 : 0,
      role === "voter" ? 1 : 0,
      -model.crowding(nodeId, nodeIds),
      -model.shareOf(topic, nodeId),
      -model.replicaCount(nodeId),
    ];
  });
  if (worst !== undefined) nodeIds.splice(nodeIds.indexOf(worst), 1);
}

/** The servers that shall vote in a system partition. It has little or no data to copy, so its votes move at once. */
function planSystemNodes(layout: ClusterLayout, partition: PlannedPartition): string[] {
  const model = new PlacementModel(layout);
  const plan = planPartition(model, partition);
  const available = model.available();
  const isUp = (nodeId: string) => model.isUp(nodeId);
  const count = plan.nodeIds.length;
  // Without a quorum, the change could not be carried out.
  if (plan.nodeIds.filter(isUp).length > count / 2) {
    const living = plan.nodeIds.filter((nodeId) => !layout.known.dead?.has(nodeId));
    for (const candidates of [available, plan.nodeIds])
      fill(model, living, candidates, count, (nodeId) => [model.replicaCount(nodeId)]);
    plan.nodeIds = living;
  }
  if (plan.nodeIds.every(isUp) && !partition.isPinned) separate(model, plan, available);
  return plan.nodeIds;
}

/** Every member holds `_cluster`, so only the roles are planned. */
function planCluster(
  layout: ClusterLayout,
  model: PlacementModel,
  cluster: PlannedPartition,
): readonly WantedPlace[] {
  if (model.active().length === 0) return cluster.replicas;
  const voters = cluster.replicas.filter(({ role }) => role === "voter");
  const candidates = { ...cluster, replicas: voters };
  const roles = withRoles(planSystemNodes(layout, candidates), votersFirst(model, candidates));
  return cluster.replicas.map(({ nodeId }) => ({
    nodeId,
    role: roles.find((place) => place.nodeId === nodeId)?.role ?? "learner",
  }));
}

function changed(
  { partitionId, placementVersion, replicas }: PlannedPartition,
  places: readonly WantedPlace[],
): PlaceProposal | undefined {
  if (places.length === 0 || isSamePlacement(replicas, places)) return undefined;
  return { partitionId, placementVersion, places };
}

/**
 * How many replicas a partition has of `available` nodes: an odd count of voters, since an even one tolerates no more
 * failures than one less. Two are a voter and a learner: two voters are worse than one.
 */
export function replicaCountOf(replicationFactor: number, available: number): number {
  const count = Math.min(replicationFactor, available);
  return count <= 2 || count % 2 === 1 ? count : count - 1;
}

/** How many of those replicas vote; see {@link withRoles}. */
export function voterCountOf(replicationFactor: number, available: number): number {
  const count = replicaCountOf(replicationFactor, available);
  return count === 2 ? 1 : count;
}

/** Roles for these nodes: all are voters, but of two only the first of `preferred` that is among them. */
function withRoles(nodeIds: readonly string[], preferred: readonly string[]): WantedPlace[] {
  const voter = preferred.find((nodeId) => nodeIds.includes(nodeId)) ?? nodeIds[0];
  const isVoter = (nodeId: string) => nodeIds.length !== 2 || nodeId === voter;
  return nodeIds.map((nodeId) => ({ nodeId, role: isVoter(nodeId) ? "voter" : "learner" }));
}
