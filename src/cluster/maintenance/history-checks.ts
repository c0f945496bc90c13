import { forEachOf } from "../../base/for-each.ts";
import { LogContradictedError } from "../../raft/errors.ts";
import { COMPARED_OFFSETS_MAX, compareHistories } from "../../topics/history.ts";
import type { LocalNode } from "../local-node.ts";
import { peerHistory } from "../replicas/peer-history.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";

/** One round checks so many replicas, and so many of them at the same time. */
const ROUND_MAX = 100;
const AT_ONCE = 4;
const RETRY_MS = 5_000;

interface Check {
  /** The replica's next offset when it began to follow the leader. */
  readonly endOffset: number;
  dueMs: number;
}

/**
 * Compares a replica's last record with that of each leader that it begins to follow (ADR 66). A server that has forgotten
 * its vote lets a term have two leaders, and Raft takes their entries for the same ones.
 */
export class HistoryChecks {
  readonly #node: LocalNode;
  /** By topic: the term in which the replica here follows a leader. */
  readonly #followed = new Map<number, number>();
  readonly #checks = new Map<number, Check>();

  constructor(node: LocalNode) {
    this.#node = node;
  }

  /** Must be called when a partition's leader changes, before the entries of the new one are applied. */
  partitionChanged(partitionId: number): void {
    const replica = this.#node.replicas.get(partitionId);
    if (replica === undefined) this.#checks.delete(partitionId);
    const { role, leaderReplicaId, term = 0 } = replica?.raft ?? {};
    if (replica === undefined || role !== "follower" || leaderReplicaId === undefined) {
      this.#followed.delete(partitionId);
      return;
    }
    if (this.#followed.get(partitionId) === term) return;
    this.#followed.set(partitionId, term);
    const { startOffset, nextOffset } = replica.machine.state;
    const endOffset = this.#checks.get(partitionId)?.endOffset ?? nextOffset;
    if (endOffset > startOffset) this.#checks.set(partitionId, { endOffset, dueMs: 0 });
    else this.#checks.delete(partitionId);
  }

  async run(signal: AbortSignal): Promise<void> {
    const { clock, replicas, logger } = this.#node;
    const nowMs = clock.monotonicMs();
    const due = [...this.#checks].filter(
      ([id, { dueMs }]) => dueMs <= nowMs && this.#followed.has(id),
    );
    await forEachOf(due.slice(0, ROUND_MAX), AT_ONCE, async ([partitionId, check]) => {
      const topic = replicas.get(partitionId);
      if (topic === undefined || signal.aborted) return;
      check.dueMs = nowMs + RETRY_MS;
      try {
        const isDone = await this.#check(topic, check, signal);
        if (isDone && this.#checks.get(partitionId) === check) this.#checks.delete(partitionId);
      } catch (error) {
        this.#node.errors.reportBug(error, "attempt");
        const fields = { topicId: partitionId, why: `${error}` };
        logger.debug("Failed to compare a replica with its leader; retrying", fields);
      }
    });
  }

  /** @returns false if it has to be repeated, because the leader does not have the records yet */
  async #check(
    { entry, machine, raft, checkpointer }: LocalReplica,
    { endOffset }: Check,
    signal: AbortSignal,
  ) {
    const { leaderReplicaId: replicaId = 0 } = raft;
    const nodeId = this.#node.directory.nodeOf(entry.id, replicaId);
    // A refused request would make the leader send its snapshot again.
    if (nodeId === undefined || replicaId === entry.replicaId || checkpointer.isInstalling)
      return false;
    const other = await peerHistory(this.#node.peers, entry, { nodeId, replicaId }, signal);
    // The leader's entries may have been applied after different ones, and their records can be the same again.
    for (const nextOffset of new Set([endOffset, machine.state.nextOffset])) {
      const own = { ...machine.history, nextOffset };
      const { differentOffset } = await compareHistories(own, other, COMPARED_OFFSETS_MAX);
      if (differentOffset === undefined) continue;
      const why = `the leader has another record at offset ${differentOffset}`;
      raft.fail(new LogContradictedError(why, { nodeId, replicaId, differentOffset }));
      return true;
    }
    return other.nextOffset >= endOffset;
  }
}
