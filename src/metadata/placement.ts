import { CATALOGUE_PARTITION_ID } from "./catalogue-state.ts";
import type { ClusterLayout, KnownServers, PlannedPartition } from "./layout.ts";
import { isSamePlacement, type WantedPlace } from "./members.ts";

/** A `place` command without its kind. */
export interface PlaceProposal {
  readonly partitionId: number;
  readonly placementVersion: number;
  readonly places: readonly WantedPlace[];
}

/**
 * Places for a new topic: on the servers that hold least, in different zones where there are enough. Servers
 * that are down are taken too, where a majority is up without them: the topic begins with all its voters.
 *
 * @returns no place when there are no members
 */
export function planTopic(layout: ClusterLayout, replicationFactor: number): WantedPlace[] {
  return planNew(new PlacementModel(layout), replicationFactor);
}

/** As {@link planTopic}, for each partition of a new partitioned topic. */
export function planPartitions(
  layout: ClusterLayout,
  replicationFactor: number,
  partitionCount: number,
): WantedPlace[][] {
  const model = new PlacementModel(layout);
  return Array.from({ length: partitionCount }, () => {
    const places = planNew(model, replicationFactor);
    for (const { nodeId } of places) model.count(nodeId, 1);
    return places;
  });
}

function planNew(model: PlacementModel, replicationFactor: number): WantedPlace[] {
  const active = model.active();
  const pool = active.length > 0 ? active : model.all();
  const up = pool.filter((nodeId) => model.isUp(nodeId));
  const size = replicaCountOf(replicationFactor, pool.length);
  const isMajorityUp = up.length > size / 2;
  const usable = isMajorityUp || up.length === 0 ? pool : up;
  const count = replicaCountOf(replicationFactor, usable.length);
  const nodeIds: string[] = [];
  fill(model, nodeIds, up, count);
  fill(model, nodeIds, usable, count);
  return withRoles(nodeIds, nodeIds);
}

/**
 * What must change so that a partition is where it should be: a topic on as many servers as it shall have (more as
 * servers join, with as many voters) and on none that drains, `_cluster` with up to three voters. Nothing moves for
 * balance. A server that is down gets nothing new, and loses nothing. Whether something must change does not
 * depend on other partitions.
 *
 * @returns undefined when nothing must
 */
export function planChange(
  layout: ClusterLayout,
  partition: PlannedPartition,
): PlaceProposal | undefined {
  const model = new PlacementModel(layout);
  if (partition.partitionId === CATALOGUE_PARTITION_ID)
    return changed(partition, planCluster(model, partition));
  return proposalOf(model, { partition, nodeIds: planNodes(model, partition) });
}

/** Where a partition shall be; `nodeIds` is changed while the plan is made. */
export interface PartitionPlan {
  readonly partition: PlannedPartition;
  nodeIds: string[];
}

/** Has as many replicas as the topic shall have, none on a draining server. The model counts them. */
export function planPartition(model: PlacementModel, partition: PlannedPartition): PartitionPlan {
  const before = partition.replicas.map(({ nodeId }) => nodeId);
  const nodeIds = planNodes(model, partition);
  for (const nodeId of before) if (!nodeIds.includes(nodeId)) model.count(nodeId, -1);
  for (const nodeId of nodeIds) if (!before.includes(nodeId)) model.count(nodeId, 1);
  return { partition, nodeIds };
}

/** Undefined when the partition is there already. */
export function proposalOf(
  model: PlacementModel,
  { partition, nodeIds }: PartitionPlan,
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
  fill(model, nodeIds, up, count);
  // Those that drain wait for the servers that are down: a partition does not shrink for that.
  fill(model, nodeIds, before, count);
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
): void {
  while (nodeIds.length < count) {
    const free = candidates.filter((nodeId) => !nodeIds.includes(nodeId));
    const best = model.best(free, nodeIds);
    if (best === undefined) return;
    nodeIds.push(best);
  }
}

/** Drops one: what drains first, then what is new, learners, those with neighbours, those that hold most. */
function drop(
  model: PlacementModel,
  nodeIds: string[],
  { partitionId, replicas }: PlannedPartition,
): void {
  const leader = model.leaderOf(partitionId);
  const worst = smallest(nodeIds, (nodeId) => {
    const role = replicas.find((place) => place.nodeId === nodeId)?.role;
    return [
      nodeId === leader ? 1 : 0,
      model.isActive(nodeId) ? 1 : 0,
      role === undefined ? 0 : { voter: 2, learner: 1 }[role],
      -model.neighbours(nodeId, nodeIds),
      -model.replicaCount(nodeId),
    ];
  });
  if (worst !== undefined) nodeIds.splice(nodeIds.indexOf(worst), 1);
}

/** Every member holds `_cluster`; active ones vote, as many as may. */
function planCluster(model: PlacementModel, cluster: PlannedPartition): readonly WantedPlace[] {
  if (model.active().length === 0) return cluster.replicas;
  const voters = cluster.replicas.filter(({ role }) => role === "voter");
  const candidates = { ...cluster, replicas: voters };
  const roles = withRoles(planNodes(model, candidates), votersFirst(model, candidates));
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

interface NodeLoad {
  readonly zone: string;
  readonly isActive: boolean;
  replicaCount: number;
}

/** The servers, and how much each would hold if what was planned so far were done. */
export class PlacementModel {
  readonly #known: KnownServers;
  readonly #nodes = new Map<string, NodeLoad>();

  constructor(layout: ClusterLayout) {
    this.#known = layout.known;
    for (const { nodeId, zone, state } of layout.members) {
      this.#nodes.set(nodeId, {
        // One without a label shares its zone with nobody.
        zone: zone === "" ? `\0${nodeId}` : zone,
        isActive: state === "active",
        replicaCount: layout.replicaCount(nodeId),
      });
    }
  }

  /** In id order. */
  all(): string[] {
    return [...this.#nodes.keys()];
  }

  active(): string[] {
    return this.all().filter((nodeId) => this.isActive(nodeId));
  }

  isActive(nodeId: string): boolean {
    return this.#nodes.get(nodeId)?.isActive ?? false;
  }

  isUp(nodeId: string): boolean {
    return this.#nodes.has(nodeId) && this.#known.isUp(nodeId);
  }

  leaderOf(partitionId: number): string | undefined {
    return this.#known.leaderOf(partitionId);
  }

  replicaCount(nodeId: string): number {
    return this.#nodes.get(nodeId)?.replicaCount ?? 0;
  }

  /** The node gets a replica (1), or loses one (-1). */
  count(nodeId: string, change: 1 | -1): void {
    const node = this.#nodes.get(nodeId);
    if (node !== undefined) node.replicaCount += change;
  }

  /** How many of these nodes share a zone with another one before them. */
  zoneConflicts(nodeIds: readonly string[]): number {
    return nodeIds.length - new Set(nodeIds.map((nodeId) => this.#zoneOf(nodeId))).size;
  }

  /** Other nodes in the same zone. */
  neighbours(nodeId: string, nodeIds: readonly string[]): number {
    const zone = this.#zoneOf(nodeId);
    return nodeIds.filter((other) => other !== nodeId && this.#zoneOf(other) === zone).length;
  }

  /**
   * The best of the candidates to be added: in the zone that has the fewest of `nodeIds`, then the one that
   * holds least, then the first.
   */
  best(candidates: readonly string[], nodeIds: readonly string[]): string | undefined {
    return smallest(candidates, (nodeId) => [
      this.neighbours(nodeId, nodeIds),
      this.replicaCount(nodeId),
    ]);
  }

  #zoneOf(nodeId: string): string {
    return this.#nodes.get(nodeId)?.zone ?? "";
  }
}

/** The first of those whose keys are smallest, compared one key after the other. */
export function smallest<T>(
  items: readonly T[],
  keysOf: (item: T) => readonly number[],
): T | undefined {
  let best: T | undefined;
  let bestKeys: readonly number[] = [];
  for (const item of items) {
    const keys = keysOf(item);
    if (best !== undefined && compareKeys(keys, bestKeys) >= 0) continue;
    best = item;
    bestKeys = keys;
  }
  return best;
}

function compareKeys(left: readonly number[], right: readonly number[]): number {
  for (const [at, key] of left.entries()) {
    const difference = key - (right[at] ?? 0);
    if (difference !== 0) return difference;
  }
  return 0;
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
