import { hasReason } from "../../base/errors.ts";
import type { Contradictor } from "../../raft/errors.ts";
import type { History } from "../../topics/replica/history.ts";
import type { PeerCalls } from "../peers/peers.ts";
import type { LocalEntry } from "./open-partition.ts";

const SILENCE_MS = 5_000;

/** The records of another replica of a topic. @throws what the peer answers, or NO_QUORUM when it cannot be reached */
export async function peerHistory(
  peers: PeerCalls,
  topic: LocalEntry,
  { nodeId, replicaId }: Contradictor,
  signal: AbortSignal,
): Promise<History> {
  const replicas = { partitionId: topic.id, fromReplica: topic.replicaId, toReplica: replicaId };
  const options = { timeoutMs: SILENCE_MS, signal };
  const frames = (firstOffset: number, endOffset: number) =>
    peers.copyRange(nodeId, { ...replicas, firstOffset, endOffset }, options);
  // The refusal of an impossible range names the replica's offsets, in every version.
  try {
    for await (const _ of frames(0, Number.MAX_SAFE_INTEGER)) break;
  } catch (error) {
    if (!hasReason(error, "OFFSET_OUT_OF_RANGE")) throw error;
    const { firstOffset, nextOffset } = error.metadata;
    const range = { firstOffset: Number(firstOffset), nextOffset: Number(nextOffset) };
    if (range.firstOffset <= range.nextOffset) return { ...range, frames };
  }
  throw new Error("The peer has not reported its offsets");
}
