/*
 * Removes erased and foreign records, and the records of removed replicas, from the journal (ADR 2). A *purge* begins with a checkpoint of
 * each replica that has erased records, and ends in one of two ways. `purge-schedule.ts` says when the second is due.
 *
 * - *Overwriting* writes nothing. It waits until the journal has dropped the entries, and has reused or deleted every file that had them.
 * - *Replacing* drops the entries at once. The journal continues in a new file, copies the needed entries there, and deletes the others.
 *
 * Nothing of this is stored. After a start, every replica that has ever erased records counts as not purged.
 */

import { ProglogError } from "../../base/errors.ts";
import { KIB } from "../../base/units.ts";
import {
  coveredCountOf,
  mayHaveTrimmedTombstones,
  rewrittenCountOf,
} from "../../topics/state/erasure-point.ts";
import { hasRemovedRecords } from "../../topics/state/leftovers.ts";
import { splitCountOf, splitOffsetOf } from "../../topics/state/splits.ts";
import type { NodeContext } from "../context.ts";
import type { LocalReplica, Reconciler } from "../replicas/reconciler.ts";
import type { ReplicaIndex } from "../replicas/replica-index.ts";
import { orDiskFull } from "../waiting.ts";
import { erasureWaitUsOf } from "./erasure-wait.ts";
import { PurgeSchedule } from "./purge-schedule.ts";

/** A replica with more in the journal gets a checkpoint instead of a copy, which each replacement would write again. */
const COPIED_BYTES_MAX = 64 * KIB;
/** Each of those takes several syncs. */
const SAVED_COUNT_MAX = 256;

/** The state of a replica at the beginning of a purge. */
interface Purged {
  readonly appliedIndex: number;
  readonly startOffset: number;
  /** See the members of `PartitionMachine`. */
  readonly savedKeysErasedOffset: number;
  readonly savedDividedCount: number;
  readonly erasureCount: number;
  /** The `coveredCountOf` that the replica's own files had reached. */
  readonly coveredCount: number;
  /** See `AbortedEraser.savedEnd`. */
  readonly abortedEnd: number;
  /** In monotonic time. */
  readonly atMs: number;
}

const NEVER: Purged = {
  appliedIndex: 0,
  startOffset: 0,
  savedKeysErasedOffset: 0,
  savedDividedCount: 0,
  erasureCount: 0,
  coveredCount: 0,
  abortedEnd: 0,
  atMs: Number.NEGATIVE_INFINITY,
};

interface Purge {
  readonly atMs: number;
  /** See `Journal.removalCount`. */
  readonly removalCount: number;
  readonly replicas: Map<LocalReplica, Purged>;
  /** The last file that has to be overwritten. It is known when the entries have been dropped. */
  lastFile?: number;
}

/** What a leader asks of each replica for `TopicService.EraseDeletedKeys`. */
export interface WantedErasure {
  readonly partitionId: number;
  readonly replicaId: number;
  /** The erasure's `KeyErasure.endOffset`. */
  readonly endOffset: number;
  /** The entries up to this index include the erasure, and the cancellation of its jobs. */
  readonly index: number;
}

interface PurgeParts {
  readonly replicas: Reconciler;
  readonly replicaIndex: ReplicaIndex;
  /** Runs the tasks that rewrite files and purge the journal now. */
  readonly hurry: () => void;
  readonly stopping: AbortSignal;
}

/** The hurried tasks visit all replicas, so the pause between their runs grows with the number of those. */
const HURRY_PAUSE_MS_MIN = 20;
const HURRY_PAUSE_MS_PER_REPLICA = 0.25;

/** The partitions of one call share a purge, if they rewrite their files within this time. */
const GATHERING_MS_MAX = 2_000;

export class JournalPurge {
  /** The number of finished purges. */
  count = 0;
  /** Whether the last attempt to replace the files has found too little disk space. */
  lacksSpace = false;
  readonly #context: NodeContext;
  readonly #parts: PurgeParts;
  readonly #purged = new WeakMap<LocalReplica, Purged>();
  /** The replicas for which a caller waits, with its `WantedErasure.index`. */
  readonly #hurried = new Map<LocalReplica, number>();
  #hurriedMs = Number.NEGATIVE_INFINITY;
  #hurryPauseMs = HURRY_PAUSE_MS_MIN;
  /** Since when a purge has waited for other replicas to rewrite their files. */
  #gatheringMs: number | undefined;
  readonly #schedule: PurgeSchedule;
  /** That of the last finished purge. */
  #removalCount = 0;
  #overwriting: Purge | undefined;
  /** No other purge begins meanwhile, because each would add a file. */
  #replacing: Purge | undefined;

  constructor(context: NodeContext, parts: PurgeParts) {
    this.#context = context;
    this.#parts = parts;
    this.#schedule = new PurgeSchedule(context);
  }

  /** No file of this server has the records of an erasure with this `coveredCountOf`. */
  erasedOffsetOf(replica: LocalReplica): number {
    const { state } = replica.machine;
    const rewritten = rewrittenCountOf(replica.machine);
    if (!this.#hasErased(replica)) return rewritten;
    // Erasures may follow each other without a pause, so the earlier ones must count as finished.
    const { coveredCount } = this.#lastOf(replica);
    return Math.max(0, Math.min(coveredCount, rewritten, coveredCountOf(state.keyErasure) - 1));
  }

  /** Whether the replica needs a purge, and cannot wait for the reuse of the journal's files. */
  isDue(replica: LocalReplica): boolean {
    return this.#isPending(replica) && this.#schedule.isDue(replica, this.#hurried.has(replica));
  }

  /** Whether a caller waits for an erasure of the replica. */
  isAwaited(replica: LocalReplica): boolean {
    return this.#hurried.has(replica);
  }

  /** Whether no file of this server has the records of that erasure. Otherwise the remaining work begins now. */
  finish({ partitionId, replicaId, endOffset, index }: WantedErasure): boolean {
    const replica = this.#parts.replicas.get(partitionId);
    if (replica?.entry.replicaId !== replicaId || replica.raft.appliedIndex < index) return false;
    const last = this.#lastOf(replica);
    // Later erasures must not keep the caller waiting.
    const isPurged =
      (last.appliedIndex >= index && last.savedKeysErasedOffset >= endOffset) ||
      !this.#hasErased(replica);
    const isRewritten = replica.machine.savedKeysErasedOffset >= endOffset;
    const lacksTrimmed = replica.machine.trimmedEraser.request(index);
    if (isPurged && isRewritten && lacksTrimmed && !this.#hasRemoved(replica, index)) return true;
    this.#hurry(replica, index);
    return false;
  }

  /** Whether neither the replica's files nor the journal have records that the split into `count` partitions has made foreign. */
  finishSplit(
    replica: LocalReplica,
    { count, isHurried }: { readonly count: number; readonly isHurried: boolean },
  ): boolean {
    const { machine } = replica;
    if (splitCountOf(machine.state.lineage) !== count) return false;
    if (machine.savedDividedCount === count && !this.#hasDivided(replica)) return true;
    if (isHurried) this.#hurry(replica, 0);
    return false;
  }

  #hurry(replica: LocalReplica, index: number): void {
    this.#hurried.set(replica, Math.max(index, this.#hurried.get(replica) ?? 0));
    // Many callers ask at once, and they all ask again.
    const nowMs = this.#context.clock.monotonicMs();
    if (nowMs - this.#hurriedMs < this.#hurryPauseMs) return;
    this.#hurriedMs = nowMs;
    this.#parts.hurry();
  }

  /** Begins or continues a purge if one is needed. @throws if files have to be replaced later */
  async run(): Promise<void> {
    try {
      if (this.#replacing === undefined) await this.#advance();
      if (this.#replacing === undefined) return;
      await this.#deleteRetired();
    } catch (error) {
      // A server that has failed closes its journal without waiting for its tasks.
      if (this.#parts.stopping.aborted) return;
      throw error;
    }
    for (const replica of this.#replacing.replicas.keys()) this.#hurried.delete(replica);
    this.#complete(this.#replacing);
    this.#schedule.replaced();
    this.#replacing = undefined;
  }

  async #advance(): Promise<void> {
    if (this.#overwriting !== undefined && (await this.#isOverwritten(this.#overwriting)))
      this.#complete(this.#overwriting);
    const pending = this.#survey();
    this.#replacing = await this.#beginReplacing(pending);
    if (this.#replacing !== undefined) return;
    this.#overwriting ??= await this.#beginOverwriting(pending);
  }

  /** @returns the replicas that need a purge */
  #survey(): LocalReplica[] {
    const { errors, journal } = this.#context;
    for (const replica of this.#hurried.keys())
      if (replica.checkpointer.isStopped) this.#hurried.delete(replica);
    const replicas = [...this.#parts.replicaIndex.using("compaction"), ...this.#hurried.keys()];
    this.#hurryPauseMs = Math.max(HURRY_PAUSE_MS_MIN, HURRY_PAUSE_MS_PER_REPLICA * replicas.length);
    const pending = [...new Set(replicas)].filter((replica) =>
      errors.isolate(replica.entry.id, () => this.#isPending(replica)),
    );
    this.#schedule.update(pending, journal.removalCount > this.#removalCount);
    return pending;
  }

  async #beginOverwriting(pending: readonly LocalReplica[]): Promise<Purge | undefined> {
    const purge = this.#newPurge();
    const unhurried = pending.filter((replica) => !this.#hurried.has(replica));
    await this.#include(purge, unhurried, ({ checkpointer }) => checkpointer.checkpoint());
    return purge.replicas.size > 0 || purge.removalCount > this.#removalCount ? purge : undefined;
  }

  async #isOverwritten(purge: Purge): Promise<boolean> {
    const { journal } = this.#context;
    if (purge.lastFile === undefined) {
      for (const [{ checkpointer }, { appliedIndex }] of purge.replicas) {
        const { isStopped, replicaId } = checkpointer;
        if (!isStopped && journal.firstIndex(replicaId) <= appliedIndex) return false;
      }
      purge.lastFile = journal.currentFile;
    }
    return await journal.hasOverwritten(purge.lastFile);
  }

  async #beginReplacing(pending: readonly LocalReplica[]): Promise<Purge | undefined> {
    const { isRemovalDue } = this.#schedule;
    const due = new Set(pending.filter((replica) => this.isDue(replica)));
    if ((due.size === 0 && !isRemovalDue) || this.#isGathering()) return undefined;
    await this.#requireSpace(new Set(pending));
    const purge = this.#newPurge();
    const drop = ({ checkpointer }: LocalReplica, index: number) =>
      checkpointer.dropEntriesThrough(index);
    await this.#include(purge, [...due], drop);
    if (purge.replicas.size === 0 && !isRemovalDue) return undefined;
    const others = pending.filter((replica) => !due.has(replica));
    await this.#include(purge, others, drop);
    if (this.#parts.stopping.aborted) return undefined;
    if (!(await this.#context.journal.retireFiles()))
      throw postponed("its unused files could not be deleted");
    return purge;
  }

  #isGathering(): boolean {
    const nowMs = this.#context.clock.monotonicMs();
    const sinceMs = this.#gatheringMs ?? nowMs;
    const isRewriting = [...this.#hurried.keys()].some(
      ({ machine }) => machine.keyEraser.isDue || machine.divider.isDue,
    );
    const isGathering = isRewriting && nowMs - sinceMs < GATHERING_MS_MAX;
    this.#gatheringMs = isGathering ? sinceMs : undefined;
    return isGathering;
  }

  #newPurge(): Purge {
    const { clock, journal } = this.#context;
    return { atMs: clock.monotonicMs(), removalCount: journal.removalCount, replicas: new Map() };
  }

  /** Adds the replicas that are ready. @param save writes a checkpoint with the entries up to the index */
  async #include(
    purge: Purge,
    replicas: readonly LocalReplica[],
    save: (replica: LocalReplica, index: number) => Promise<boolean>,
  ): Promise<void> {
    for (const replica of replicas) {
      if (this.#parts.stopping.aborted) return;
      await this.#context.errors.isolateAsync(replica.entry.id, async () => {
        const { machine, raft } = replica;
        // A reader may still use a segment that was replaced or trimmed.
        if (machine.undeletedOffset !== undefined) return;
        const purged = {
          appliedIndex: raft.appliedIndex,
          startOffset: machine.state.startOffset,
          savedKeysErasedOffset: machine.savedKeysErasedOffset,
          savedDividedCount: machine.savedDividedCount,
          erasureCount: machine.erasureCount,
          coveredCount: rewrittenCountOf(machine),
          abortedEnd: machine.abortedEraser.savedEnd,
          atMs: purge.atMs,
        };
        if (await save(replica, purged.appliedIndex)) purge.replicas.set(replica, purged);
      });
    }
  }

  #complete({ atMs, removalCount, replicas }: Purge): void {
    for (const [replica, purged] of replicas) this.#purged.set(replica, purged);
    this.#removalCount = removalCount;
    this.#schedule.completed(replicas.keys(), atMs);
    this.#overwriting = undefined;
    this.count += 1;
  }

  async #deleteRetired(): Promise<void> {
    const { clock, errors, journal } = this.#context;
    const { replicas, stopping } = this.#parts;
    const largest = replicas
      .checkpointers()
      .map((replica) => ({ replica, bytes: journal.liveBytes(replica.replicaId) }))
      .filter(({ replica, bytes }) => replica.isWorthSaving && bytes > COPIED_BYTES_MAX)
      .sort((left, right) => right.bytes - left.bytes);
    for (const { replica } of largest.slice(0, SAVED_COUNT_MAX))
      if (!stopping.aborted)
        await errors.isolateAsync(replica.partitionId, async () => {
          await replica.checkpoint();
        });
    // A recovery reads its entries where they are.
    const open = replicas.checkpointers().filter((one) => !one.isStopped && !one.raft.isRecovering);
    const movable = [...open, ...replicas.damagedReplicas()].map(({ replicaId }) => replicaId);
    let isDeleted = false;
    const deleting = journal.deleteRetiredFiles(movable).then((result) => {
      isDeleted = result;
    });
    await orDiskFull(deleting, () => journal.isDiskFull, clock);
    if (!isDeleted) throw postponed("an old file is still in use, or the disk is full");
  }

  /** The journal cannot return to a retired file, so the new one must fit. @param dropped their entries are not copied */
  async #requireSpace(dropped: ReadonlySet<LocalReplica>): Promise<void> {
    const { fs, journal, settings } = this.#context;
    const { replicas } = this.#parts;
    const { freeBytes = Number.POSITIVE_INFINITY } = (await fs.space()) ?? {};
    let neededBytes = 2 * settings.journalFileBytes;
    if (freeBytes < neededBytes) {
      const copied = new Set(replicas.checkpointers().map(({ replicaId }) => replicaId));
      for (const { checkpointer } of dropped) copied.delete(checkpointer.replicaId);
      neededBytes = Math.min(neededBytes, journal.replacementBytes([...copied]));
    }
    this.lacksSpace = replicas.isDiskFull || journal.isOutOfSpace || freeBytes < neededBytes;
    if (this.lacksSpace) throw postponed(`the disk must have at least ${neededBytes} bytes free`);
  }

  /** Whether the replica has rewritten its own files, and waits for a purge. */
  #isPending(replica: LocalReplica): boolean {
    const { checkpointer, machine } = replica;
    if (checkpointer.isStopped || machine.state.isRestoring) return false;
    if (this.#hasDivided(replica)) return true;
    if (this.#hasErased(replica)) return !machine.keyEraser.isDue || this.#hasRewritten(replica);
    const index = this.#hurried.get(replica);
    if (index !== undefined && this.#hasRemoved(replica, index))
      return !machine.abortedEraser.isDue;
    // Retention may remove tombstones in every round, so these share a purge as others share an erasure.
    const waitedUs = (this.#context.clock.monotonicMs() - this.#lastOf(replica).atMs) * 1_000;
    return waitedUs >= erasureWaitUsOf(machine) && this.#hasTrimmed(replica);
  }

  #lastOf(replica: LocalReplica): Purged {
    return this.#purged.get(replica) ?? NEVER;
  }

  #hasRewritten(replica: LocalReplica): boolean {
    return replica.machine.savedKeysErasedOffset > this.#lastOf(replica).savedKeysErasedOffset;
  }

  #hasDivided(replica: LocalReplica): boolean {
    const { savedDividedCount, state } = replica.machine;
    const isNew = savedDividedCount > this.#lastOf(replica).savedDividedCount;
    return isNew && splitOffsetOf(state.lineage) > 0;
  }

  #hasErased(replica: LocalReplica): boolean {
    const { erasureCount } = this.#lastOf(replica);
    return this.#hasRewritten(replica) || replica.machine.erasureCount > erasureCount;
  }

  /** Whether the last purge came too early for the records that the entries up to `index` have removed. */
  #hasRemoved(replica: LocalReplica, index: number): boolean {
    const { appliedIndex, abortedEnd } = this.#lastOf(replica);
    const { state } = replica.machine;
    if (abortedEnd < state.transactions.abortedErasedEnd) return true;
    return appliedIndex < index && hasRemovedRecords(state);
  }

  #hasTrimmed(replica: LocalReplica): boolean {
    return mayHaveTrimmedTombstones(replica.machine.state, this.#lastOf(replica).startOffset);
  }
}

function postponed(why: string): ProglogError {
  return new ProglogError("DISK_FULL", `Cannot remove erased records from the journal yet: ${why}`);
}
