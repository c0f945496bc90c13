/* The requests of PeerService.CallReplicas: `[tag u8]` and the fields. What a kind of request holds never changes. */

import { FLAG, INTEGER, listOf, optional, struct } from "../../base/codec.ts";
import { FINGERPRINT } from "../../topics/fingerprints.ts";
import type { PeerCalls } from "../peers/peers.ts";
import { joinTag, PeerProtocol, type RequestIn, type ResponseIn } from "../peers/protocol.ts";

const ANSWER_MS = 2_000;

const REPLICA = { partitionId: INTEGER, replicaId: INTEGER };

const REPLICA_CALLS = {
  /** The fingerprints of each of these replicas, or nothing if it is not in service. It wakes no partition. */
  fingerprints: {
    tag: 1,
    request: listOf(struct(REPLICA)),
    response: listOf(optional(listOf(FINGERPRINT))),
  },
  /** Asks a replica to compare its record at that offset with the others. The response is false if it is not in service. */
  checkRecord: { tag: 2, request: struct({ ...REPLICA, offset: INTEGER }), response: FLAG },
  /** Where the files of each of these replicas end, with the records of an unfinished copy; nothing if it is not in service. */
  endOffsets: { tag: 3, request: listOf(struct(REPLICA)), response: listOf(optional(INTEGER)) },
  /** Tells the leader of a partition that another replica has been read by key. Since feature level 22. */
  readByKey: { tag: 8, request: INTEGER, response: struct({}) },
  /** Whether the replica of that partition can be read by key without a scan. Since feature level 22. */
  hasKeyIndex: { tag: 9, request: INTEGER, response: FLAG },
};

type ReplicaCalls = typeof REPLICA_CALLS;

export type ReplicaHandlers = {
  readonly [K in keyof ReplicaCalls]: (
    request: RequestIn<ReplicaCalls, K>,
  ) => ResponseIn<ReplicaCalls, K>;
};

export const REPLICA_PROTOCOL = new PeerProtocol(REPLICA_CALLS);

/** @throws as `PeerCalls.callReplicas` */
export function callReplicas<K extends keyof ReplicaCalls>(
  peers: PeerCalls,
  { nodeId, signal }: { readonly nodeId: string; readonly signal: AbortSignal | undefined },
  kind: K,
  request: RequestIn<ReplicaCalls, K>,
): Promise<ResponseIn<ReplicaCalls, K>> {
  return REPLICA_PROTOCOL.call(kind, request, (encoded) =>
    peers.callReplicas(nodeId, joinTag(encoded), {
      timeoutMs: ANSWER_MS,
      ...(signal && { signal }),
    }),
  );
}
