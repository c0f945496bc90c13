import { hasReason } from "../../base/errors.ts";
import { forEachOf } from "../../base/for-each.ts";
import {
  COMPARED_OFFSETS_MAX,
  compareHistories,
  compareRange,
  type History,
} from "../../topics/replica/history.ts";
import type { LocalNode } from "../local-node.ts";
import { callReplicas } from "../peers/replica-calls.ts";
import { peerHistory } from "../replicas/peer-history.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import type { DifferencePlace, OpenCase, OtherReplica } from "./open-cases.ts";
import { type Agreement, type Difference, otherReplicasOf, type Verdicts } from "./verdicts.ts";

/** One round checks so many replicas, and so many of them at the same time. */
const ROUND_MAX = 100;
const AT_ONCE = 4;
const RETRY_MS = 5_000;

interface Check {
  /** The replica's next offset when it began to follow the leader. */
  readonly endOffset: number;
  /** Another replica has another record here. The check then asks all replicas, until they agree. */
  differentOffset?: number | undefined;
  dueMs: number;
}

/**
 * Compares a replica's last record with that of each leader that it begins to follow (ADR 66). A server that has forgotten
 * its vote lets a term have two leaders, and Raft takes their entries for the same ones.
 */
export class HistoryChecks {
  readonly #verdicts: Verdicts;
  readonly #node: LocalNode;
  /** By topic: the term in which the replica here follows a leader. */
  readonly #followed = new Map<number, number>();
  readonly #checks = new Map<number, Check>();

  constructor(node: LocalNode, verdicts: Verdicts) {
    this.#node = node;
    this.#verdicts = verdicts;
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
    if (this.#checks.get(partitionId)?.differentOffset !== undefined) return;
    const { startOffset, nextOffset } = replica.machine.state;
    const endOffset = this.#checks.get(partitionId)?.endOffset ?? nextOffset;
    if (endOffset > startOffset) this.#checks.set(partitionId, { endOffset, dueMs: 0 });
    else this.#checks.delete(partitionId);
  }

  /** See `REPLICA_CALLS.checkRecord`. */
  checkRecord(partitionId: number, replicaId: number, offset: number): boolean {
    if (this.#node.replicas.get(partitionId)?.entry.replicaId !== replicaId) return false;
    if (this.#checks.get(partitionId)?.differentOffset === undefined)
      this.#checks.set(partitionId, { endOffset: offset + 1, differentOffset: offset, dueMs: 0 });
    return true;
  }

  async run(signal: AbortSignal): Promise<void> {
    const { clock, replicas, logger } = this.#node;
    // A case outlasts the process that has opened it.
    for (const replica of this.#verdicts.disputed) {
      const { offsets } = this.#openCaseOf(replica) ?? {};
      if (offsets) this.checkRecord(replica.entry.id, replica.entry.replicaId, offsets.first);
    }
    const nowMs = clock.monotonicMs();
    const due = [...this.#checks].filter(
      ([id, { dueMs, differentOffset }]) =>
        dueMs <= nowMs && (this.#followed.has(id) || differentOffset !== undefined),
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

  #openCaseOf(replica: LocalReplica): OpenCase | undefined {
    return this.#verdicts.casesOf(replica).find(({ subject }) => subject === "records");
  }

  /** @returns false if it has to be repeated */
  async #check(replica: LocalReplica, check: Check, signal: AbortSignal): Promise<boolean> {
    const isSame =
      check.differentOffset === undefined && (await this.#checkLeader(replica, check, signal));
    if (check.differentOffset === undefined) return isSame;
    return await this.#checkAll(replica, check.differentOffset, signal);
  }

  /** Notes a difference in `check`. @returns false if there is one, or the leader does not have the records yet */
  async #checkLeader(
    { entry, machine, raft, checkpointer }: LocalReplica,
    check: Check,
    signal: AbortSignal,
  ): Promise<boolean> {
    const { leaderReplicaId: replicaId = 0 } = raft;
    const nodeId = this.#node.directory.nodeOf(entry.id, replicaId);
    // A request that the leader mistakes for the copy could make it send its snapshot again.
    if (nodeId === undefined || replicaId === entry.replicaId || checkpointer.isInstalling)
      return false;
    const other = await peerHistory(this.#node.peers, entry, { nodeId, replicaId }, signal);
    // The leader's entries may have been applied after different ones, and their records can be the same again.
    for (const nextOffset of new Set([check.endOffset, machine.state.nextOffset])) {
      const own = { ...machine.history, nextOffset };
      const { differentOffset } = await compareHistories(own, other, COMPARED_OFFSETS_MAX);
      if (differentOffset === undefined) continue;
      check.differentOffset = differentOffset;
      return false;
    }
    return other.nextOffset >= check.endOffset;
  }

  /** Compares one record with all other replicas. @returns true if none differs any more */
  async #checkAll(replica: LocalReplica, offset: number, signal: AbortSignal): Promise<boolean> {
    const { peers, errors } = this.#node;
    const { entry, machine } = replica;
    const own = { ...machine.history, nextOffset: machine.state.nextOffset };
    const histories = new Map<number, History>();
    const differences: Difference[] = [];
    const agreements: Agreement[] = [];
    const absentIds: number[] = [];
    const index = replica.raft.appliedIndex;
    const offsets = { first: offset, end: offset + 1 };
    const covers = (place: DifferencePlace) => place.offsets?.first === offset;
    const others = otherReplicasOf(this.#node, replica);
    const compare = async (other: OtherReplica) => {
      const theirs = await peerHistory(peers, entry, other, signal);
      histories.set(other.replicaId, theirs);
      const relation = await compareRecord(own, theirs, offset);
      if (relation === "same") agreements.push({ other, index, covers });
      else if (relation === "removed") absentIds.push(other.replicaId);
      if (relation !== "different") return;
      const agreesWith = async ({ replicaId }: OtherReplica) =>
        (await compareRecord(theirs, histories.get(replicaId) ?? own, offset)) === "same";
      const what = `has another record at offset ${offset}`;
      differences.push({ other, what, index, offsets, differentOffset: offset, agreesWith });
    };
    const comparisons = others.map((other) =>
      compare(other).catch((error) => {
        errors.reportBug(error, "attempt");
        if (hasReason(error, "REPLICA_MISSING")) absentIds.push(other.replicaId);
      }),
    );
    await Promise.all(comparisons);
    const outvoted = await this.#verdicts.decide(replica, {
      subject: "records",
      differences,
      agreements,
    });
    // A leader follows nobody, so it has no other reason to compare this record.
    for (const { nodeId, replicaId } of outvoted.map(({ other }) => other)) {
      const request = { partitionId: entry.id, replicaId, offset };
      await callReplicas(peers, { nodeId, signal }, "checkRecord", request);
    }
    const isOpen = this.#openCaseOf(replica)?.offsets?.first === offset;
    return !isOpen && agreements.length + absentIds.length === others.length;
  }
}

/** "behind" if a replica does not have the offset yet, and "removed" if one has trimmed or compacted it. */
async function compareRecord(left: History, right: History, offset: number) {
  if (offset < Math.max(left.firstOffset, right.firstOffset)) return "removed";
  if (offset >= Math.min(left.nextOffset, right.nextOffset)) return "behind";
  const { commonEnd, differentOffset } = await compareRange(left, right, offset, offset + 1);
  if (differentOffset !== undefined) return "different";
  return commonEnd === undefined ? "removed" : "same";
}
