import type { LocalNode } from "../local-node.ts";
import type { RequestIn, ResponseIn } from "../peers/protocol.ts";
import { callReplicas, type ReplicaCalls } from "../peers/replica-calls.ts";

interface Asked {
  readonly partitionId: number;
  readonly replicaId: number;
  readonly signal?: AbortSignal;
}

/** Calls the server of another replica. @returns undefined if that is unknown or down, or does not answer */
export async function askReplica<K extends keyof ReplicaCalls>(
  { directory, errors, peers, raft }: LocalNode,
  { partitionId, replicaId, signal }: Asked,
  kind: K,
  request: RequestIn<ReplicaCalls, K>,
): Promise<ResponseIn<ReplicaCalls, K> | undefined> {
  const nodeId = raft.nodeOf(partitionId, replicaId);
  if (nodeId === undefined || directory.isUp(nodeId) === false) return undefined;
  const asking = callReplicas(peers, { nodeId, signal }, kind, request);
  return await asking.catch(errors.tolerate("attempt"));
}
