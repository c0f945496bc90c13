/*
 * Removes erased records, and the records of removed replicas, from the journal (ADR 2). A *purge* has three steps:
 *
 * 1. Each replica that has erased records writes a checkpoint, and lets the journal drop its entries up to that.
 * 2. The journal retires all its files, and continues in a new one.
 * 3. The entries that are still needed are copied forward, and the retired files are deleted.
 *
 * Nothing of this is stored. After a start, every replica that has ever erased records counts as not purged.
 */

import { ProglogError } from "../../base/errors.ts";
import { coveredCountOf, mayHaveTrimmedTombstones } from "../../topics/state/erasure-point.ts";
import type { PartitionState } from "../../topics/state/partition-state.ts";
import type { NodeContext } from "../context.ts";
import type { LocalReplica, Reconciler } from "../replicas/reconciler.ts";
import type { ReplicaIndex } from "../replicas/replica-index.ts";
import { orDiskFull } from "../waiting.ts";
import { erasureWaitUsOf } from "./erasure-wait.ts";

/** The state of a replica when its entries were dropped for a purge. */
interface Purged {
  readonly appliedIndex: number;
  readonly startOffset: number;
  /** See the members of `PartitionMachine`. */
  readonly savedKeysErasedOffset: number;
  readonly erasureCount: number;
  /** See `AbortedEraser.savedEnd`. */
  readonly abortedEnd: number;
  /** In monotonic time. */
  readonly atMs: number;
}

const NEVER: Purged = {
  appliedIndex: 0,
  startOffset: 0,
  savedKeysErasedOffset: 0,
  erasureCount: 0,
  abortedEnd: 0,
  atMs: Number.NEGATIVE_INFINITY,
};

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

/** Whether the journal may have records that are gone for readers. No list shows their keys, so those get no tombstone. */
export function hasRemovedRecords({ compaction, startOffset, transactions }: PartitionState) {
  return startOffset > 0 || compaction.endOffset > 0 || transactions.erasedEnd > 0;
}

export class JournalPurge {
  /** The number of finished purges. */
  count = 0;
  readonly #context: NodeContext;
  readonly #parts: PurgeParts;
  readonly #purged = new WeakMap<LocalReplica, Purged>();
  /** The replicas for which a caller waits, with its `WantedErasure.index`. */
  readonly #hurried = new Map<LocalReplica, number>();
  /** The replicas of the purge that is in step 3. No other begins meanwhile, because each would add a file. */
  #unfinished: ReadonlyMap<LocalReplica, Purged> | undefined;

  constructor(context: NodeContext, parts: PurgeParts) {
    this.#context = context;
    this.#parts = parts;
  }

  /** No file of this server has the records of an erasure with this `coveredCountOf`. It is 0 while that is unknown. */
  erasedOffsetOf(replica: LocalReplica): number {
    const { savedKeysErasedOffset, state } = replica.machine;
    return this.#hasErased(replica) ? 0 : coveredCountOf(state.keyErasure, savedKeysErasedOffset);
  }

  /** Whether the replica has rewritten its own files, and waits for a purge. */
  isDue(replica: LocalReplica): boolean {
    const { checkpointer, machine } = replica;
    if (checkpointer.isStopped || machine.state.isRestoring) return false;
    if (this.#hasErased(replica)) return !machine.keyEraser.isDue || this.#hasRewritten(replica);
    const index = this.#hurried.get(replica);
    if (index !== undefined && this.#hasRemoved(replica, index)) return !machine.eraser.isDue;
    // Retention may remove tombstones in every round, so these share a purge as others share an erasure.
    const waitedUs = (this.#context.clock.monotonicMs() - this.#lastOf(replica).atMs) * 1_000;
    return waitedUs >= erasureWaitUsOf(machine) && this.#hasTrimmed(replica);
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
    this.#hurried.set(replica, Math.max(index, this.#hurried.get(replica) ?? 0));
    this.#parts.hurry();
    return false;
  }

  /** Purges the journal if that is due. @throws if the purge has to be continued later */
  async run(): Promise<void> {
    try {
      this.#unfinished ??= await this.#begin();
      if (this.#unfinished === undefined) return;
      await this.#deleteRetired();
    } catch (error) {
      // A server that has failed closes its journal without waiting for its tasks.
      if (this.#parts.stopping.aborted) return;
      throw error;
    }
    for (const [replica, purged] of this.#unfinished) {
      this.#purged.set(replica, purged);
      this.#hurried.delete(replica);
    }
    this.#unfinished = undefined;
    this.count += 1;
  }

  async #begin(): Promise<ReadonlyMap<LocalReplica, Purged> | undefined> {
    const { errors, journal } = this.#context;
    for (const replica of this.#hurried.keys())
      if (replica.checkpointer.isStopped) this.#hurried.delete(replica);
    const replicas = [...this.#parts.replicaIndex.using("compaction"), ...this.#hurried.keys()];
    const due = [...new Set(replicas)].filter((replica) =>
      errors.isolate(replica.entry.id, () => this.isDue(replica)),
    );
    if (due.length === 0 && !journal.mayHaveRemovedReplicas) return undefined;
    await this.#requireSpace();
    const dropped = new Map<LocalReplica, Purged>();
    for (const replica of due) {
      if (this.#parts.stopping.aborted) return undefined;
      await errors.isolateAsync(replica.entry.id, async () => {
        const purged = await this.#dropEntries(replica);
        if (purged !== undefined) dropped.set(replica, purged);
      });
    }
    if (dropped.size === 0 && !journal.mayHaveRemovedReplicas) return undefined;
    if (!(await journal.retireFiles())) throw postponed("its unused files could not be deleted");
    return dropped;
  }

  /** @returns undefined if the replica is not ready for a purge */
  async #dropEntries({ checkpointer, machine, raft }: LocalReplica): Promise<Purged | undefined> {
    // A reader may still use a segment that was replaced or trimmed.
    if (machine.undeletedOffset !== undefined) return undefined;
    const purged = {
      appliedIndex: raft.appliedIndex,
      startOffset: machine.state.startOffset,
      savedKeysErasedOffset: machine.savedKeysErasedOffset,
      erasureCount: machine.erasureCount,
      abortedEnd: machine.eraser.savedEnd,
      atMs: this.#context.clock.monotonicMs(),
    };
    return (await checkpointer.dropEntriesThrough(purged.appliedIndex)) ? purged : undefined;
  }

  async #deleteRetired(): Promise<void> {
    const { clock, errors, journal } = this.#context;
    const { replicas, stopping } = this.#parts;
    for (const replica of replicas.checkpointers())
      if (replica.hasLongReplay && !stopping.aborted)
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

  /** A purge gives up the space that the journal has allocated, which is what keeps a full disk writable. */
  async #requireSpace(): Promise<void> {
    const { fs, journal, settings } = this.#context;
    const { freeBytes = Number.POSITIVE_INFINITY } = (await fs.space()) ?? {};
    const neededBytes = 2 * settings.journalFileBytes;
    if (this.#parts.replicas.isDiskFull || journal.isOutOfSpace || freeBytes < neededBytes)
      throw postponed(`the disk must have at least ${neededBytes} bytes free`);
  }

  #lastOf(replica: LocalReplica): Purged {
    return this.#purged.get(replica) ?? NEVER;
  }

  #hasRewritten(replica: LocalReplica): boolean {
    return replica.machine.savedKeysErasedOffset > this.#lastOf(replica).savedKeysErasedOffset;
  }

  #hasErased(replica: LocalReplica): boolean {
    const { erasureCount } = this.#lastOf(replica);
    return this.#hasRewritten(replica) || replica.machine.erasureCount > erasureCount;
  }

  /** Whether the last purge came too early for the records that the entries up to `index` have removed. */
  #hasRemoved(replica: LocalReplica, index: number): boolean {
    const { appliedIndex, abortedEnd } = this.#lastOf(replica);
    const { state } = replica.machine;
    if (abortedEnd < state.transactions.erasedEnd) return true;
    return appliedIndex < index && hasRemovedRecords(state);
  }

  #hasTrimmed(replica: LocalReplica): boolean {
    return mayHaveTrimmedTombstones(replica.machine.state, this.#lastOf(replica).startOffset);
  }
}

function postponed(why: string): ProglogError {
  return new ProglogError("DISK_FULL", `Cannot remove erased records from the journal yet: ${why}`);
}
