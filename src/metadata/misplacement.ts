/* Finds the partitions whose replicas share a zone or a machine without need, and plans their repair (ADR 82). */
import type { ClusterLayout, PlannedPartition } from "./layout.ts";
import type { WantedPlace } from "./members.ts";
import { type PlaceProposal, proposalOf } from "./placement.ts";
import { PlacementModel } from "./placement-model.ts";
import { separate, separatingMoves } from "./spreading.ts";

/** No repair begins while this many partitions are moving, for whatever reason. */
export const MOVING_PARTITIONS_MAX = 4;

/** Returns a test of whether another server, even one that is down, would spread some replicas better. */
export function misplacementTest(
  layout: ClusterLayout,
  targets = targetsOf(layout),
): (places: readonly WantedPlace[]) => boolean {
  const model = new PlacementModel(layout);
  // Thousands of partitions usually share a few combinations of servers.
  const verdicts = new Map<string, boolean>();
  return (places) => {
    const nodeIds = places.map(({ nodeId }) => nodeId);
    const key = nodeIds.join();
    const verdict = verdicts.get(key) ?? separatingMoves(model, nodeIds, targets).length > 0;
    verdicts.set(key, verdict);
    return verdict;
  };
}

export function misplacedTopics(layout: ClusterLayout, targets?: string[]): PlannedPartition[] {
  const isMisplaced = misplacementTest(layout, targets);
  return layout.topics().filter(({ replicas }) => isMisplaced(replicas));
}

/**
 * The next repairs. A partition is left alone if it is pinned, is moving, or has a replica on a server that is down.
 *
 * @param hasRoom whether a server that is up can take more replicas
 */
export function planRepairs(
  layout: ClusterLayout,
  hasRoom: (nodeId: string) => boolean,
): PlaceProposal[] {
  const model = new PlacementModel(layout);
  const isUp = ({ replicas }: PlannedPartition) =>
    replicas.every(({ nodeId }) => model.isUp(nodeId));
  // A move that waits for a dead server must not hold up the others.
  const moving = layout.topics().filter((one) => one.leaving.length > 0 && isUp(one));
  const targets = targetsOf(layout).filter((nodeId) => model.isUp(nodeId) && hasRoom(nodeId));
  const proposals: PlaceProposal[] = [];
  for (const partition of misplacedTopics(layout, targets)) {
    if (moving.length + proposals.length >= MOVING_PARTITIONS_MAX) break;
    if (partition.isPinned || partition.leaving.length > 0 || !isUp(partition)) continue;
    const { partitionId, topic, replicas } = partition;
    const plan = { partition, partitionId, topic, nodeIds: replicas.map(({ nodeId }) => nodeId) };
    separate(model, plan, targets);
    const proposal = proposalOf(model, plan);
    if (proposal !== undefined) proposals.push(proposal);
  }
  return proposals;
}

/** While an operator assigns zones one server at a time, the servers without one must not attract all replicas. */
function targetsOf({ members }: ClusterLayout): string[] {
  const active = members.filter(({ state }) => state === "active");
  const zoned = active.filter(({ zone }) => zone !== "");
  return (zoned.length > 0 ? zoned : active).map(({ nodeId }) => nodeId);
}
