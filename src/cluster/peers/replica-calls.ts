/* The requests of PeerService.CallReplicas: `[tag u8]` and the fields. What a kind of request holds never changes. */

import { type Decoded, FLAG, INTEGER, listOf, optional, struct, TEXT } from "../../base/codec.ts";
import { PASSED_LOG, TOUCHED_KEYS } from "../../topics/expiry/host.ts";
import { OFFSETS } from "../../topics/groups/commands.ts";
import { JOB_OUTCOME } from "../../topics/groups/handover.ts";
import { FINGERPRINT } from "../../topics/state/fingerprints.ts";
import { ERASED_TOMBSTONES } from "../../topics/state/tombstone-removal.ts";
import type { PeerCalls } from "./peers.ts";
import { joinTag, PeerProtocol, type RequestIn, type ResponseIn } from "./protocol.ts";

const ANSWER_MS = 2_000;

const REPLICA = { partitionId: INTEGER, replicaId: INTEGER };

/** The response is absent unless the replica has applied the split into so many partitions. */
const SPLIT_PARTITION = { partitionId: INTEGER, partitionCount: INTEGER };

const STANDING = struct({
  /** The replica has diverged or was outvoted, and never serves again. */
  isSetAside: FLAG,
  /** The index of the last snapshot that it has installed, or 0. Absent if it is not in service. */
  copiedIndex: optional(INTEGER),
  /** See `OpenCase`. */
  cases: listOf(struct({ otherId: INTEGER, copiedIndexMax: INTEGER, hasMajority: FLAG })),
});

export type Standing = Decoded<typeof STANDING>;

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
  /** Whether the replica is a copy, and from which replicas it is known to differ. */
  standing: { tag: 4, request: struct(REPLICA), response: STANDING },
  /** Tells the leader of a partition that another replica has been read by key. */
  readByKey: { tag: 8, request: INTEGER, response: struct({}) },
  /** Whether the replica of that partition can be read by key without a scan. */
  hasKeyIndex: { tag: 9, request: INTEGER, response: FLAG },
  /** The `KeyErasure.endOffset` of the replica of that partition; nothing if it is not in service. */
  keyErasure: { tag: 10, request: INTEGER, response: optional(INTEGER) },
  /** `PartitionMachine.erasedTombstones`, and the mark of the replica's removed ones; nothing if it is not in service. */
  tombstones: {
    tag: 61,
    request: struct(REPLICA),
    response: optional(struct({ erased: ERASED_TOMBSTONES, removedMark: INTEGER })),
  },
  /** See `rewrittenCountOf`, for the replica of that partition; nothing if it is not in service. */
  rewritten: { tag: 59, request: INTEGER, response: optional(INTEGER) },
  /** See `JournalPurge.finish`. */
  finishErasure: {
    tag: 11,
    request: struct({ ...REPLICA, endOffset: INTEGER, index: INTEGER }),
    response: FLAG,
  },
  /** See `finishSplit`. It exists from feature level 26 on. */
  finishSplit: {
    tag: 73,
    request: struct({
      partitionId: INTEGER,
      countBefore: INTEGER,
      count: INTEGER,
      isHurried: FLAG,
    }),
    response: FLAG,
  },
  /** See `findObstacle`. It and the next one exist from feature level 26 on. */
  splitObstacle: {
    tag: 70,
    request: struct({ partitionIds: listOf(INTEGER), countBefore: INTEGER, count: INTEGER }),
    response: optional(TEXT),
  },
  /** See `pendingBytesOf`. */
  splitProgress: {
    tag: 71,
    request: struct({ partitionId: INTEGER, count: INTEGER }),
    response: optional(INTEGER),
  },
  /** See `ExpiryHost.askLeader`. It exists from feature level 26 on. */
  expireKeys: {
    tag: 62,
    request: struct({ partitionId: INTEGER, touched: TOUCHED_KEYS }),
    response: optional(PASSED_LOG),
  },
  /** See `outcomesOf`. This call and the next exist from feature level 26 on. */
  jobOutcomes: {
    tag: 75,
    request: struct({ ...SPLIT_PARTITION, group: TEXT, offsets: OFFSETS }),
    response: optional(listOf(JOB_OUTCOME)),
  },
  /** Whether a child still waits for such outcomes. */
  hasFrozenJobs: { tag: 76, request: struct(SPLIT_PARTITION), response: optional(FLAG) },
};

export type ReplicaCalls = typeof REPLICA_CALLS;

export type ReplicaHandlers = {
  readonly [K in keyof ReplicaCalls]: (
    request: RequestIn<ReplicaCalls, K>,
  ) => ResponseIn<ReplicaCalls, K> | Promise<ResponseIn<ReplicaCalls, K>>;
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

/** @throws as {@link callReplicas} */
export function askStanding(
  peers: PeerCalls,
  partitionId: number,
  { nodeId, replicaId }: { readonly nodeId: string; readonly replicaId: number },
  signal?: AbortSignal,
): Promise<Standing> {
  return callReplicas(peers, { nodeId, signal }, "standing", { partitionId, replicaId });
}
