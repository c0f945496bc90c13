// Waiting does not end a quarantine; only a restart does. So the survey reports it as a problem of its own, and leaves its
// symptoms (no leader, too few replicas, a replica that is behind) out of the problems that make every restart wait.

import type { CatalogueState } from "../../metadata/catalogue-state.ts";
import type { ServerReport } from "../cluster-view.ts";

/** A replica that is out of service until its server restarts (ADR 3). */
export interface Quarantine {
  readonly nodeId: string;
  readonly topicId: number;
  readonly topic: string;
  /** The topic's quorum is "atRisk" if this replica is a voter, and the topic needs every voter that is left. */
  readonly quorum: "safe" | "atRisk" | "lost";
}

/** @param isUp whether a server can vote for the replicas that it has not quarantined */
export function quarantinesOf(
  catalogue: CatalogueState,
  reports: ReadonlyMap<string, ServerReport>,
  isUp: (nodeId: string) => boolean,
): readonly Quarantine[] {
  const idsByNode = new Map(
    [...reports].map(([nodeId, { quarantined }]) => [nodeId, new Set(quarantined?.topicIds)]),
  );
  const quarantines: Quarantine[] = [];
  for (const [nodeId, topicIds] of idsByNode) {
    for (const topicId of topicIds) {
      const entry = catalogue.byId(topicId);
      if (entry === undefined) continue;
      const voters = entry.replicas.filter(({ role }) => role === "voter").map((one) => one.nodeId);
      const left = voters.filter((voter) => isUp(voter) && !idsByNode.get(voter)?.has(topicId));
      const spareCount = left.length - (Math.floor(voters.length / 2) + 1);
      const isAtRisk = spareCount === 0 && voters.includes(nodeId);
      const quorum = spareCount < 0 ? "lost" : isAtRisk ? "atRisk" : "safe";
      quarantines.push({ nodeId, topicId, topic: entry.name, quorum });
    }
  }
  return quarantines;
}
