/*
 * A compaction. The leader decides how far a topic is compacted, and every replica rewrites its own files (ADR 28).
 *
 * | step | file | what happens |
 * | --- | --- | --- |
 * | 1 | this file | At each retention interval, `planCompaction` checks the compacted topics that this node leads. |
 * | 2 | `topics/cleanup/compaction-plan.ts` | `nextEnd` decides whether a compaction is due, and up to which offset. The leader proposes that offset. |
 * | 3 | `topics/state/partition-state.ts` | When the entry is applied, the offset becomes part of the topic's state on every replica. |
 * | 4 | `cleaner-workers.ts` | A worker lets the replica's cleaner (`topics/cleanup/cleaner.ts`) make a pass. Four workers share a limited rate. |
 * | 5 | `topics/cleanup/compactor.ts` | The compactor finds each key's latest record, in memory or in a spill file (`topics/cleanup/spill-file.ts`). |
 * | 6 | `storage/segment-rewrite.ts` | The records that remain are written to a new segment. |
 * | 7 | `../replicas/checkpointer.ts` | A checkpoint names the new files. Only then are the old files deleted. |
 *
 * The erasure of deleted keys shares these rounds and workers: see `topics/state/erasure-point.ts` and `tombstone-removal.ts` beside it.
 *
 * Compression needs no decision of the leader, and consists of steps 6 and 7.
 *
 * `topics/replica/served-copies.ts` limits how long a replica that copies from this one can delay these steps.
 */

import { nextEnd } from "../../topics/cleanup/compaction-plan.ts";
import { nextOrphanErasure } from "../../topics/delays/erasure.ts";
import { nextAbortedErasedEnd } from "../../topics/erasure/aborted-eraser.ts";
import { firstUnfinishedFrom } from "../../topics/groups/dead-letters/retention.ts";
import type { Archiver } from "../backup/archiver.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import { propose } from "../transactions/propose.ts";
import type { KeyErasurePlanner } from "./key-erasure.ts";
import type { OverdueMaintenance } from "./overdue.ts";
import type { RemovalFailures } from "./removal-failures.ts";
import { ReplicaReports } from "./replica-reports.ts";
import { TombstonePlanner } from "./tombstone-planner.ts";

interface PlannerParts {
  readonly archiver: Archiver;
  readonly keyErasure: KeyErasurePlanner;
  readonly overdue: OverdueMaintenance;
  readonly failures: RemovalFailures;
  readonly stopping: AbortSignal;
  /** Applies retention to a topic now. */
  trim(replica: LocalReplica, reports: ReplicaReports): Promise<void>;
}

/** Proposes the compactions and erasures of the partitions that this server leads, so that all replicas remove the same records. */
export class RemovalPlanner {
  readonly #node: LocalNode;
  readonly #parts: PlannerParts;
  readonly #tombstones: TombstonePlanner;

  constructor(node: LocalNode, parts: PlannerParts) {
    this.#node = node;
    this.#parts = parts;
    this.#tombstones = new TombstonePlanner(node, parts.keyErasure, parts.stopping);
  }

  async planCompaction(): Promise<void> {
    const topics = this.#node.replicaIndex.using("compaction");
    const reports = new ReplicaReports(this.#node, this.#parts.stopping);
    const rangesMax = this.#node.stateMemory.abortedRangesMax(topics);
    for (const replica of topics) {
      if (this.#parts.stopping.aborted) return;
      const { effectiveSettings, state, copies } = replica.machine;
      if (copies.holdsPlans) continue;
      if (replica.raft.isLeaderReady && !state.transactions.isUnused)
        await this.#planErasure(replica, reports, rangesMax).catch((error) =>
          this.#parts.failures.report(replica, error),
        );
      if (state.isRestoring) continue;
      if (replica.raft.isLeaderReady)
        await this.#planKeyErasure(replica, reports).catch((error) =>
          this.#parts.failures.report(replica, error),
        );
      if (!replica.raft.isLeaderReady) continue;
      const planning =
        effectiveSettings.compaction === 0
          ? this.#tombstones.plan(replica)
          : this.#planTopic(replica, reports);
      await planning.catch((error) => this.#parts.failures.report(replica, error));
    }
  }

  async #planKeyErasure(replica: LocalReplica, reports: ReplicaReports): Promise<void> {
    if (await this.#parts.keyErasure.plan(replica, reports))
      this.#parts.overdue.advanced("erase", replica.entry.id);
  }

  async #planTopic(topic: LocalReplica, reports: ReplicaReports): Promise<void> {
    const { machine: replica } = topic;
    const { compaction: point } = replica.state;
    const nowUs = this.#node.clock.wallUs();
    const dueOffset = await nextEnd(replica, nowUs, this.#node.clockWatch.isTrusted);
    const { offsets: archived } = this.#parts.archiver;
    const isOutOfSpace = await reports.isOutOfSpace(topic);
    // If a record is removed before it is archived, the times at which it was the latest one cannot be restored.
    const heldFrom = isOutOfSpace ? dueOffset : archived.of(topic);
    const waitingFrom = this.#unfinishedFrom(topic);
    const wanted = Math.min(dueOffset, heldFrom, waitingFrom);
    const mayAdvance =
      wanted > point.endOffset &&
      (isOutOfSpace || (await archived.confirm(topic, replica.state.startOffset, wanted)));
    const endOffset = mayAdvance ? wanted : point.endOffset;
    const tombstoneBounds = await this.#nextTombstoneBounds(topic, reports, nowUs);
    const isRaised =
      endOffset > point.endOffset ||
      tombstoneBounds.cleanOffset > point.cleanOffset ||
      tombstoneBounds.removedTombstonesEnd > point.removedTombstonesEnd;
    if (isRaised) {
      // Records do not count while their compaction is pending, so retention must get a turn between two compactions.
      await this.#parts.trim(topic, reports);
      const isHeld = mayAdvance && this.#unfinishedFrom(topic) < endOffset;
      if (replica.copies.holdsPlans || isHeld) return;
      await topic.handle.compact({ endOffset, ...tombstoneBounds });
    }
    const { compactionMaxLagMs } = replica.effectiveSettings;
    const erasure = nextOrphanErasure(replica.state, nowUs, compactionMaxLagMs);
    if (erasure !== undefined && !replica.copies.holdsPlans)
      await topic.handle.eraseCopies(erasure);
    if (mayAdvance || Math.min(dueOffset, waitingFrom) <= point.endOffset)
      this.#parts.overdue.advanced("plan", topic.entry.id);
  }

  /** Compaction stops at a delayed record that waits, and at an unfinished job of a group that holds retention. */
  #unfinishedFrom({ machine: { state } }: LocalReplica): number {
    const heldFrom = state.groups.heldFrom((group) =>
      firstUnfinishedFrom(group, state.startOffset),
    );
    return Math.min(heldFrom ?? Number.POSITIVE_INFINITY, state.delays.waiting.oldestOffset);
  }

  /**
   * A tombstone may be removed when no replica has older records of its key, since a repair or a copy could bring them
   * back. After that it stays for the topic's deletion retention, so that readers see it. It also stays until all consumer
   * groups have finished it, because their members get no error for a missed tombstone. The erasure of its key needs it too,
   * to find the copies of delayed records.
   */
  async #nextTombstoneBounds(topic: LocalReplica, reports: ReplicaReports, nowUs: number) {
    const { machine: replica } = topic;
    const { endOffset, cleanOffset, cleanTimeUs, removedTombstonesEnd } = replica.state.compaction;
    const { compactor, effectiveSettings } = replica;
    if (removedTombstonesEnd < cleanOffset) {
      const isSeen = nowUs - cleanTimeUs >= effectiveSettings.deletionRetentionMs * 1_000;
      const { finishedTo = cleanOffset } = replica.state.groups;
      const mayGo = isSeen && finishedTo >= cleanOffset && this.#node.clockWatch.isTrusted;
      const isClean =
        mayGo &&
        (await this.#parts.keyErasure.isFinishedBelow(topic, cleanOffset)) &&
        (await reports.haveReached(topic, "cleanOffset", cleanOffset));
      return { cleanOffset, removedTombstonesEnd: isClean ? cleanOffset : removedTombstonesEnd };
    }
    // Readers have that mark as their clean offset, although it does not cover the tombstones that erase nothing.
    const knownOffset = Math.max(cleanOffset, replica.state.tombstoneRemoval.erased.mark);
    const hasTombstones = compactor.done.tombstoneCount > 0 && endOffset > knownOffset;
    const isClean = hasTombstones && (await reports.haveReached(topic, "cleanOffset", endOffset));
    return { cleanOffset: isClean ? endOffset : cleanOffset, removedTombstonesEnd };
  }

  /** See `topics/erasure/aborted-eraser.ts`. */
  async #planErasure(
    replica: LocalReplica,
    reports: ReplicaReports,
    rangesMax: number,
  ): Promise<void> {
    const { state } = replica.machine;
    const { abortedErasedEnd, forgottenEnd } = state.transactions;
    if (forgottenEnd === abortedErasedEnd) {
      const endOffset = nextAbortedErasedEnd(state, rangesMax);
      if (endOffset !== undefined)
        await propose(replica, { kind: "erase-aborted", endOffset }, "done");
    } else if (await reports.haveReached(replica, "abortedErasedEnd", abortedErasedEnd)) {
      await propose(replica, { kind: "forget-aborted", endOffset: abortedErasedEnd }, "done");
    }
  }
}
