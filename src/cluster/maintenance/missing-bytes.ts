import type { LocalNode } from "../local-node.ts";
import { callReplicas } from "../peers/replica-calls.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";

/** A follower that is behind, and the replica here that leads it. */
export interface LaggingReplica {
  readonly leader: LocalReplica;
  readonly replicaId: number;
}

/**
 * Returns about how many bytes of records the followers on one node lack together. Only they know how much they have copied.
 * @returns undefined if that node, or one of the followers, does not tell
 */
export async function missingBytesOf(
  { directory, errors, peers }: LocalNode,
  nodeId: string,
  followers: readonly LaggingReplica[],
  signal: AbortSignal,
): Promise<number | undefined> {
  if (directory.isUp(nodeId) === false) return undefined;
  const asked = followers.map(({ leader, replicaId }) => ({
    partitionId: leader.entry.id,
    replicaId,
  }));
  const ends = await callReplicas(peers, { nodeId, signal }, "endOffsets", asked).catch(
    errors.tolerate("attempt"),
  );
  let bytes = 0;
  for (const [at, { leader }] of followers.entries()) {
    const end = ends?.[at];
    if (end === undefined) return undefined;
    const { startOffset, nextOffset } = leader.machine.state;
    if (end < nextOffset) bytes += leader.machine.bytesFrom(Math.max(end, startOffset));
  }
  return Math.round(bytes);
}
