import { hasReason, ProglogError } from "../../base/errors.ts";
import { waitFor } from "../../base/wait.ts";
import type { Decision } from "../../topics/transactions/decisions.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import type { PartitionCalls } from "./partition-calls.ts";

/** A partition that has no leader or does not respond in this time does not prevent the deletion of its topic. */
const ASK_MS_MAX = 1_000;

export async function decisionsOf({ machine }: LocalReplica): Promise<Decision[]> {
  return [...machine.state.decisions.pending.values()];
}

/**
 * Sends the decisions of a topic to their participants, which would abort those transactions after its deletion. A
 * deletion is the remedy for a lost topic and for a full disk, so neither makes this fail.
 * @throws TRANSACTION_PENDING if a participant is unavailable
 */
export async function completeBeforeDeletion(
  { catalogue, clock }: LocalNode,
  calls: PartitionCalls,
  topic: string,
): Promise<void> {
  const ownIds = new Set(catalogue.state.partitionsOf(topic).map(({ id }) => id));
  const found: (Decision & { readonly coordinatorId: number })[] = [];
  const nowMs = clock.monotonicMs();
  const collect = async (coordinatorId: number) => {
    try {
      const decisions = await calls.call(coordinatorId, "decisions", {}, nowMs);
      for (const decision of decisions) found.push({ ...decision, coordinatorId });
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
    }
  };
  await waitFor(clock, ASK_MS_MAX, Promise.all(Array.from(ownIds, collect)));

  const refuseUnavailable = (error: unknown) => {
    if (hasReason(error, "TOPIC_NOT_FOUND") || hasReason(error, "DISK_FULL")) return;
    if (!hasReason(error, "TRANSACTION_PENDING")) throw error;
    throw new ProglogError(
      "TRANSACTION_PENDING",
      `Cannot delete topic "${topic}" yet: it has the outcome of a transaction that an unavailable topic still needs. Recover that topic first, or delete it if its servers are permanently lost`,
      { metadata: { topic, outcome: "none" }, cause: error },
    );
  };
  const sending = found.flatMap(({ isCommitted, partitionIds, ...key }) =>
    partitionIds
      .filter((id) => !ownIds.has(id))
      .map((id) => calls.call(id, "end", { key, isCommitted }).catch(refuseUnavailable)),
  );
  await Promise.all(sending);
}
