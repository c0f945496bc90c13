import { ProglogError } from "../base/errors.ts";
import { TRANSACTIONS_TOPIC_NAME } from "../topics/definitions/names.ts";
import { CATALOGUE_PARTITION_ID } from "./catalogue-state.ts";
import type { ClusterLayout, PlannedPartition } from "./layout.ts";
import { type PartitionPlan, type PlaceProposal, planPartition, proposalOf } from "./placement.ts";
import { PlacementModel } from "./placement-model.ts";
import { spread } from "./spreading.ts";

interface PlannedTransfer {
  readonly partitionId: number;
  readonly topic: string;
  readonly targetNodeId: string;
}

interface PlannedMove extends PlannedTransfer {
  readonly sourceNodeId: string;
}

interface Rebalancing {
  readonly proposals: readonly PlaceProposal[];
  /** The same, as moves from one server to another. */
  readonly moves: readonly PlannedMove[];
}

/**
 * What must move for the goals of `spreading.ts`, together with what `planChange` wants.
 * Topics whose last change is not carried out yet are left alone.
 */
export function planRebalance(layout: ClusterLayout): Rebalancing {
  const model = new PlacementModel(layout);
  const plans = layout.topics().map((partition) => planPartition(model, partition));
  const settled = plans.filter(({ partition }) => partition.leaving.length === 0);
  spread(model, settled);
  const proposals = plans.flatMap((plan) => proposalOf(model, plan) ?? []);
  return { proposals, moves: plans.flatMap(movesOf) };
}

/**
 * Which leaderships shall be transferred: away from draining servers, and each to the preferred leader of its
 * partition, when that is up and fit. Those of `_cluster` and of the coordinator of transactions move only away from a draining one,
 * because some Kafka clients fail a commit when their coordinator moves.
 */
export function planLeaders(
  layout: ClusterLayout,
  isFit: (nodeId: string) => boolean = () => true,
): PlannedTransfer[] {
  const model = new PlacementModel(layout);
  return layout.partitions().flatMap((partition) => {
    const { partitionId, name: topic } = partition;
    const leader = model.leaderOf(partitionId);
    if (leader === undefined) return [];
    const stays = partitionId === CATALOGUE_PARTITION_ID || topic === TRANSACTIONS_TOPIC_NAME;
    let target = stays ? leader : layout.preferred.of(partitionId);
    if (!model.isActive(leader)) {
      const up = ableToLead(model, partition).filter((nodeId) => model.isUp(nodeId));
      const able = up.some(isFit) ? up.filter(isFit) : up;
      if (target === undefined || !able.includes(target)) target = able[0];
    } else if (
      partition.leaving.length > 0 ||
      target === undefined ||
      !model.isUp(target) ||
      !isFit(target)
    ) {
      return [];
    }
    if (target === undefined || target === leader) return [];
    return [{ partitionId, topic, targetNodeId: target }];
  });
}

/** Voters on active servers. */
function ableToLead(model: PlacementModel, { replicas }: PlannedPartition): string[] {
  const voters = replicas.filter(({ role }) => role === "voter").map(({ nodeId }) => nodeId);
  return voters.filter((nodeId) => model.isActive(nodeId));
}

function movesOf({ partition, nodeIds }: PartitionPlan): PlannedMove[] {
  const { partitionId, name, replicas } = partition;
  const before = replicas.map(({ nodeId }) => nodeId);
  const sources = before.filter((nodeId) => !nodeIds.includes(nodeId));
  const targets = nodeIds.filter((nodeId) => !before.includes(nodeId));
  return targets.flatMap((targetNodeId, at) => {
    const sourceNodeId = sources[at];
    return sourceNodeId === undefined
      ? []
      : [{ partitionId, topic: name, sourceNodeId, targetNodeId }];
  });
}

/**
 * The change that moves a replica from one server to another; the new one plays the same part.
 *
 * @throws SERVER_NOT_FOUND, REPLICA_EXISTS, REPLICA_MISSING, FIELD_INVALID (the target drains), PLACEMENT_STALE
 *   (the topic is not there any more)
 */
export function planMove(
  layout: ClusterLayout,
  request: Omit<PlannedMove, "topic">,
): PlaceProposal {
  const { partitionId, sourceNodeId, targetNodeId } = request;
  const partition = layout.partition(partitionId);
  if (partition === undefined) {
    throw new ProglogError(
      "PLACEMENT_STALE",
      `Cannot move topic ${partitionId}: the topic no longer exists`,
    );
  }
  const { name, replicas, placementVersion } = partition;
  const target = layout.members.find(({ nodeId }) => nodeId === targetNodeId);
  for (const nodeId of [sourceNodeId, targetNodeId]) {
    if (!layout.members.some((member) => member.nodeId === nodeId)) throw serverNotFound(nodeId);
  }
  const source = replicas.find(({ nodeId }) => nodeId === sourceNodeId);
  if (source === undefined) {
    throw moveError("REPLICA_MISSING", name, sourceNodeId, "has no replica of it");
  }
  if (replicas.some(({ nodeId }) => nodeId === targetNodeId)) {
    throw moveError("REPLICA_EXISTS", name, targetNodeId, "already has a replica of it");
  }
  if (target?.state === "draining") {
    throw new ProglogError(
      "FIELD_INVALID",
      `Cannot move topic "${name}" to server "${targetNodeId}": the server is draining; choose an active server`,
      { metadata: { field: "target_server_id" } },
    );
  }
  const places = replicas.map(({ nodeId, role }) => ({
    nodeId: nodeId === sourceNodeId ? targetNodeId : nodeId,
    role,
  }));
  return { partitionId, placementVersion, places };
}

/**
 * Checks that a member can be removed: that it holds nothing, unless forced, and in any case that every partition
 * could carry on without it, and can let it go.
 *
 * @param force also when it holds replicas
 * @param votersNow servers whose replicas vote in a partition now; undefined where that is not known: then those that shall
 *   vote count, with those that are leaving
 * @throws SERVER_NOT_FOUND, SERVER_HAS_REPLICAS, QUORUM_AT_RISK
 */
export function checkRemoval(
  layout: ClusterLayout,
  nodeId: string,
  force: boolean,
  votersNow: (partitionId: number) => readonly string[] | undefined,
): void {
  if (!layout.members.some((member) => member.nodeId === nodeId)) throw serverNotFound(nodeId);
  const held = layout.topics().filter((partition) => holdersOf(partition).includes(nodeId));
  if (held.length > 0 && !force) {
    throw new ProglogError(
      "SERVER_HAS_REPLICAS",
      `Cannot remove server "${nodeId}": it still holds replicas (${held.length} remaining)`,
      { metadata: { serverId: nodeId, replicaCount: held.length } },
    );
  }
  // One that was removed a moment ago is about to end, though it may have a vote still.
  const isMember = (other: string) => layout.members.some((member) => member.nodeId === other);
  const isUp = (other: string) => other !== nodeId && isMember(other) && layout.known.isUp(other);
  for (const partition of layout.partitions()) {
    if (!holdersOf(partition).includes(nodeId)) continue;
    const wanted = partition.replicas.filter(({ role }) => role === "voter").map((at) => at.nodeId);
    const known = votersNow(partition.partitionId);
    // What the change that is under way has done is not known here: it may be all but begun.
    if (known === undefined && partition.leaving.length > 0)
      throw quorumAtRisk(nodeId, partition.name);
    const now = known ?? [
      ...wanted,
      ...partition.leaving.filter(({ role }) => role === "voter").map((at) => at.nodeId),
    ];
    const rest = wanted.filter((other) => other !== nodeId);
    // Those that vote now decide to let it go; then the rest decides alone.
    if (!hasMajority(now, isUp)) throw quorumAtRisk(nodeId, partition.name);
    if (hasMajority(rest, isUp)) continue;
    const isChanging = now.some((voter) => !wanted.includes(voter));
    throw quorumAtRisk(nodeId, partition.name, isChanging);
  }
}

function holdersOf({ replicas, leaving }: PlannedPartition): string[] {
  return [...replicas, ...leaving].map(({ nodeId }) => nodeId);
}

function hasMajority(voters: readonly string[], isUp: (nodeId: string) => boolean): boolean {
  return voters.filter(isUp).length > voters.length / 2;
}

export function serverNotFound(nodeId: string): ProglogError {
  return new ProglogError(
    "SERVER_NOT_FOUND",
    `Cannot use server "${nodeId}": it is not a member of the cluster`,
    {
      metadata: { serverId: nodeId },
    },
  );
}

function moveError(
  reason: "REPLICA_EXISTS" | "REPLICA_MISSING",
  topic: string,
  nodeId: string,
  state: string,
): ProglogError {
  const message = `Cannot move topic "${topic}": server "${nodeId}" ${state}`;
  return new ProglogError(reason, message, { metadata: { topic, serverId: nodeId } });
}

function quorumAtRisk(nodeId: string, topic: string, isChanging = false): ProglogError {
  const why = isChanging
    ? "its replicas are being changed, and too few of those that it would keep are up; try again when that change has finished or has been withdrawn"
    : "too few of its other voters are up";
  return new ProglogError(
    "QUORUM_AT_RISK",
    `Cannot remove server "${nodeId}": topic "${topic}" would lose its quorum, because ${why}`,
    { metadata: { serverId: nodeId, topic } },
  );
}
