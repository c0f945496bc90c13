/*
 * A compaction. The leader decides how far a topic is compacted, and every replica rewrites its own files (ADR 28).
 *
 * | step | file | what happens |
 * | --- | --- | --- |
 * | 1 | this file | At each retention interval, `planCompaction` checks the compacted topics that this node leads. |
 * | 2 | `topics/cleanup/compactor.ts` | `nextEnd` decides whether a compaction is due, and up to which offset. The leader proposes that offset. |
 * | 3 | `topics/state/partition-state.ts` | When the entry is applied, the offset becomes part of the topic's state on every replica. |
 * | 4 | this file | `compactAll` compacts this node's replicas up to that offset. Four workers share a limited rate. |
 * | 5 | `topics/cleanup/compactor.ts` | The compactor finds each key's latest record, in memory or in a spill file (`topics/cleanup/spill-file.ts`). |
 * | 6 | `storage/segment-rewrite.ts` | The records that remain are written to a new segment. |
 * | 7 | `../replicas/checkpointer.ts` | A checkpoint names the new files. Only then are the old files deleted. |
 *
 * The erasure of deleted keys shares these rounds and workers: see `topics/state/erasure-point.ts`.
 *
 * Compression needs no decision of the leader. `compressAll` takes the segments that `topics/cleanup/compression.ts` selects
 * through steps 6 and 7.
 *
 * `topics/replica/served-copies.ts` limits how long a replica that copies from this one can delay these steps.
 */

import { hasReason, ProglogError } from "../../base/errors.ts";
import { Serial } from "../../base/serial.ts";
import { MIB } from "../../base/units.ts";
import { waitFor } from "../../base/wait.ts";
import { membersOf } from "../../raft/core.ts";
import { joinPath, SPILL_NAME, topicDir } from "../../storage/layout.ts";
import type { SegmentInfo } from "../../storage/log-types.ts";
import { type CompactionHost, nextEnd } from "../../topics/cleanup/compactor.ts";
import { segmentBytesOf } from "../../topics/cleanup/retention.ts";
import { nextErasure } from "../../topics/delays/erasure.ts";
import { nextErasedEnd } from "../../topics/erasure/aborted-eraser.ts";
import { firstUnfinishedFrom } from "../../topics/groups/dead-letters/retention.ts";
import { isClockSet, TIME_AHEAD_US_MAX } from "../../topics/records/append-times.ts";
import { erasesKeys } from "../../topics/state/erasure-point.ts";
import type { Archiver } from "../backup/archiver.ts";
import { isClockFar } from "../clock-watch.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import { propose } from "../transactions/propose.ts";
import { KeyErasurePlanner } from "./key-erasure.ts";
import { type MaintenanceStep, OverdueMaintenance } from "./overdue.ts";
import { ReplicaReports } from "./replica-reports.ts";
import { Trimmer } from "./trimmer.ts";

/** What compaction and compression read and write, of all topics together. */
const BYTES_PER_SECOND_MAX = 32 * MIB;

/**
 * A server compacts one topic with each worker, and the workers take turns. Each has an equal share of the memory for keys.
 * So that large topics cannot occupy all workers, some accept only topics up to this multiple of that memory.
 */
export const WORKER_SIZE_FACTORS = [Number.POSITIVE_INFINITY, Number.POSITIVE_INFINITY, 32, 1];

/** Compression yields if appends were waiting at more than this part of its steps. Short bursts do not delay it. */
const CONTENDED_PART_MAX = 1 / 4;

/** Shorter pauses are saved up. */
const PAUSE_MS_MIN = 10;

/**
 * Removes what topics need not keep. The leader of a topic trims it to its retention, and decides how far it is
 * compacted. Both are commands, so all replicas begin at the same offset, and remove the same records. Each replica
 * compacts its own files, a few topics at a time and together not faster than {@link BYTES_PER_SECOND_MAX}. One more worker
 * compresses closed segments within the same rate.
 */
export class Retention {
  /** By compaction since the start, in all replicas here. */
  removedRecords = 0;
  freedBytes = 0;
  readonly overdue: OverdueMaintenance;
  readonly keyErasure: KeyErasurePlanner;
  readonly #node: LocalNode;
  readonly #archiver: Archiver;
  readonly #trimmer: Trimmer;
  readonly #stopping: AbortSignal;
  /** Topics whose append times are ahead of the clock, and were reported. */
  readonly #ahead = new Set<number>();
  /** Topics that could not be compacted, and were reported. */
  readonly #failed = new Set<number>();
  /** Topics that a worker is compacting or compressing. */
  readonly #compacting = new Set<number>();
  /** Topics that a worker has read or written since the last check for overdue work. */
  readonly #paced = new Set<number>();
  /** Workers pause one after the other, so they share the rate equally. */
  readonly #pauses = new Serial();
  /** At most one segment of the server takes its space twice. */
  readonly #rewrites = new Serial();
  /** Disk space for the segment that a worker is rewriting. The spill files of other workers must leave it free. */
  #rewriteBytes = 0;
  /** Time that compaction has not paused yet, since it was too short. */
  #owedMs = 0;
  /** The topic of the last compressed segment. The turns continue after it, also in the next round. */
  #lastCompressedId: number | undefined;

  constructor(node: LocalNode, archiver: Archiver, stopping: AbortSignal) {
    this.#node = node;
    this.#archiver = archiver;
    this.#trimmer = new Trimmer(node, archiver);
    this.keyErasure = new KeyErasurePlanner(node, archiver.offsets);
    this.#stopping = stopping;
    // Records are removed in the round after their upload.
    const intervalsMs = 2 * (node.settings.retentionIntervalMs + (archiver.intervalMs ?? 0));
    this.overdue = new OverdueMaintenance(intervalsMs);
  }

  // --- Overdue work ---

  checkOverdue(): void {
    const { replicas, errors } = this.#node;
    this.overdue.check(replicas.list(), (step, replica) =>
      errors.isolate(replica.entry.id, () => this.#positionOf(step, replica)),
    );
    this.#paced.clear();
  }

  /** See `PositionOf`. */
  #positionOf(step: MaintenanceStep, replica: LocalReplica): number | undefined {
    const { entry, machine, raft } = replica;
    const { compactor, compressor, effectiveSettings, state } = machine;
    if (state.isRestoring) return undefined;
    const dueIf = (isDue: boolean) => (isDue ? 0 : undefined);
    // A large topic may take hours, and others wait for its worker. A run that fails again and again is no progress.
    const isServed =
      !this.#failed.has(entry.id) &&
      (this.#compacting.has(entry.id) ? this.#paced.has(entry.id) : this.#paced.size > 0);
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
        return dueIf(!isServed && hasRecordsToRemove(machine));
      case "compress":
        return isServed || compactor.isDue ? undefined : compressor.nextFrom(0)?.base;
      case "forget": {
        // A running replica may take hours to erase, and reports itself if it makes no progress.
        const { erasedEnd, forgottenEnd } = state.transactions;
        const isDown = (replicaId: number) => {
          const nodeId = this.#node.raft.nodeOf(entry.id, replicaId);
          return nodeId !== undefined && this.#node.directory.isUp(nodeId) === false;
        };
        const isWaiting = raft.isLeaderReady && forgottenEnd < erasedEnd;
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

  // --- Compaction: the leader's part ---

  async planCompaction(): Promise<void> {
    const topics = this.#node.replicaIndex.using("compaction");
    const reports = new ReplicaReports(this.#node, this.#stopping);
    const rangesMax = this.#node.stateMemory.abortedRangesMax(topics);
    for (const replica of topics) {
      if (this.#stopping.aborted) return;
      const { effectiveSettings, state, copies } = replica.machine;
      if (copies.holdsPlans) continue;
      if (replica.raft.isLeaderReady && !state.transactions.isUnused)
        await this.#planErasure(replica, reports, rangesMax).catch((error) =>
          this.#report(replica, error),
        );
      if (state.isRestoring) continue;
      if (replica.raft.isLeaderReady)
        await this.#planKeyErasure(replica, reports).catch((error) => this.#report(replica, error));
      if (effectiveSettings.compaction === 0) continue;
      if (replica.raft.isLeaderReady)
        await this.#planTopic(replica, reports).catch((error) => this.#report(replica, error));
    }
  }

  async #planKeyErasure(replica: LocalReplica, reports: ReplicaReports): Promise<void> {
    if (await this.keyErasure.plan(replica, reports))
      this.overdue.advanced("erase", replica.entry.id);
  }

  async #planTopic(topic: LocalReplica, reports: ReplicaReports): Promise<void> {
    const { machine: replica } = topic;
    const { compaction: point } = replica.state;
    const nowUs = this.#node.clock.wallUs();
    const dueOffset = await nextEnd(replica, nowUs, this.#node.clockWatch.isTrusted);
    const { offsets: archived } = this.#archiver;
    const isOutOfSpace = await reports.isOutOfSpace(topic);
    // If a record is removed before it is archived, the times at which it was the latest one cannot be restored.
    const heldFrom = isOutOfSpace ? dueOffset : archived.of(topic);
    const waitingFrom = this.#unfinishedFrom(topic);
    const wanted = Math.min(dueOffset, heldFrom, waitingFrom);
    const mayAdvance =
      wanted > point.endOffset &&
      (isOutOfSpace || (await archived.confirm(topic, replica.state.startOffset, wanted)));
    const endOffset = mayAdvance ? wanted : point.endOffset;
    const marks = await this.#nextMarks(topic, reports, nowUs);
    const isRaised =
      endOffset > point.endOffset ||
      marks.cleanOffset > point.cleanOffset ||
      marks.marksBefore > point.marksBefore;
    if (isRaised) {
      // Records do not count while their compaction is pending, so retention must get a turn between two compactions.
      await this.#trim(topic, reports);
      const isHeld = mayAdvance && this.#unfinishedFrom(topic) < endOffset;
      if (replica.copies.holdsPlans || isHeld) return;
      await topic.handle.compact({ endOffset, ...marks });
    }
    const { compactionMaxLagMs } = replica.effectiveSettings;
    const erasure = nextErasure(replica.state, nowUs, compactionMaxLagMs);
    if (erasure !== undefined && !replica.copies.holdsPlans)
      await topic.handle.eraseCopies(erasure);
    if (mayAdvance || Math.min(dueOffset, waitingFrom) <= point.endOffset)
      this.overdue.advanced("plan", topic.entry.id);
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
  async #nextMarks(topic: LocalReplica, reports: ReplicaReports, nowUs: number) {
    const { machine: replica } = topic;
    const { endOffset, cleanOffset, cleanTimeUs, marksBefore } = replica.state.compaction;
    const { compactor, effectiveSettings } = replica;
    if (marksBefore < cleanOffset) {
      const isSeen = nowUs - cleanTimeUs >= effectiveSettings.deletionRetentionMs * 1_000;
      const { finishedTo = cleanOffset } = replica.state.groups;
      const mayGo = isSeen && finishedTo >= cleanOffset && this.#node.clockWatch.isTrusted;
      const isClean =
        mayGo &&
        (await this.keyErasure.isFinishedBelow(topic, cleanOffset)) &&
        (await reports.haveReached(topic, "cleanOffset", cleanOffset));
      return { cleanOffset, marksBefore: isClean ? cleanOffset : marksBefore };
    }
    const hasMarks = compactor.done.markCount > 0 && endOffset > cleanOffset;
    const isClean = hasMarks && (await reports.haveReached(topic, "cleanOffset", endOffset));
    return { cleanOffset: isClean ? endOffset : cleanOffset, marksBefore };
  }

  /** See `topics/erasure/aborted-eraser.ts`. */
  async #planErasure(
    replica: LocalReplica,
    reports: ReplicaReports,
    rangesMax: number,
  ): Promise<void> {
    const { state } = replica.machine;
    const { erasedEnd, forgottenEnd } = state.transactions;
    if (forgottenEnd === erasedEnd) {
      const endOffset = nextErasedEnd(state, rangesMax);
      if (endOffset !== undefined)
        await propose(replica, { kind: "erase-aborted", endOffset }, "done");
    } else if (await reports.haveReached(replica, "erasedEnd", erasedEnd)) {
      await propose(replica, { kind: "forget-aborted", endOffset: erasedEnd }, "done");
    }
  }

  // --- Compaction: every replica's part ---

  /** One round of a worker. */
  async compactAll(sizeFactor: number): Promise<void> {
    const topicBytesMax = sizeFactor * this.#node.settings.compactionKeyBytesMax;
    for (const topic of this.#node.replicaIndex.using("compaction")) {
      const { entry, machine, checkpointer } = topic;
      if (this.#stopping.aborted) return;
      if (checkpointer.isStopped || this.#compacting.has(entry.id)) continue;
      const isDue = () =>
        hasRecordsToRemove(machine) && machine.status.decodedBytes <= topicBytesMax;
      if (!this.#node.errors.isolate(entry.id, isDue)) continue;
      this.#compacting.add(entry.id);
      await this.#compact(topic);
      this.#compacting.delete(entry.id);
    }
  }

  async #compact(replica: LocalReplica): Promise<void> {
    const { compactor, eraser, trimmedEraser } = replica.machine;
    const before = compactor.done;
    const removed = () => ({
      removedRecords: compactor.done.removedRecords - before.removedRecords,
      freedBytes: compactor.done.freedBytes - before.freedBytes,
    });
    try {
      await this.#refuseShortDisk(largestSegmentBytes(replica));
      // Compaction may remove the tombstones by which this finds its records.
      await this.#eraseKeys(replica);
      await compactor.run(this.#hostOf(replica));
      await eraser.run(this.#hostOf(replica));
      await trimmedEraser.run(this.#hostOf(replica));
      this.#failed.delete(replica.entry.id);
      this.overdue.advanced("compact", replica.entry.id);
      const { cleanOffset } = compactor.done;
      const fields = { topic: replica.entry.name, cleanOffset, ...removed() };
      this.#node.logger.debug("Compacted a topic", fields);
    } catch (error) {
      this.#report(replica, error);
    }
    this.removedRecords += removed().removedRecords;
    this.freedBytes += removed().freedBytes;
  }

  async #eraseKeys(replica: LocalReplica): Promise<void> {
    const { entry, handle, machine, raft } = replica;
    if (!machine.keyEraser.isDue) return;
    // Without this, they would count as delayed until they are due, and be canceled then.
    const cancel = async (offsets: readonly number[]) => {
      if (raft.isLeaderReady)
        await handle.delays.cancel(offsets).catch(this.#node.errors.tolerate(entry.id));
    };
    machine.keys.followState();
    await machine.keyEraser.run(this.#hostOf(replica), cancel);
    machine.keys.followState();
  }

  /**
   * One round of the compressing worker. The topics take turns, with one segment each. While appends saturate the server,
   * a round ends after one segment.
   */
  async compressAll(): Promise<void> {
    // A segment that fails is tried again in the next round.
    const passed = new Map<number, number>();
    for (let hasAdvanced = true; hasAdvanced;) {
      hasAdvanced = false;
      const topics = this.#node.replicaIndex.using("compression");
      const first = topics.findIndex(({ entry }) => entry.id === this.#lastCompressedId) + 1;
      for (const topic of [...topics.slice(first), ...topics.slice(0, first)]) {
        const { entry, machine, checkpointer } = topic;
        const { compactor, compressor } = machine;
        if (this.#stopping.aborted) return;
        if (checkpointer.isStopped || this.#compacting.has(entry.id)) continue;
        // Compaction comes first, and compresses what it rewrites.
        const segment = this.#node.errors.isolate(entry.id, () =>
          compactor.isDue ? undefined : compressor.nextFrom(passed.get(entry.id) ?? 0),
        );
        if (segment === undefined) continue;
        passed.set(entry.id, segment.nextOffset);
        this.#compacting.add(entry.id);
        try {
          const contendedPart = await this.#compress(topic, segment);
          this.#failed.delete(entry.id);
          this.#lastCompressedId = entry.id;
          if (contendedPart > CONTENDED_PART_MAX) return;
          hasAdvanced = true;
        } catch (error) {
          this.#report(topic, error, "Failed to compress a segment");
          hasAdvanced ||= hasReason(error, "STORE_CORRUPT");
        } finally {
          this.#compacting.delete(entry.id);
        }
      }
    }
  }

  /** @returns the part of its steps at which appends were waiting in the flow control */
  async #compress(replica: LocalReplica, segment: SegmentInfo): Promise<number> {
    const { flowControl } = this.#node.raft.options;
    let [stepCount, contendedCount] = [0, 0];
    const pace = (bytes: number) => {
      stepCount += 1;
      if (flowControl.waitingCount > 0) contendedCount += 1;
      return this.#pace(replica, bytes);
    };
    await replica.machine.compressor.compress(segment, { ...this.#hostOf(replica), pace });
    return contendedCount / Math.max(1, stepCount);
  }

  #hostOf(replica: LocalReplica): CompactionHost {
    const { fs, logger, settings } = this.#node;
    const segmentBytes = largestSegmentBytes(replica);
    const { effectiveSettings } = replica.machine;
    return {
      // Retention by age removes whole segments, so they must not become older ones.
      segmentBytesMax: effectiveSettings.retentionAgeMs > 0 ? 0 : segmentBytesOf(effectiveSettings),
      keyBytesMax: settings.compactionKeyBytesMax / WORKER_SIZE_FACTORS.length,
      seed: this.#node.random.safeInteger() % 2 ** 32,
      spill: {
        fs,
        path: joinPath(topicDir(replica.entry.id), SPILL_NAME),
        requireRoom: (bytes) =>
          this.#refuseShortDisk(Math.max(segmentBytes, this.#rewriteBytes) + bytes).catch(
            (error) => {
              const fields = { topic: replica.entry.name };
              logger.info("Compaction cannot spill keys to disk and needs more passes", fields);
              throw error;
            },
          ),
      },
      pace: (bytes) => this.#pace(replica, bytes),
      withRoom: (rewrite) =>
        this.#rewrites.run(async () => {
          this.#refuseClosed(replica);
          this.#rewriteBytes = largestSegmentBytes(replica);
          try {
            await this.#refuseShortDisk(this.#rewriteBytes);
            await rewrite();
          } finally {
            this.#rewriteBytes = 0;
          }
        }),
      save: () => this.#save(replica),
    };
  }

  async #pace(topic: LocalReplica, bytes: number): Promise<void> {
    this.#paced.add(topic.entry.id);
    this.#owedMs += (bytes * 1_000) / BYTES_PER_SECOND_MAX;
    if (this.#owedMs >= PAUSE_MS_MIN) {
      const pauseMs = this.#owedMs;
      this.#owedMs = 0;
      const { clock } = this.#node;
      await this.#pauses.run(() => waitFor(clock, pauseMs, this.#stopping));
    }
    this.#refuseClosed(topic);
  }

  /** @throws DRAINING when the replica may not be compacted any longer */
  #refuseClosed({ checkpointer }: LocalReplica): void {
    if (!this.#stopping.aborted && !checkpointer.isStopped) return;
    throw new ProglogError("DRAINING", "Compaction stopped: the replica is closed");
  }

  async #save(topic: LocalReplica): Promise<void> {
    const { machine, checkpointer } = topic;
    const isSaved = await checkpointer.checkpoint();
    // A stopped replica skips its checkpoint.
    if (checkpointer.isStopped) this.#refuseClosed(topic);
    if (isSaved) return;
    if (checkpointer.isInstalling || !machine.canCapture)
      throw new ProglogError("DRAINING", "Compaction stopped: the replica is receiving a snapshot");
    throw new ProglogError(
      "DISK_FULL",
      "Compaction or compression is postponed: a checkpoint could not be written",
    );
  }

  /**
   * Appends must not be refused because of the copy that compaction makes of a segment, or the keys that it spills.
   * @throws DISK_FULL
   */
  async #refuseShortDisk(neededBytes: number): Promise<void> {
    const { fs, settings } = this.#node;
    const space = await fs.space();
    if (space === undefined || space.freeBytes >= neededBytes + 2 * settings.journalFileBytes)
      return;
    throw new ProglogError(
      "DISK_FULL",
      `Compaction or compression is postponed: the disk has ${space.freeBytes} bytes free, but ${neededBytes} are needed for a segment and any spilled keys`,
    );
  }

  /** The next round tries again. */
  #report({ entry }: LocalReplica, error: unknown, message = "Failed to compact a topic"): void {
    if (this.#node.errors.reportBug(error, entry.id)) return;
    // The next leader continues what this one has planned.
    const isExpected = hasReason(error, "DRAINING") || hasReason(error, "NOT_LEADER");
    if (this.#stopping.aborted || isExpected) return;
    const isNew = !this.#failed.has(entry.id);
    this.#failed.add(entry.id);
    if (isNew) this.#node.logger.warn(message, { topic: entry.name }, error);
  }
}

function hasRecordsToRemove(machine: LocalReplica["machine"]): boolean {
  const { compactor, eraser, keyEraser, trimmedEraser } = machine;
  return compactor.isDue || eraser.isDue || keyEraser.isDue || trimmedEraser.isDue;
}

function largestSegmentBytes({ machine }: LocalReplica): number {
  return Math.max(...machine.segments().map(({ diskBytes }) => diskBytes));
}
