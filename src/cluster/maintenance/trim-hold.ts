/*
 * A replica finds its erased records by their tombstones. The copy of a delayed record can follow its tombstone, so a trim that
 * removes only the tombstone must wait until the replicas have erased the copy (ADR 105).
 */

import { pause } from "../../base/pause.ts";
import { membersOf } from "../../raft/core.ts";
import type { PartitionMachine } from "../../topics/replica/partition-machine.ts";
import { coveredCountOf } from "../../topics/state/erasure-point.ts";
import type { LocalNode } from "../local-node.ts";
import { callReplicas } from "../peers/replica-calls.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";

const PAUSE_MS = 100;

/** The `coveredCountOf` that the files of the replica have reached. */
export function rewrittenCountOf({ savedKeysErasedOffset, state }: PartitionMachine): number {
  return coveredCountOf(state.keyErasure, savedKeysErasedOffset);
}

/** Whether a replica may still need a tombstone below `beforeOffset`. One that does not answer must not stop retention. */
export async function isTrimHeld(
  node: LocalNode,
  { entry, machine, raft }: LocalReplica,
  beforeOffset: number,
): Promise<boolean> {
  const { delays, keyErasure, startOffset } = machine.state;
  const endOffset = Math.min(beforeOffset, keyErasure.endOffset);
  const copiesEnd = Math.min(delays.copies.end, keyErasure.recordsEnd);
  if (endOffset <= startOffset || copiesEnd <= beforeOffset) return false;
  const ask = async (replicaId: number) => {
    if (replicaId === entry.replicaId) return rewrittenCountOf(machine);
    const nodeId = node.raft.nodeOf(entry.id, replicaId);
    if (nodeId === undefined || node.directory.isUp(nodeId) === false) return undefined;
    const asking = callReplicas(node.peers, { nodeId, signal: undefined }, "rewritten", entry.id);
    return await asking.catch(node.errors.tolerate("attempt"));
  };
  const counts = await Promise.all([...membersOf(raft.conf)].map(ask));
  const wanted = coveredCountOf(keyErasure, endOffset);
  return counts.some((count) => count !== undefined && count < wanted);
}

/** Waits until the trim is not held any more, or the time is over. @param endMs in monotonic time */
export async function waitForTrim(
  node: LocalNode,
  replica: LocalReplica,
  beforeOffset: number,
  endMs: number,
): Promise<void> {
  const mayWait = () => replica.raft.isLeaderReady && node.clock.monotonicMs() < endMs;
  while (mayWait() && (await isTrimHeld(node, replica, beforeOffset)))
    await pause(node.clock, PAUSE_MS);
}
