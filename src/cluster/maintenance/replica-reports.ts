import { membersOf } from "../../raft/core.ts";
import type { CompactedTopic } from "../cluster-view.ts";
import type { LocalNode, OpenTopic } from "../replicas/reconciler.ts";

const ANSWER_MS = 2_000;

/** How far replicas have durably removed records. It serves one round, in which each server is asked at most once. */
export class ReplicaReports {
  readonly #node: LocalNode;
  readonly #signal: AbortSignal;
  readonly #byNode = new Map<string, ReadonlyMap<number, CompactedTopic>>();

  constructor(node: LocalNode, signal: AbortSignal) {
    this.#node = node;
    this.#signal = signal;
  }

  /** Whether all voters and learners of a topic that this node leads have reached `offset`. */
  async haveReached(
    { entry, partition }: OpenTopic,
    progress: "cleanOffset" | "erasedEnd",
    offset: number,
  ): Promise<boolean> {
    const { machine, raft } = partition;
    const own = { cleanOffset: machine.savedCleanOffset, erasedEnd: machine.eraser.savedEnd };
    if (own[progress] < offset) return false;
    const { conf, term } = raft;
    for (const replicaId of membersOf(conf)) {
      if (replicaId === partition.replicaId) continue;
      const nodeId = this.#node.raft.nodeOf(entry.id, replicaId);
      if (nodeId === undefined) return false;
      const reports = this.#byNode.get(nodeId) ?? (await this.#ask(nodeId));
      this.#byNode.set(nodeId, reports);
      if ((reports.get(replicaId)?.[progress] ?? 0) < offset) return false;
    }
    // A replica that was added meanwhile has copied this one's files, unless there was another leader.
    return raft.term === term;
  }

  #ask(nodeId: string): Promise<ReadonlyMap<number, CompactedTopic>> {
    return this.#node.peers.report(nodeId, { timeoutMs: ANSWER_MS, signal: this.#signal }).then(
      ({ compacted = [] }) => new Map(compacted.map((one) => [one.replicaId, one])),
      // Nothing is known of the replicas of a server that is down.
      () => new Map(),
    );
  }
}
