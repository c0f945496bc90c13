/*
 * A Kafka consumer that must rewind after a split (ADR 109) would fetch the foreign records again from a follower or a former
 * leader that lacks the split. It is therefore told to rewind only when no such replica serves consumers.
 */
import { mayHaveFetchedForeign } from "../../topics/state/transaction-rules.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import { splitStatusOf } from "../splits/progress.ts";

/** A replica that lacks a split is stale well within this time: see `raft/replica-freshness.ts`. */
const STALE_US = 10_000_000;

export function mayReadStaleReplica(
  { clock }: LocalNode,
  { machine }: LocalReplica,
  group: string,
) {
  const { state } = machine;
  const nowUs = clock.wallUs();
  const isRecent = Math.abs(nowUs - state.splitTransactions.splitUs) < STALE_US;
  return isRecent && mayHaveFetchedForeign(state, group, nowUs);
}

/** @throws `SplitGate.error` unless all replicas have applied the last split */
export async function checkAllSplit(node: LocalNode, replica: LocalReplica): Promise<void> {
  const status = await splitStatusOf(node, replica);
  if (status?.replicas.some(({ pendingBytes }) => pendingBytes === undefined))
    throw replica.handle.splitGate.error();
}
