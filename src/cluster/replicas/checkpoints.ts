/*
 * Keeps the journal short (ADR 1). A *round* runs whenever the journal has grown by `checkpointBytes`, and every second
 * while it is longer than `journalBytesMax`:
 *
 * 1. It checkpoints the replicas that have many bytes in the journal.
 * 2. It copies the entries of the others out of the old files, if that frees much more than it writes.
 * 3. It leaves the small checkpoints to the *backlog*: those without which copying is not worthwhile, and a few of the oldest.
 *
 * The backlog also has the checkpoints that let a topic delete files. It runs beside the rounds, so that thousands of small
 * checkpoints never delay the one that frees most of the journal.
 */

import { Histogram } from "../../base/environment.ts";
import { hasReason } from "../../base/errors.ts";
import { forEachOf } from "../../base/for-each.ts";
import { MIB } from "../../base/units.ts";
import { waitFor } from "../../base/wait.ts";
import type { LocalNode } from "../local-node.ts";
import { orDiskFull } from "../waiting.ts";
import type { PartitionCheckpointer } from "./open-partition.ts";
import { planReclamation } from "./reclamation.ts";

/** Longest pause after a checkpoint. */
const PAUSE_MS_MAX = 100;

/** Time until a checkpoint that found no room is tried again, and between rounds while the journal is long. */
const RETRY_MS = 1_000;

/** The number of concurrent checkpoints of a round, and of the backlog, while they are urgent. */
const SIDE_BY_SIDE_MAX = 3;

/** Urgent checkpoints that are begun before the urgency is checked again. */
const STEP_COUNT_MAX = 8 * SIDE_BY_SIDE_MAX;

/** A replica with this part of `checkpointBytes` in the journal is checkpointed in every round. */
const LARGE_PART = 1 / 256;

/** For so many bytes of journal, the replica that has waited longest gets a checkpoint, so no entry is copied for ever. */
const BYTES_PER_OLD_REPLICA = 2 * MIB;

type CheckpointedReplica = Pick<
  PartitionCheckpointer,
  "partitionId" | "replicaId" | "isDirty" | "checkpoint"
>;

/** Writes checkpoints in the background, with pauses as long as the work unless the journal is getting long. */
export class Checkpoints {
  /** Of single partitions, in seconds. */
  readonly durations = new Histogram();
  failureCount = 0;
  readonly #node: LocalNode;
  /** The backlog, by replica ID: checkpoints that let files of topics go, that let the journal's go, and that are only old. */
  readonly #wanted = new Set<number>();
  #blocking = new Set<number>();
  #old = new Set<number>();
  /** Replicas that a round has found changed, in the order in which they were first found so. */
  readonly #waiting = new Set<number>();
  /** Replicas whose last checkpoint failed. */
  readonly #failed = new Set<number>();
  /** Those of them that are wanted again after {@link RETRY_MS}. */
  readonly #unsaved = new Set<number>();
  /** `journal.written.bytes` at the last round. What is left from before the start counts as well. */
  #roundAt = 0;
  /** The backlog has saved the replicas that kept the last round from freeing files. */
  #isUnblocked = false;
  readonly #running = new Map<"round" | "backlog", Promise<void>>();
  readonly #closing = new AbortController();
  #cancelRetry: (() => void) | undefined;
  #isStarted = false;
  #isClosed = false;

  constructor(node: LocalNode) {
    this.#node = node;
  }

  start(): void {
    const { written, usedBytes } = this.#node.journal;
    this.#roundAt = written.bytes - usedBytes;
    this.#isStarted = true;
  }

  /** A checkpoint of this replica lets files go. */
  want(replicaId: number): void {
    this.#wanted.add(replicaId);
    this.poke();
  }

  /**
   * Called while the disk is full. A start discards the records after a checkpoint, and writes them again from the journal.
   * If another program took their space meanwhile, the replica could never apply a later trim.
   */
  protectRecords(): void {
    for (const replica of this.#node.replicas.checkpointers())
      if (!this.#unsaved.has(replica.replicaId) && replica.hasLongReplay)
        this.want(replica.replicaId);
  }

  /** Looks whether there is something to do. Cheap: called after every run of applied entries. */
  poke(): void {
    if (!this.#isStarted || this.#isClosed) return;
    if (this.#isRoundDue) this.#begin("round");
    if (this.#wanted.size + this.#blocking.size + this.#old.size > 0) this.#begin("backlog");
  }

  /** Begins nothing new; resolves when what is under way has ended. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#closing.abort();
    this.#cancelRetry?.();
    await Promise.all(this.#running.values());
  }

  #begin(job: "round" | "backlog"): void {
    if (this.#running.has(job)) return;
    // Not at once: the responses to the applied commands are sent first.
    const running = Promise.resolve()
      .then(() => (job === "round" ? this.#round() : this.#backlogStep()))
      .catch((error) => {
        // The node ends: what fails at once would be begun again for ever.
        this.#isClosed = true;
        this.#node.listener.failed(error);
      })
      .finally(() => {
        this.#running.delete(job);
        this.poke();
      });
    this.#running.set(job, running);
  }

  /** The journal's size as a multiple of `journalBytesMax`. Appends are slowed above 1, and stop at 2. */
  get #fill(): number {
    const { journal, settings } = this.#node;
    return journal.usedBytes / settings.journalBytesMax;
  }

  get #isUrgent(): boolean {
    return this.#fill >= 1 / 2;
  }

  get #isGrown(): boolean {
    const { journal, settings } = this.#node;
    return journal.written.bytes - this.#roundAt >= settings.checkpointBytes;
  }

  get #isRoundDue(): boolean {
    if (this.#isGrown || this.#isUnblocked) return true;
    return this.#fill >= 1 && this.#cancelRetry === undefined;
  }

  async #round(): Promise<void> {
    const { journal } = this.#node;
    const isGrown = this.#isGrown;
    if (isGrown) this.#roundAt = journal.written.bytes;
    this.#isUnblocked = false;
    const large = isGrown || this.#fill >= 1 ? this.#survey() : new Set<number>();
    while (large.size > 0 && !this.#isClosed) await this.#saveSome(large);
    await this.#reclaim();
    if (isGrown || this.#fill >= 2) await this.#copyFailed();
    if (this.#fill >= 1) await this.#shorten();
    if (this.#fill >= 1) this.#retryLater();
  }

  /** Gives the backlog the small replicas that have waited longest. @returns the replicas that a round saves itself */
  #survey(): Set<number> {
    const { settings, replicas } = this.#node;
    const large = new Set<number>();
    const small = new Set<number>();
    for (const { replicaId, isDirty, hasUnjournalledChanges } of replicas.checkpointers()) {
      if (!isDirty) continue;
      (this.#isLarge(replicaId) || hasUnjournalledChanges ? large : small).add(replicaId);
    }
    for (const replicaId of this.#waiting)
      if (!small.has(replicaId)) this.#waiting.delete(replicaId);
    for (const replicaId of small) this.#waiting.add(replicaId);
    const oldCount = Math.ceil(settings.checkpointBytes / BYTES_PER_OLD_REPLICA);
    this.#old = new Set([...this.#waiting].slice(0, oldCount));
    return large;
  }

  #isLarge(replicaId: number): boolean {
    const { journal, settings } = this.#node;
    return journal.liveBytes(replicaId) >= settings.checkpointBytes * LARGE_PART;
  }

  /** Frees the old files that are worth copying, and gives the backlog the replicas that keep the others. */
  async #reclaim(): Promise<void> {
    const { journal, replicas } = this.#node;
    for (const replica of replicas.checkpointers())
      if (replica.keepsSavedEntries && !this.#isClosed)
        await this.#node.errors.isolateAsync(replica.partitionId, () =>
          replica.releaseSavedEntries(),
        );
    if (this.#isClosed) return;
    // What a busy replica has appended during this round is not worth copying, because the next round saves it.
    const isSavedSoon = ({ replicaId, isDirty }: CheckpointedReplica) =>
      this.#fill < 1 && isDirty && this.#isLarge(replicaId) && !this.#cannotSave(replicaId);
    // Saved entries may have records that were erased since, and a recovery reads its entries where they are.
    const open = replicas
      .checkpointers()
      .filter((one) => !one.keepsSavedEntries && !one.raft.isRecovering && !isSavedSoon(one));
    const movable = new Set([...open, ...replicas.damagedReplicas()].map((one) => one.replicaId));
    const usage = journal.usage((replicaId) => movable.has(replicaId));
    const { copyThrough, toSave } = planReclamation(usage);
    const all = usage.replicas.map(({ replicaId }) => replicaId);
    const isCopied = copyThrough === undefined || (await this.#copy(all, copyThrough));
    // Without copies, or behind a replica that cannot be saved, only the checkpoints of all others help.
    const isStuck = !isCopied || toSave.some((id) => this.#cannotSave(id));
    const pinning =
      this.#fill >= 1 ? journal.laggingReplicas().filter((id) => !movable.has(id)) : [];
    this.#blocking = new Set([...pinning, ...(isStuck ? all : toSave)]);
  }

  /** @returns false if the disk is full, or an entry cannot be read. A checkpoint does not need to read it. */
  async #copy(replicaIds: readonly number[], throughFile?: number): Promise<boolean> {
    const { journal, clock, logger } = this.#node;
    let isCopied = false;
    const copying = journal.copyForward(replicaIds, throughFile).then(() => {
      isCopied = true;
    });
    await orDiskFull(copying, () => journal.isDiskFull, clock).catch((error) => {
      if (hasReason(error, "JOURNAL_CORRUPT"))
        logger.error("Failed to copy entries out of an old journal file", {}, error);
      else if (!this.#isClosed) tolerateDisk(error);
    });
    return isCopied;
  }

  /** Copies entries of replicas that cannot be checkpointed, whatever their size, so that the journal does not grow without limit. */
  async #copyFailed(): Promise<void> {
    if (this.#fill < 1 || this.#isClosed) return;
    const { journal, settings } = this.#node;
    let unneededBytes = journal.usedBytes;
    for (const { replicaId } of journal.replicas()) unneededBytes -= journal.liveBytes(replicaId);
    // Copies make the next round due, so those that free nothing would keep the disk busy for ever.
    if (unneededBytes < settings.journalFileBytes) return;
    await this.#copy(journal.laggingReplicas().filter((id) => this.#cannotSave(id)));
  }

  #cannotSave(replicaId: number): boolean {
    const damaged = this.#node.replicas.damagedReplicas();
    return this.#failed.has(replicaId) || damaged.some((one) => one.replicaId === replicaId);
  }

  /** Takes from both urgent queues, so that neither can starve the other. */
  async #backlogStep(): Promise<void> {
    if (this.#wanted.size + this.#blocking.size === 0) {
      await this.#saveSome(this.#old, false);
      return;
    }
    await this.#saveSome(this.#wanted);
    const savedCount = await this.#saveSome(this.#blocking);
    if (savedCount > 0 && this.#blocking.size === 0) this.#isUnblocked = true;
  }

  /** Takes the first replicas out of the queue, and checkpoints them. @returns how many have dropped entries */
  async #saveSome(queue: Set<number>, isUrgent = this.#isUrgent): Promise<number> {
    const { journal, clock } = this.#node;
    const due: CheckpointedReplica[] = [];
    for (const replicaId of queue) {
      queue.delete(replicaId);
      const replica = this.#find(replicaId);
      if (replica?.isDirty) due.push(replica);
      if (due.length === (isUrgent ? STEP_COUNT_MAX : 1)) break;
    }
    const startMs = clock.monotonicMs();
    let savedCount = 0;
    await forEachOf(due, SIDE_BY_SIDE_MAX, async (replica) => {
      if (this.#isClosed) return;
      const { replicaId } = replica;
      const liveBytes = journal.liveBytes(replicaId);
      if (!(await this.#checkpoint(replica)) && queue === this.#wanted) {
        this.#unsaved.add(replicaId);
        this.#retryLater();
      }
      if (journal.liveBytes(replicaId) < liveBytes) savedCount += 1;
    });
    if (!isUrgent && due.length > 0) await this.#pause(clock.monotonicMs() - startMs);
    return savedCount;
  }

  #find(replicaId: number): CheckpointedReplica | undefined {
    const { journal, catalogue, replicas } = this.#node;
    if (replicaId === catalogue.replica.replicaId) return catalogue.replica;
    const record = journal.replica(replicaId);
    return record && replicas.get(record.partitionId)?.checkpointer;
  }

  /** A failure that is not lack of room has been reported by the partition. */
  async #checkpoint(replica: CheckpointedReplica): Promise<boolean> {
    const { clock } = this.#node;
    const startMs = clock.monotonicMs();
    const isDone = await replica.checkpoint().catch((error) => {
      this.#node.errors.reportBug(error, replica.partitionId);
      return true;
    });
    this.#waiting.delete(replica.replicaId);
    if (isDone) {
      this.durations.add((clock.monotonicMs() - startMs) / 1_000);
      this.#failed.delete(replica.replicaId);
    } else {
      this.failureCount += 1;
      this.#failed.add(replica.replicaId);
    }
    return isDone;
  }

  /** Makes the journal free its files: while appends are held back, nothing else does. */
  async #shorten(): Promise<void> {
    const { journal, clock } = this.#node;
    if (this.#isClosed) return;
    await orDiskFull(journal.freeFiles(), () => journal.isDiskFull, clock).catch(tolerateDisk);
  }

  #retryLater(): void {
    if (this.#isClosed) return;
    this.#cancelRetry ??= this.#node.clock.schedule(RETRY_MS, () => {
      this.#cancelRetry = undefined;
      for (const unsaved of this.#unsaved) this.#wanted.add(unsaved);
      this.#unsaved.clear();
      this.poke();
    });
  }

  #pause(workMs: number): Promise<void> {
    if (workMs <= 0 || this.#isClosed) return Promise.resolve();
    return waitFor(this.#node.clock, Math.min(workMs, PAUSE_MS_MAX), this.#closing.signal);
  }
}

/** A full disk may have room later, and the journal has reported a failed one to the node. */
function tolerateDisk(error: unknown): void {
  if (!hasReason(error, "DISK_FULL") && !hasReason(error, "DISK_FAILED")) throw error;
}
