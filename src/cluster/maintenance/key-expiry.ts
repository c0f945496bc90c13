/* A server's part in the expiry of keys. `topics/state/deadlines.ts` lists the steps. */

import { ProglogError } from "../../base/errors.ts";
import { withDeadline } from "../../base/wait.ts";
import type { LocalNode } from "../local-node.ts";
import type { ReplicaHandlers } from "../peers/replica-calls.ts";

/** The leader responds to a follower after this time, which then asks again. */
const WORK_MS = 1_500;

/** It does not wait, so that a partition with many overdue keys holds up no other. */
export function expireKeys({ errors, replicaIndex }: LocalNode): void {
  for (const { entry, handle } of replicaIndex.using("deadlines"))
    void handle.expiry.advance()?.catch(errors.tolerate(entry.id));
}

export function expiryHandlers(node: LocalNode): Pick<ReplicaHandlers, "expireKeys"> {
  const late = () => new ProglogError("DEADLINE_EXCEEDED", "The keys have not all expired yet");
  return {
    expireKeys: ({ partitionId, touched }) => {
      const replica = node.replicas.get(partitionId);
      if (!replica?.raft.isLeaderReady) return undefined;
      return withDeadline(node.clock, { timeoutMs: WORK_MS, late }, (caller) =>
        replica.handle.expiry.passForFollower(touched, caller),
      ).catch(node.errors.tolerate(partitionId));
    },
  };
}
