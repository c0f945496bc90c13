/*
 * The consistent cut of a stopped server. All partitions share its journal, so they have stopped at the same moment.
 * That holds only for a partition's sole voter: with other voters, a replica may lack a decision or some records.
 */
import { isServerTopic } from "../../base/topic-names.ts";
import type { ClusterCuts, TakenCut } from "../../topics/transactions/cut.ts";
import { CutCapture } from "../cuts/cut-capture.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";

export interface StoppedCut extends Pick<ClusterCuts, "read"> {
  readonly taken: TakenCut;
}

/**
 * Ends the open transactions whose outcomes this server alone decides, and describes the result as a cut. One without a
 * decision is aborted. Only the states in memory change.
 *
 * @param applied the replicas that have applied their whole journal, including Kafka's coordinator
 */
export function cutStopped(
  node: LocalNode,
  applied: readonly LocalReplica[],
  archiveId: string,
): StoppedCut {
  const { state: catalogue } = node.catalogue;
  const timeUs = Math.floor(node.clock.wallUs());
  const sole = new Map(applied.filter(isSoleVoter).map((topic) => [topic.entry.id, topic]));
  for (const topic of sole.values()) endTransactions(topic, sole, timeUs);
  const topics = applied.filter(({ entry }) => !isServerTopic(entry.name));
  const partitions = topics.flatMap(({ entry: { id, name }, machine }) => {
    const { nextOffset, transactions } = machine.state;
    const { lastUseUs, openCount } = transactions;
    const isQuiet = sole.has(id) && openCount === 0;
    if (!isQuiet && lastUseUs === 0) return [];
    const nodeId = isQuiet ? node.server.nodeId : undefined;
    return { id, name, lastUseUs, isQuiet, isInput: false, logEndOffset: nextOffset, nodeId };
  });
  const byName = new Map(topics.map((topic) => [topic.entry.name, topic]));
  const hasHidden = catalogue.clientEntries().some(({ name }) => !byName.has(name));
  const { nextTopicId, topicsMade } = catalogue;
  const id = node.random.safeInteger();
  return {
    taken: { id, clusterId: archiveId, timeUs, nextTopicId, partitions, hasHidden },
    async read({ name, position }) {
      const topic = byName.get(name);
      if (topic === undefined) return undefined;
      const whole = new CutCapture(topic, { timeUs, topicsMade }, () => {}).resolve(() => false);
      return { totalBytes: whole.length, bytes: whole.subarray(position) };
    },
  };
}

function isSoleVoter({ checkpointer: { machine, raft, replicaId } }: LocalReplica): boolean {
  const voters = [...raft.conf.voters, ...raft.conf.votersOutgoing];
  return machine.canCapture && voters.length > 0 && voters.every((voter) => voter === replicaId);
}

function endTransactions(
  { machine, raft }: LocalReplica,
  coordinators: ReadonlyMap<number, LocalReplica>,
  clockUs: number,
): void {
  for (const { key } of [...machine.state.transactions.open()]) {
    const decisions = coordinators.get(key.coordinatorId)?.machine.state.decisions;
    if (decisions === undefined) continue;
    const isCommitted = decisions.pending.get(key.number)?.isCommitted === true;
    const command = { kind: "end", key, isCommitted } as const;
    machine.state.apply(
      { kind: "transaction", command, clockUs, atMs: 0 },
      raft.appliedIndex,
      raft.term,
      machine.conflicts,
    );
  }
}
