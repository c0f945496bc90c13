/*
 * Improves planned placements by moving one replica at a time. The goals, of which no later one is pursued at the cost
 * of an earlier one:
 *
 * 1. The replicas of a partition are in different zones, and then on different machines.
 * 2. The active servers hold equally many replicas of each partitioned topic.
 * 3. They hold equally many replicas in total.
 */
import { type PlacementModel, scatter, smallest } from "./placement-model.ts";

/** A difference that moving one would not make smaller. */
export const SPREAD_MAX = 1;

/** Where a partition shall be. The model counts these replicas. */
export interface Spreadable {
  readonly partitionId: number;
  /** Undefined unless it is a partition of a partitioned topic. */
  readonly topic: string | undefined;
  nodeIds: string[];
}

/** Moves replicas until no single move serves a goal. Servers that are down or draining get none. */
export function spread(model: PlacementModel, plans: readonly Spreadable[]): void {
  const topics = Map.groupBy(plans, ({ topic }) => topic);
  topics.delete(undefined);
  const targets = model.available();
  for (let isMoved = true; isMoved;) {
    for (const plan of plans) separate(model, plan, targets);
    isMoved = false;
    for (const [topic, partitions] of topics) {
      if (evenOut(model, partitions, (nodeId) => model.shareOf(topic, nodeId))) isMoved = true;
    }
    if (evenOut(model, plans, (nodeId) => model.replicaCount(nodeId))) isMoved = true;
  }
}

/** Moves replicas that share a zone or a machine apart, as far as the `targets` allow. */
export function separate(
  model: PlacementModel,
  plan: Spreadable,
  targets: readonly string[],
): void {
  const { partitionId, topic } = plan;
  for (;;) {
    const moves = separatingMoves(model, plan.nodeIds, targets);
    const best = smallest(moves, ({ source, target, gain }) => [
      -gain,
      source === model.leaderOf(partitionId) ? 1 : 0,
      model.shareOf(topic, target) - model.shareOf(topic, source),
      model.replicaCount(target) - model.replicaCount(source),
    ]);
    if (best === undefined) return;
    move(model, plan, best.source, best.target);
  }
}

/** The moves of one replica to one of the `targets` that would lower the crowding of a partition, and by how much. */
export function separatingMoves(
  model: PlacementModel,
  nodeIds: readonly string[],
  targets: readonly string[],
): { source: string; target: string; gain: number }[] {
  const crowded = nodeIds.filter((nodeId) => model.crowding(nodeId, nodeIds) > 0);
  return crowded.flatMap((source) =>
    targets
      .filter((target) => !nodeIds.includes(target))
      .map((target) => ({ source, target, gain: gainOf(model, nodeIds, source, target) }))
      .filter(({ gain }) => gain > 0),
  );
}

/**
 * Moves replicas from the servers with the highest counts to those with the lowest. Each replica is considered once
 * for each target, so the work does not grow with the square of the partitions.
 *
 * @returns true when it has moved any: others may then have become movable
 */
function evenOut(
  model: PlacementModel,
  plans: readonly Spreadable[],
  countOf: (nodeId: string) => number,
): boolean {
  const rising = model.active();
  const held = new Map<string, readonly Spreadable[]>();
  /** By source and target: the number of the source's replicas that were considered. */
  const positions = new Map<string, number>();
  const moveFrom = (source: string, target: string): boolean => {
    const candidates = held.get(source) ?? inMovingOrder(model, plans, source);
    held.set(source, candidates);
    const pair = `${source} ${target}`;
    let at = positions.get(pair) ?? 0;
    let plan = candidates[at];
    while (plan !== undefined && !canMove(model, plan, source, target)) {
      at += 1;
      plan = candidates[at];
    }
    positions.set(pair, at);
    if (plan !== undefined) move(model, plan, source, target);
    return plan !== undefined;
  };
  const moveOne = (): boolean => {
    rising.sort(
      (left, right) =>
        countOf(left) - countOf(right) || model.replicaCount(left) - model.replicaCount(right),
    );
    const targets = rising.filter((nodeId) => model.isUp(nodeId));
    for (const source of rising.toReversed()) {
      for (const target of targets) {
        if (countOf(source) - countOf(target) <= SPREAD_MAX) break;
        if (moveFrom(source, target)) return true;
      }
    }
    return false;
  };
  let isMoved = false;
  while (moveOne()) isMoved = true;
  return isMoved;
}

/** The partitions on a node. Those that it leads come last, because moving them needs a leadership transfer. */
function inMovingOrder(
  model: PlacementModel,
  plans: readonly Spreadable[],
  nodeId: string,
): Spreadable[] {
  const rankOf = ({ partitionId, topic }: Spreadable) =>
    (model.leaderOf(partitionId) === nodeId ? 2 ** 32 : 0) +
    (topic === undefined ? 0 : scatter(partitionId, nodeId));
  return plans
    .filter(({ nodeIds }) => nodeIds.includes(nodeId))
    .map((plan) => ({ plan, rank: rankOf(plan) }))
    .sort((left, right) => left.rank - right.rank)
    .map(({ plan }) => plan);
}

function canMove(model: PlacementModel, plan: Spreadable, source: string, target: string): boolean {
  const { nodeIds, topic } = plan;
  if (!nodeIds.includes(source) || nodeIds.includes(target)) return false;
  if (topic !== undefined && model.shareOf(topic, source) <= model.shareOf(topic, target))
    return false;
  return gainOf(model, nodeIds, source, target) >= 0;
}

/** By how much a move would lower the crowding of a partition. */
function gainOf(
  model: PlacementModel,
  nodeIds: readonly string[],
  source: string,
  target: string,
): number {
  return model.crowding(source, nodeIds) - model.crowding(target, nodeIds, source);
}

function move(model: PlacementModel, plan: Spreadable, source: string, target: string): void {
  plan.nodeIds = plan.nodeIds.map((nodeId) => (nodeId === source ? target : nodeId));
  model.count(plan.topic, source, -1);
  model.count(plan.topic, target, 1);
}
