import type { Abortable } from "../../base/abortable.ts";
import { ProglogError } from "../../base/errors.ts";
import { MIB } from "../../base/units.ts";
import { withDeadline } from "../../base/wait.ts";
import type { LocalNode } from "../local-node.ts";
import { joinTag, splitTag } from "../peers/protocol.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import { offeredPartitions } from "./follower-reads.ts";
import { storeGroupConfigs } from "./group-configs.ts";
import {
  KAFKA_PROTOCOL,
  type KafkaCallKind,
  type PartitionResult,
  type ReplicaOffsets,
  type RequestOf,
  type ResponseOf,
} from "./peer-messages.ts";

/* Both ends of the calls in `peer-messages.ts`. */

/** A server answers after this time at the latest, so that one slow partition does not fail the others. */
const SERVE_MS_MAX = 2_000;
const CALL_MS_MAX = SERVE_MS_MAX + 500;

/** A page of a scan ends with the partition that reaches this size. */
const PAGE_BYTES = MIB;
/** An estimate for a replica and for an offset, without their texts. */
const ITEM_BYTES = 24;
/** The memory of a proposal, without its texts. */
const PROPOSAL_BYTES = 256;

/**
 * Calls a member of the cluster, which may be this server.
 * @returns the error if there is no response
 */
export async function callServer<K extends KafkaCallKind>(
  node: LocalNode,
  nodeId: string,
  kind: K,
  request: RequestOf<K>,
): Promise<ResponseOf<K> | ProglogError> {
  try {
    if (nodeId === node.server.nodeId) return await HANDLERS[kind](node, request);
    return await KAFKA_PROTOCOL.call(kind, request, (encoded) =>
      node.peers.callKafka(nodeId, joinTag(encoded), { timeoutMs: CALL_MS_MAX }),
    );
  } catch (error) {
    if (error instanceof ProglogError) return error;
    throw error;
  }
}

/** See `PeerHost.callKafka`. */
export function serveCall(node: LocalNode, bytes: Uint8Array): Promise<Uint8Array> {
  return KAFKA_PROTOCOL.serve(splitTag(bytes), (kind, request) => HANDLERS[kind](node, request));
}

type Handlers = {
  readonly [K in KafkaCallKind]: (node: LocalNode, request: RequestOf<K>) => Promise<ResponseOf<K>>;
};

const HANDLERS: Handlers = {
  async change(node, { changes, ...stamped }) {
    return await inLedPartitions(node, changes, async (topic, { committed }, caller) => {
      const { raft } = topic;
      const why =
        committed && node.stateMemory.admitOffset(topic, stamped.group, committed.metadata);
      if (why !== undefined) return resultOf("full", why);
      const bytes = PROPOSAL_BYTES + stamped.group.length + (committed?.metadata.length ?? 0);
      const command = { kind: "kafka-offset", ...stamped, committed } as const;
      const outcome = await raft.propose(command, { bytes, caller });
      // A partition refuses the command only while it is being restored.
      return resultOf(outcome.kind === "kafka-offset" ? outcome.verdict : "restoring");
    });
  },

  read: (node, request) => read(node, request, false),
  readStable: (node, request) => read(node, request, true),

  async lagSamples({ clock, kafkaLag }, { topicId, group }) {
    return kafkaLag.of(topicId, group, clock.monotonicMs());
  },

  scan: (node, request) => scan(node, request, committedIn),
  scanPending: (node, request) => scan(node, request, pendingIn),

  configure: storeGroupConfigs,

  readable: async (node) => offeredPartitions(node),

  async groupLimits(node, { partitionIds }) {
    const replicas = partitionIds.flatMap((id) => node.replicas.get(id) ?? []);
    const leader = replicas.find(({ raft }) => raft.isLeaderReady);
    const hasLimit = (leader === undefined ? replicas : [leader]).some(
      ({ machine }) => machine.state.groups.hasQuota,
    );
    return { isLeader: leader !== undefined, hasLimit };
  },

  async leaders(node) {
    return node.replicas.list().map(({ checkpointer: { partitionId, raft } }) => ({
      partitionId,
      term: raft.term,
      leaderReplicaId: raft.leaderReplicaId ?? 0,
    }));
  },
};

async function read(
  node: LocalNode,
  { group, partitionIds }: RequestOf<"read">,
  mustBeStable: boolean,
) {
  const wanted = partitionIds.map((partitionId) => ({ partitionId }));
  return await inLedPartitions(node, wanted, async ({ machine, raft }, _, caller) => {
    await raft.readIndex(caller);
    const { state } = machine;
    if (state.isRestoring) return resultOf("restoring");
    if (mustBeStable && state.transactions.hasPendingOffset(group)) return resultOf("unstable");
    return { ...resultOf("done"), committed: state.kafkaOffsets.get(group) };
  });
}

async function scan(
  node: LocalNode,
  { group, partitionIds, firstId }: RequestOf<"scan">,
  offsetsIn: typeof committedIn,
) {
  const topics = partitionIds?.flatMap((id) => node.replicas.get(id) ?? []) ?? node.replicas.list();
  const rest = topics.filter(({ entry }) => entry.id >= firstId);
  const replicas: ReplicaOffsets[] = [];
  let bytes = 0;
  for (const topic of rest.sort((left, right) => left.entry.id - right.entry.id)) {
    if (bytes >= PAGE_BYTES) return { replicas, nextId: topic.entry.id };
    const replica = scanReplica(node, topic, offsetsIn(topic, group));
    replicas.push(replica);
    bytes += ITEM_BYTES;
    for (const one of replica.offsets) bytes += ITEM_BYTES + one.group.length + one.metadata.length;
  }
  return { replicas, nextId: undefined };
}

function committedIn(
  { machine }: LocalReplica,
  group: string | undefined,
): ReplicaOffsets["offsets"] {
  const { kafkaOffsets } = machine.state;
  if (group === undefined)
    return Array.from(kafkaOffsets.all(), (one) => ({ ...one, metadata: "" }));
  const found = kafkaOffsets.get(group);
  return found === undefined ? [] : [found];
}

function pendingIn(
  { machine }: LocalReplica,
  group: string | undefined,
): ReplicaOffsets["offsets"] {
  return [...machine.state.transactions.open()]
    .flatMap(({ offsets }) => offsets)
    .filter((one) => group === undefined || one.group === group)
    .map((one) => ({ ...one, metadata: "", commitTimeUs: 0 }));
}

function scanReplica(
  { journal }: LocalNode,
  { machine, checkpointer }: LocalReplica,
  found: ReplicaOffsets["offsets"],
): ReplicaOffsets {
  const { partitionId, replicaId, raft } = checkpointer;
  const { startOffset, nextOffset } = machine.state;
  const hasOffsets = found.length > 0;
  const isApplied = raft.appliedIndex > 0 && raft.appliedIndex >= journal.lastIndex(replicaId);
  // After a start with many partitions, its election may not have begun yet.
  if (raft.leaderReplicaId === undefined && (hasOffsets || !isApplied)) raft.wake();
  const isLeader = raft.isLeaderReady;
  const offsets = isLeader ? found : [];
  const flags = { isLeader, isApplied, hasOffsets };
  return { partitionId, term: raft.term, ...flags, startOffset, nextOffset, offsets };
}

/** Does `work` in all partitions at the same time, so that their entries share a sync. */
async function inLedPartitions<Item extends { readonly partitionId: number }>(
  { clock, replicas }: LocalNode,
  items: readonly Item[],
  work: (replica: LocalReplica, item: Item, caller: Abortable) => Promise<PartitionResult>,
): Promise<PartitionResult[]> {
  const problem = "a majority of its replicas did not respond in time";
  const expired = Promise.withResolvers<PartitionResult>();
  const resultFor = async (item: Item, caller: Abortable): Promise<PartitionResult> => {
    const replica = replicas.get(item.partitionId);
    if (!replica?.raft.isLeaderReady) return resultOf("unavailable", "it has no leader");
    try {
      return await Promise.race([expired.promise, work(replica, item, caller)]);
    } catch (error) {
      if (error instanceof ProglogError) return resultOf("unavailable", error.message);
      throw error;
    }
  };
  const late = () => new ProglogError("DEADLINE_EXCEEDED", problem);
  return await withDeadline(clock, { timeoutMs: SERVE_MS_MAX, late }, (caller) => {
    caller.whenAborted(() => expired.resolve(resultOf("unavailable", problem)));
    return Promise.all(items.map((item) => resultFor(item, caller)));
  });
}

export function resultOf(status: PartitionResult["status"], problem = ""): PartitionResult {
  return { status, problem, committed: undefined };
}
