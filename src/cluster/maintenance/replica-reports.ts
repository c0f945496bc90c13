import { membersOf } from "../../raft/core.ts";
import type { CompactedPartition } from "../cluster-view.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";

const ANSWER_MS = 2_000;

interface Report {
  /** By replica ID. */
  readonly compacted: ReadonlyMap<number, CompactedPartition>;
  readonly isDiskFull: boolean;
}

/** Nothing is known of the replicas of a server that is down. */
const NO_REPORT: Report = { compacted: new Map(), isDiskFull: false };

/** What a leader needs to know about other replicas before records are removed. It serves one round, in which each server is asked at most once. */
export class ReplicaReports {
  readonly #node: LocalNode;
  readonly #signal: AbortSignal;
  readonly #byNode = new Map<string, Report>();

  constructor(node: LocalNode, signal: AbortSignal) {
    this.#node = node;
    this.#signal = signal;
  }

  /** Whether all voters and learners of a topic that this node leads have reached `offset`. */
  async haveReached(
    { entry, machine, raft, checkpointer }: LocalReplica,
    progress: "cleanOffset" | "abortedErasedEnd",
    offset: number,
  ): Promise<boolean> {
    const own = {
      cleanOffset: machine.savedCleanOffset,
      abortedErasedEnd: machine.abortedEraser.savedEnd,
    };
    if (own[progress] < offset) return false;
    const { conf, term } = raft;
    for (const replicaId of membersOf(conf)) {
      if (replicaId === checkpointer.replicaId) continue;
      if (((await this.compactedOf(entry.id, replicaId))?.[progress] ?? 0) < offset) return false;
    }
    // A replica that was added meanwhile has copied this one's files, unless there was another leader.
    return raft.term === term;
  }

  /** How far another replica has removed records; undefined if its server does not say. */
  async compactedOf(
    partitionId: number,
    replicaId: number,
  ): Promise<CompactedPartition | undefined> {
    return (await this.#reportOf(partitionId, replicaId)).compacted.get(replicaId);
  }

  /**
   * Whether full disks leave a topic that this node leads without a majority that can write. Only then may records be
   * removed that the archive still needs. Otherwise another replica takes over.
   */
  async isOutOfSpace(topic: LocalReplica): Promise<boolean> {
    const { entry, raft, checkpointer } = topic;
    const { isDiskFull, conf } = raft;
    const { voters } = conf;
    if (!isDiskFull && !voters.some((one) => this.#node.raft.isFull(entry.id, one))) return false;
    // The leader often has space, because full servers transfer their leaderships.
    let writableCount = isDiskFull ? 0 : 1;
    for (const replicaId of voters) {
      if (replicaId === checkpointer.replicaId) continue;
      if (!(await this.#reportOf(entry.id, replicaId)).isDiskFull) writableCount += 1;
    }
    return writableCount <= voters.length / 2;
  }

  async #reportOf(partitionId: number, replicaId: number): Promise<Report> {
    const nodeId = this.#node.raft.nodeOf(partitionId, replicaId);
    if (nodeId === undefined) return NO_REPORT;
    const report = this.#byNode.get(nodeId) ?? (await this.#ask(nodeId));
    this.#byNode.set(nodeId, report);
    return report;
  }

  #ask(nodeId: string): Promise<Report> {
    return this.#node.peers.report(nodeId, { timeoutMs: ANSWER_MS, signal: this.#signal }).then(
      ({ compacted = [], disk }) => ({
        compacted: new Map(compacted.map((one) => [one.replicaId, one])),
        isDiskFull: disk?.isFull === true,
      }),
      (error) => {
        this.#node.errors.reportBug(error, "attempt");
        return NO_REPORT;
      },
    );
  }
}
