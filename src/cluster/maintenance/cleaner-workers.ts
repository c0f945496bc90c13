import { hasReason, ProglogError } from "../../base/errors.ts";
import { Serial } from "../../base/serial.ts";
import { KIB, MIB } from "../../base/units.ts";
import { waitFor } from "../../base/wait.ts";
import { joinPath, SPILL_NAME, topicDir } from "../../storage/layout.ts";
import type { SegmentInfo } from "../../storage/log-types.ts";
import type { CleanerHost } from "../../topics/cleanup/pass.ts";
import { segmentBytesOf } from "../../topics/cleanup/retention.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import { erasureWaitUsOf } from "./erasure-wait.ts";
import type { OverdueMaintenance } from "./overdue.ts";
import { relativesEndOf } from "./relatives.ts";
import type { RemovalFailures } from "./removal-failures.ts";

/** What the cleaners of all topics together read and write. */
const BYTES_PER_SECOND_MAX = 32 * MIB;

/**
 * After a split, the relatives together count this part of one partition's work. They read each segment in turn, so most
 * reads come from the page cache. Each still counts the least part, because those reads take processor time.
 */
const DIVIDING_PART = 1 / 4;
const DIVIDING_PART_MIN = 1 / 64;

/**
 * A server cleans one topic with each worker, and the workers take turns. Each has an equal share of the memory for keys.
 * So that large topics cannot occupy all workers, some scan only topics up to this multiple of that memory.
 */
export const WORKER_SIZE_FACTORS = [Number.POSITIVE_INFINITY, Number.POSITIVE_INFINITY, 32, 1];

/** Compression yields if appends were waiting at more than this part of its steps. Short bursts do not delay it. */
const CONTENDED_PART_MAX = 1 / 4;

/** New files leave room for two files of the journal, or for this multiple of their own size if that is less. */
const MARGIN_FACTOR = 8;

/** Shorter pauses are saved up. */
const PAUSE_MS_MIN = 10;

/**
 * After an erasure, a partition rests until its work has averaged these rates, so that continuous deletions share their passes.
 * Readers do not get erased records meanwhile. Shorter rests are skipped.
 */
const ERASURE_BYTES_PER_SECOND = BYTES_PER_SECOND_MAX / 8;
const CHECKPOINT_BYTES_PER_SECOND = 64 * KIB;
const REST_MS_MIN = 1_000;
const REST_MS_MAX = 60_000;

/** Runs the cleaners of this server's replicas, a few at a time and within one rate. One more worker compresses segments. */
export class CleanerWorkers {
  /** By compaction since the start, in all replicas here. */
  removedRecords = 0;
  freedBytes = 0;
  readonly #node: LocalNode;
  readonly #overdue: OverdueMaintenance;
  readonly #failures: RemovalFailures;
  readonly #stopping: AbortSignal;
  /** Topics that a worker is cleaning or compressing. */
  readonly #busy = new Set<number>();
  /** Topics that a worker has read or written since the last check for overdue work. */
  readonly #paced = new Set<number>();
  /** Topics whose last pass had keys to erase, and found too little disk space. */
  readonly #shortIds = new Set<number>();
  /** In monotonic time. */
  readonly #restUntilMs = new WeakMap<LocalReplica, number>();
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

  constructor(
    node: LocalNode,
    overdue: OverdueMaintenance,
    failures: RemovalFailures,
    stopping: AbortSignal,
  ) {
    this.#node = node;
    this.#overdue = overdue;
    this.#failures = failures;
    this.#stopping = stopping;
  }

  /**
   * Whether the workers have advanced for a partition since {@link forgetServed}. A large topic may take hours, and others wait
   * for its worker. A pass that fails again and again is no progress.
   */
  hasServed(id: number): boolean {
    if (this.#failures.ids.has(id)) return false;
    return this.#busy.has(id) ? this.#paced.has(id) : this.#paced.size > 0;
  }

  /** Whether an erasure waits for disk space. */
  get lacksSpace(): boolean {
    for (const id of this.#shortIds)
      if (this.#node.replicas.get(id) === undefined) this.#shortIds.delete(id);
    return this.#shortIds.size > 0;
  }

  forgetServed(): void {
    this.#paced.clear();
  }

  /** The partitions take turns at a worker, with one pass each, while any has work. Those that fail wait for the next call. */
  async cleanAll(sizeFactor: number): Promise<void> {
    const { clock, errors, replicaIndex, settings } = this.#node;
    const scanBytesMax = sizeFactor * settings.compactionKeyBytesMax;
    const untilMs = clock.monotonicMs() + settings.retentionIntervalMs;
    const failedIds = new Set<number>();
    for (let hasAdvanced = true; hasAdvanced;) {
      hasAdvanced = false;
      for (const replica of replicaIndex.using("compaction")) {
        const { entry, machine, checkpointer } = replica;
        if (this.#stopping.aborted) return;
        if (checkpointer.isStopped || this.#busy.has(entry.id) || failedIds.has(entry.id)) continue;
        if (!errors.isolate(entry.id, () => machine.cleaner.isDue && !this.#isResting(replica)))
          continue;
        this.#busy.add(entry.id);
        const isErasing = machine.keyEraser.isDue;
        try {
          if (!(await this.#clean(replica, scanBytesMax))) continue;
          hasAdvanced = true;
          this.#shortIds.delete(entry.id);
        } catch (error) {
          if (isErasing && hasReason(error, "DISK_FULL")) this.#shortIds.add(entry.id);
          failedIds.add(entry.id);
          this.#failures.report(replica, error);
        } finally {
          this.#busy.delete(entry.id);
        }
      }
      if (failedIds.size > 0 && clock.monotonicMs() >= untilMs) return;
    }
  }

  #isResting(replica: LocalReplica): boolean {
    const { clock, purge } = this.#node;
    const { divider, isCompacting } = replica.machine;
    if (isCompacting || divider.isDue || purge.isAwaited(replica) || replica.raft.isDiskFull)
      return false;
    return clock.monotonicMs() < (this.#restUntilMs.get(replica) ?? 0);
  }

  #restAfter(replica: LocalReplica, pacedBytes: number): void {
    const { machine } = replica;
    const seconds =
      pacedBytes / ERASURE_BYTES_PER_SECOND + machine.stateBytes / CHECKPOINT_BYTES_PER_SECOND;
    const restMs = Math.min(1_000 * seconds, REST_MS_MAX, erasureWaitUsOf(machine) / 8 / 1_000);
    if (restMs >= REST_MS_MIN)
      this.#restUntilMs.set(replica, this.#node.clock.monotonicMs() + restMs);
  }

  /** @returns whether it has made a pass */
  async #clean(replica: LocalReplica, scanBytesMax: number): Promise<boolean> {
    const { entry, machine } = replica;
    const { cleaner, compactor } = machine;
    const before = compactor.done;
    const removed = () => ({
      removedRecords: compactor.done.removedRecords - before.removedRecords,
      freedBytes: compactor.done.freedBytes - before.freedBytes,
    });
    try {
      const mayScan = machine.status.decodedBytes <= scanBytesMax;
      const isOnlyErasing = machine.keyEraser.isDue && !machine.isCompacting;
      let pacedBytes = 0;
      const part = machine.divider.isDue && !machine.isCompacting ? dividingPartOf(replica) : 1;
      const pace = (bytes: number) => {
        pacedBytes += bytes;
        return this.#pace(replica, part * bytes);
      };
      const host = { ...this.#hostOf(replica), pace };
      // A small erasure waits neither for a compaction nor for one of the workers that scan large topics.
      const isQuick = (!mayScan || machine.isCompacting) && (await cleaner.pass(host, true));
      if (!(mayScan && (await cleaner.pass(host))) && !isQuick) return false;
      if (isOnlyErasing) this.#restAfter(replica, pacedBytes);
      const { cleanOffset } = compactor.done;
      // Frequent erasures must not hide a compaction that is stuck.
      if (!machine.isCompacting || cleanOffset > before.cleanOffset) {
        this.#failures.ids.delete(entry.id);
        this.#overdue.advanced("compact", entry.id);
      }
      this.#node.logger.debug("Compacted a topic", {
        topic: entry.name,
        cleanOffset,
        ...removed(),
      });
      return true;
    } finally {
      this.removedRecords += removed().removedRecords;
      this.freedBytes += removed().freedBytes;
    }
  }

  /**
   * One round of the worker that compresses segments, and frees the space of those that are mostly dead. The topics take turns, with one segment each. While appends saturate the server,
   * a round ends after one segment.
   */
  async compressAll(): Promise<void> {
    // A segment that fails is tried again in the next round.
    const passed = new Map<number, number>();
    for (let hasAdvanced = true; hasAdvanced;) {
      hasAdvanced = false;
      const { replicaIndex } = this.#node;
      const topics = [
        ...new Set([...replicaIndex.using("compression"), ...replicaIndex.using("compaction")]),
      ];
      const first = topics.findIndex(({ entry }) => entry.id === this.#lastCompressedId) + 1;
      for (const topic of [...topics.slice(first), ...topics.slice(0, first)]) {
        const { entry, machine, checkpointer } = topic;
        if (this.#stopping.aborted) return;
        if (checkpointer.isStopped || this.#busy.has(entry.id)) continue;
        // Compaction comes first, and compresses what it rewrites.
        const segment = this.#node.errors.isolate(entry.id, () =>
          machine.isCompacting
            ? undefined
            : machine.cleaner.nextToShrink(passed.get(entry.id) ?? 0),
        );
        if (segment === undefined) continue;
        passed.set(entry.id, segment.nextOffset);
        this.#busy.add(entry.id);
        try {
          const contendedPart = await this.#compress(topic, segment);
          this.#failures.ids.delete(entry.id);
          this.#lastCompressedId = entry.id;
          if (contendedPart > CONTENDED_PART_MAX) return;
          hasAdvanced = true;
        } catch (error) {
          this.#failures.report(topic, error, "Failed to compress a segment");
          hasAdvanced ||= hasReason(error, "STORE_CORRUPT");
        } finally {
          this.#busy.delete(entry.id);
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
    await replica.machine.cleaner.shrink(segment, { ...this.#hostOf(replica), pace });
    return contendedCount / Math.max(1, stepCount);
  }

  #hostOf(replica: LocalReplica): CleanerHost {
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
          this.#requireRoom(Math.max(segmentBytes, this.#rewriteBytes) + bytes).catch((error) => {
            const fields = { topic: replica.entry.name };
            logger.info("Compaction cannot spill keys to disk and needs more passes", fields);
            throw error;
          }),
      },
      pace: (bytes) => this.#pace(replica, bytes),
      withRoom: (bytes, write) =>
        this.#rewrites.run(async () => {
          this.#refuseClosed(replica);
          this.#rewriteBytes = bytes;
          try {
            await this.#requireRoom(bytes, MARGIN_FACTOR);
            await write();
          } finally {
            this.#rewriteBytes = 0;
          }
        }),
      requireRoom: (bytes) => this.#requireRoom(bytes, MARGIN_FACTOR),
      relativesEnd: () => relativesEndOf(this.#node, replica),
      cancelDelayed: async (offsets) => {
        const { entry, handle, raft } = replica;
        if (raft.isLeaderReady)
          await handle.delays.cancel(offsets).catch(this.#node.errors.tolerate(entry.id));
      },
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
      "The rewriting of segments is postponed: a checkpoint could not be written",
    );
  }

  /**
   * Appends must not be refused because of the copy that is made of a segment, or the keys that are spilled.
   * @throws DISK_FULL
   */
  async #requireRoom(bytes: number, marginFactor = Number.POSITIVE_INFINITY): Promise<void> {
    const { fs, settings } = this.#node;
    const neededBytes =
      bytes + Math.min(2 * settings.journalFileBytes, marginFactor * Math.max(1, bytes));
    const space = await fs.space();
    if (space === undefined || space.freeBytes >= neededBytes) return;
    throw new ProglogError(
      "DISK_FULL",
      `The rewriting of segments is postponed: the disk has ${space.freeBytes} bytes free, but ${neededBytes} are needed for the new files and a margin for appends`,
    );
  }
}

function dividingPartOf({ machine }: LocalReplica): number {
  const { count = 1, countBefore = 1 } = machine.state.lineage?.splits.at(-1) ?? {};
  return Math.max(DIVIDING_PART_MIN, (DIVIDING_PART * countBefore) / count);
}

function largestSegmentBytes({ machine }: LocalReplica): number {
  return Math.max(...machine.segments().map(({ diskBytes }) => diskBytes));
}
