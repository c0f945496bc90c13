import { membersOf } from "../../raft/core.ts";
import { isClockSet, TIME_AHEAD_US_MAX } from "../../topics/records/append-times.ts";
import { erasesKeys } from "../../topics/state/erasure-point.ts";
import type { Archiver } from "../backup/archiver.ts";
import { isClockFar } from "../clock-watch.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import { isSplitHeldUp, splitWorkOf } from "../splits/progress.ts";
import { CleanerWorkers } from "./cleaner-workers.ts";
import { KeyErasurePlanner } from "./key-erasure.ts";
import { type MaintenanceStep, OverdueMaintenance } from "./overdue.ts";
import { RemovalFailures } from "./removal-failures.ts";
import { RemovalPlanner } from "./removal-planner.ts";
import { ReplicaReports } from "./replica-reports.ts";
import { TrimHold } from "./trim-hold.ts";
import { Trimmer } from "./trimmer.ts";

/**
 * Removes what topics need not keep, and notices if that is overdue. The leader of a topic trims it to its retention, and its
 * {@link planner} decides what is compacted and erased. The {@link workers} of each server change the files.
 */
export class Retention {
  readonly overdue: OverdueMaintenance;
  readonly keyErasure: KeyErasurePlanner;
  readonly trimHold: TrimHold;
  readonly planner: RemovalPlanner;
  readonly workers: CleanerWorkers;
  readonly #node: LocalNode;
  readonly #trimmer: Trimmer;
  readonly #stopping: AbortSignal;
  /** Topics whose append times are ahead of the clock, and were reported. */
  readonly #ahead = new Set<number>();

  constructor(node: LocalNode, archiver: Archiver, stopping: AbortSignal) {
    this.#node = node;
    this.keyErasure = new KeyErasurePlanner(node, archiver.offsets);
    this.trimHold = new TrimHold(node, this.keyErasure);
    this.#trimmer = new Trimmer(node, archiver, this.trimHold);
    this.#stopping = stopping;
    // Records are removed in the round after their upload.
    const intervalsMs = 2 * (node.settings.retentionIntervalMs + (archiver.intervalMs ?? 0));
    this.overdue = new OverdueMaintenance(intervalsMs);
    const { keyErasure, overdue } = this;
    const failures = new RemovalFailures(node, stopping);
    const trim = this.#trim.bind(this);
    const parts = { archiver, keyErasure, overdue, failures, stopping, trim };
    this.planner = new RemovalPlanner(node, parts);
    this.workers = new CleanerWorkers(node, overdue, failures, stopping);
  }

  // --- Overdue work ---

  checkOverdue(): void {
    const { replicas, errors } = this.#node;
    this.overdue.check(replicas.list(), (step, replica) =>
      errors.isolate(replica.entry.id, () => this.#positionOf(step, replica)),
    );
    this.workers.forgetServed();
  }

  /** See `PositionOf`. */
  #positionOf(step: MaintenanceStep, replica: LocalReplica): number | undefined {
    const { entry, machine, raft } = replica;
    const { cleaner, effectiveSettings, state } = machine;
    if (state.isRestoring) return undefined;
    const dueIf = (isDue: boolean) => (isDue ? 0 : undefined);
    const isServed = this.workers.hasServed(entry.id);
    switch (step) {
      case "trim":
        return dueIf(raft.isLeaderReady);
      case "plan":
        return dueIf(raft.isLeaderReady && effectiveSettings.compaction !== 0);
      case "erase":
        if (!raft.isLeaderReady || !erasesKeys(state)) return undefined;
        // The first search for tombstones may have to index a large topic.
        return machine.keys.isBehind ? (machine.keys.missingCount ?? 0) : 0;
      case "purge":
        return this.#node.purge.isDue(replica) ? this.#node.purge.count : undefined;
      case "delete":
        return machine.undeletedOffset;
      case "compact":
        return dueIf(!isServed && cleaner.isDue);
      case "compress":
        return isServed || machine.isCompacting ? undefined : cleaner.nextToShrink(0)?.base;
      case "fork":
        return dueIf(isSplitHeldUp(this.#node, replica));
      case "divide": {
        const { isPruning, pendingBytes } = splitWorkOf(machine);
        return isPruning || (pendingBytes > 0 && !isServed) ? pendingBytes : undefined;
      }
      case "forget": {
        // A running replica may take hours to erase, and reports itself if it makes no progress.
        const { abortedErasedEnd, forgottenEnd } = state.transactions;
        const isDown = (replicaId: number) => {
          const nodeId = this.#node.raft.nodeOf(entry.id, replicaId);
          return nodeId !== undefined && this.#node.directory.isUp(nodeId) === false;
        };
        const isWaiting = raft.isLeaderReady && forgottenEnd < abortedErasedEnd;
        return dueIf(isWaiting && [...membersOf(raft.conf)].some(isDown));
      }
    }
  }

  // --- Trims ---

  async trimAll(): Promise<void> {
    const topics = this.#node.replicas.list();
    const reports = new ReplicaReports(this.#node, this.#stopping);
    for (const replica of topics) {
      if (this.#stopping.aborted) return;
      if (replica.machine.state.isRestoring) continue;
      await this.#trim(replica, reports);
    }
  }

  async #trim(replica: LocalReplica, reports: ReplicaReports): Promise<void> {
    try {
      await replica.machine.copies.endSlow();
      await this.#keepTime(replica);
      await replica.machine.closeOldSegment(this.#node.clock.wallUs());
      if (await this.#trimmer.trim(replica, reports))
        this.overdue.advanced("trim", replica.entry.id);
    } catch (error) {
      if (this.#node.errors.reportBug(error, replica.entry.id) || this.#stopping.aborted) return;
      // The topic is damaged or was deleted, or the disk is full. The next round tries again.
      const fields = { topic: replica.entry.name };
      this.#node.logger.warn("Failed to apply retention to a topic", fields, error);
    }
  }

  // --- The clock ---

  /** Sees to it that append times are not much ahead of the clock, as they are after it was. */
  async #keepTime({ entry, machine, raft, handle }: LocalReplica): Promise<void> {
    const { clock, logger, directory } = this.#node;
    if (!raft.isLeaderReady) return;
    const nowUs = clock.wallUs();
    const { lastAppendTimeUs = 0, newestIdTimeUs } = machine.state;
    const aheadUs = lastAppendTimeUs - nowUs;
    const isRight = () => isClockSet(nowUs) && !isClockFar(directory.clockOffsetsUs());
    if (aheadUs <= TIME_AHEAD_US_MAX) {
      this.#ahead.delete(entry.id);
      const hasIdsAhead = newestIdTimeUs - nowUs > TIME_AHEAD_US_MAX;
      if (hasIdsAhead && isRight()) await handle.resetIdTimes();
      return;
    }
    if (!this.#ahead.has(entry.id)) {
      this.#ahead.add(entry.id);
      const fields = { topic: entry.name, aheadSeconds: Math.round(aheadUs / 1e6) };
      logger.warn(
        "A topic has append times in the future; a server's clock is or was wrong",
        fields,
      );
    }
    if (isRight()) await handle.resetTime();
  }
}
