import { CATALOGUE_PARTITION_ID } from "../../metadata/catalogue-state.ts";
import type { ClusterLayout, PlannedPartition } from "../../metadata/layout.ts";
import { misplacedTopics, misplacementTest } from "../../metadata/misplacement.ts";
import { voterCountOf } from "../../metadata/placement.ts";
import { CLUSTER_TOPIC_NAME } from "../../topics/definitions/names.ts";
import type { Problem } from "../cluster-view.ts";
import type { NodeView } from "../node-view.ts";

const NAMED_MAX = 5;

/** Reports that the catalogue lacks voters. A removed server does not count, although it votes until it has a successor. */
export function catalogueProblemsOf(view: NodeView): Problem[] {
  const { members, systemFactor } = view.layout();
  const voters = view
    .replicas({ topic: CLUSTER_TOPIC_NAME })
    .filter(({ role }) => role !== "learner")
    .filter((voter) => members.some(({ nodeId }) => nodeId === voter.nodeId));
  const activeCount = members.filter(({ state }) => state === "active").length;
  const wantedCount = voterCountOf(systemFactor, activeCount);
  if (voters.length >= wantedCount) return [];
  const message = `The cluster metadata has only ${voters.length} of its ${wantedCount} voters: the others are down or still catching up`;
  return [{ kind: "topicsUnderReplicated", nodeId: "", message, blocksRestart: true }];
}

export function misplacementProblemsOf(layout: ClusterLayout): Problem[] {
  const remedyOf = ({ isPinned }: PlannedPartition) =>
    isPinned
      ? "an operator has moved them there; to undo that, run proglog cluster rebalance"
      : "they are moved apart automatically while the servers are up and have disk space";
  const messages = Array.from(Map.groupBy(misplacedTopics(layout), remedyOf), ([remedy, all]) => {
    const names = all.slice(0, NAMED_MAX).map(({ name }) => name);
    const more = all.length > NAMED_MAX ? ` and ${all.length - NAMED_MAX} more` : "";
    return `Replicas of ${names.join(", ")}${more} share a zone or a machine: ${remedy}`;
  });
  const places = layout.partition(CATALOGUE_PARTITION_ID)?.replicas ?? [];
  if (misplacementTest(layout)(places.filter(({ role }) => role === "voter")))
    messages.unshift(
      "Voters of the cluster metadata share a zone or a machine: they are moved apart when the servers are up",
    );
  return messages.map((message) => ({
    kind: "replicasMisplaced",
    nodeId: "",
    message,
    blocksRestart: false,
  }));
}
