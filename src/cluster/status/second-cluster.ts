/** Reports the two sides of a server that has lost its data, and has created a second cluster at its old address. */
import { serverName } from "../../base/server-names.ts";
import type { MemberInfo, Problem, ServerReport } from "../cluster-view.ts";
import { RUNBOOK } from "../startup/address-claim.ts";

/** A server of another cluster responds at the address of this member. */
export function addressTakenProblem(member: MemberInfo): Problem {
  const message = `A server of another cluster has taken the address of ${serverName(member)}, and clients may be writing to it: stop it, and keep its data directory. See ${RUNBOOK}`;
  return { kind: "addressTaken", nodeId: member.nodeId, message, blocksRestart: true };
}

/** Names the members that may have created a second cluster, or would do so after losing their data. */
export function secondClusterWarningsOf(
  members: readonly MemberInfo[],
  reports: ReadonlyMap<string, ServerReport>,
): Problem[] {
  const problems: Problem[] = [];
  for (const member of members) {
    const { nodeId } = member;
    const report = reports.get(nodeId);
    if (report?.isAddressClaimed) {
      const message = `Another cluster expects one of its servers at the address of ${serverName(member)}: if this server has lost its data and was started without --join, stop it. See ${RUNBOOK}`;
      problems.push({ kind: "addressClaimed", nodeId, message, blocksRestart: false });
    }
    if (report?.bootstrapsAlone && members.length > 1) {
      const message = `With an empty data directory, ${serverName(member)} would create a second cluster: list the other servers in its --join, and restart it`;
      problems.push({ kind: "joinMissing", nodeId, message, blocksRestart: false });
    }
  }
  return problems;
}
