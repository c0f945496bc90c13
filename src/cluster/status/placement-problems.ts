import { voterCountOf } from "../../metadata/placement.ts";
import { CLUSTER_TOPIC_NAME } from "../../topics/names.ts";
import type { Problem } from "../cluster-view.ts";
import type { NodeView } from "../node-view.ts";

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
