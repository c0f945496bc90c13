import { NewerFormatError } from "../../base/bytes.ts";
import { hasReason, isFatal, madeByNewer, ProglogError } from "../../base/errors.ts";
import { Serial } from "../../base/serial.ts";
import { MIB } from "../../base/units.ts";
import { CATALOGUE_PARTITION_ID } from "../../metadata/catalogue-state.ts";
import { type ConfState, type CoreProgress, encodeConfState, membersOf } from "../../raft/core.ts";
import { LogContradictedError } from "../../raft/errors.ts";
import { Replica, type ReplicaStart } from "../../raft/replica.ts";
import type {
  Captured,
  CopySource,
  DurableStateMachine,
  OfferedSnapshot,
  SnapshotStore,
} from "../../raft/state-machine.ts";
import {
  adoptPendingCheckpoint,
  type Checkpoint,
  dropPendingCheckpoint,
  keepCopied,
  markTransactions,
  readCheckpoint,
  type VerifiedWindow,
  verifyCheckpoint,
  writeCheckpoint,
  writeCopiedExtent,
} from "../../storage/checkpoint.ts";
import { saveErased } from "../../storage/erased-file.ts";
import { diskFull, isUnreadable } from "../../storage/errors.ts";
import type { StoredFrames } from "../../storage/frame-run.ts";
import {
  CHECKPOINT_FINAL_NAME,
  CHECKPOINT_PENDING_NAME,
  RESTORING_NAME,
  topicDir,
} from "../../storage/layout.ts";
import { endOfFrames } from "../../storage/peer-frames.ts";
import { markSplit, writeSeed } from "../../storage/seed.ts";
import type { NodeContext } from "../context.ts";
import type { CopyRequest } from "../peers/peers.ts";
import { insist, orDiskFull } from "../waiting.ts";
import { writeCopiedIndex } from "./copy-file.ts";

/** Interval at which a copy is synced, in milliseconds: a crash repeats at most so much of it. */
const SAVED_MS = 500;

/** A replica that lacks at most so many entries is about to store them. */
const NEAR_ENTRIES = 2;

/** A checkpoint of so many bytes protects more space than the piece of the reserve that it may need. */
const LONG_REPLAY_BYTES = MIB;

const UNSAVED =
  "A checkpoint is waiting for the disk; the journal retains the changes until it is written";

/** The state of a replica on disk. */
export interface FoundReplica extends ReplicaStart {
  /** True when no durable checkpoint holds its state. */
  readonly isUnsaved: boolean;
  /** The files have the beginning of an unfinished copy. */
  readonly hasCopied?: boolean;
  /** There may be a second checkpoint: see `Captured.isPart`. */
  readonly hasSecond?: boolean;
}

/**
 * A replica on this node: its state machine, its Raft replica, and the checkpoints of both. After a checkpoint the
 * journal can drop entries, and trimmed files can be deleted. A leader's snapshot becomes the next checkpoint.
 */
export class Checkpointer<O, C, M extends DurableStateMachine<O, C>> implements SnapshotStore {
  readonly partitionId: number;
  readonly replicaId: number;
  readonly machine: M;
  readonly raft: Replica<O, C>;
  /** True until the state that recovery found without a checkpoint is saved in one. */
  isUnsaved: boolean;
  isStopped = false;
  readonly #context: NodeContext;
  readonly #dir: string;
  /** Writes to the directory run one after the other. */
  readonly #turns = new Serial();
  #savedIndex: number;
  /** The index up to which the journal was told to drop entries. */
  #markedIndex: number;
  /** There may be a file with the extent of an unfinished copy, which is deleted after the next checkpoint. */
  #hasCopied: boolean;
  /** There may be a second checkpoint, which is deleted when the files have all of the topic. */
  #hasSecond: boolean;
  /** From {@link prepare} until {@link adopt} or {@link abandon}: the files are ahead of the state. */
  #isInstalling = false;
  #prepared: { readonly index: number; readonly captured: Captured } | undefined;
  /** The snapshots whose source has served records, and so has compared itself with the other replicas. */
  readonly #servedOffers = new WeakSet<OfferedSnapshot>();
  #isWarned = false;
  #freeing: Promise<void> = Promise.resolve();

  constructor(context: NodeContext, machine: M, found: FoundReplica) {
    const { partitionId, replicaId, appliedIndex, appliedTerm, isUnsaved } = found;
    this.partitionId = partitionId;
    this.replicaId = replicaId;
    this.machine = machine;
    this.#context = context;
    this.#dir = topicDir(partitionId);
    this.#savedIndex = appliedIndex;
    this.#markedIndex = appliedIndex;
    this.isUnsaved = isUnsaved;
    this.#hasCopied = found.hasCopied === true;
    this.#hasSecond = found.hasSecond === true;
    // The catalogue may use the headroom: tokens, deletions and new servers depend on it.
    const space = partitionId === CATALOGUE_PARTITION_ID ? undefined : context.space;
    this.raft = new Replica<O, C>(context.raft, machine, this, { ...found, space });
    // A crash may have come between the checkpoint and its mark.
    if (!isUnsaved) context.journal.setCheckpoint(replicaId, appliedIndex, appliedTerm);
  }

  /** True when a start would have to apply entries, or the journal keeps some that are not needed. */
  get isDirty(): boolean {
    return this.#isUnsavedAtAll || (this.keepsSavedEntries && !this.#mayKeep);
  }

  /** True while the journal keeps entries that the checkpoint includes, for replicas that are behind. */
  get keepsSavedEntries(): boolean {
    return this.#markedIndex < this.#savedIndex;
  }

  /** True if applying the journal to the last checkpoint would not restore the state and its files. */
  get hasUnjournalledChanges(): boolean {
    const { hasNewFiles = false, whenSeeded } = this.machine;
    return this.isUnsaved || hasNewFiles || whenSeeded !== undefined;
  }

  get isSelfContained(): boolean {
    return this.partitionId === CATALOGUE_PARTITION_ID;
  }

  get isInstalling(): boolean {
    return this.#isInstalling;
  }

  get #isUnsavedAtAll(): boolean {
    return this.hasUnjournalledChanges || this.raft.appliedIndex > this.#savedIndex;
  }

  /** True when a start would have to apply commands, and not only the first entry of a new leader. */
  get isWorthSaving(): boolean {
    return this.isUnsaved || this.raft.lastCommandIndex > this.#savedIndex;
  }

  /** True when a start may have to write many records again. */
  get hasLongReplay(): boolean {
    const { journal } = this.#context;
    return this.isWorthSaving && journal.liveBytes(this.replicaId) > LONG_REPLAY_BYTES;
  }

  /**
   * Writes a checkpoint of the applied state, if it is new. Then journal entries and trimmed files can be dropped.
   * One at a time.
   *
   * @returns false when the disk was full, or a snapshot is being installed: then at most trimmed files were deleted,
   *   and the state is saved later
   */
  async checkpoint(): Promise<boolean> {
    return !this.#isInstalling && (await this.#turns.run(() => this.#checkpoint()));
  }

  /**
   * Reads the last checkpoint back. If a start could not use it, the state counts as unsaved until the next one.
   *
   * @param pace called with the bytes of each read. Checkpoints can be written while it pauses
   * @returns false if it is damaged
   */
  async scrub(pace: (bytes: number) => Promise<void>): Promise<boolean> {
    const steps = verifyCheckpoint(this.#context.fs, this.#dir);
    while (!this.#isInstalling) {
      const step = await this.#turns.run(() => this.#scrubStep(steps));
      if (step === undefined) break;
      await pace(step.readBytes);
      if (step.found !== undefined) return step.found !== "damaged";
    }
    return true;
  }

  /** @returns undefined if there is no checkpoint to verify now */
  async #scrubStep(
    steps: AsyncGenerator<VerifiedWindow, void>,
  ): Promise<VerifiedWindow | undefined> {
    if (this.isStopped || this.isUnsaved) return undefined;
    const step = await steps.next().then(
      ({ value }) => value ?? undefined,
      (error: unknown): VerifiedWindow => {
        if (!isUnreadable(error)) throw error;
        return { readBytes: 0, found: "damaged" };
      },
    );
    if (this.isStopped || step === undefined) return undefined;
    const { found, readBytes } = step;
    const isDamaged =
      typeof found === "object"
        ? found.partitionId !== this.partitionId ||
          found.replicaId !== this.replicaId ||
          found.appliedIndex < this.#savedIndex
        : found === "damaged";
    if (!isDamaged) return step;
    this.isUnsaved = true;
    return { readBytes, found: "damaged" };
  }

  /** Replaces a corrupt `copied.json`: everything that is applied may have been copied. @returns false if it was left alone */
  resetCopiedIndex(): Promise<boolean> {
    return this.#turns.run(async () => {
      if (this.isStopped || this.#isInstalling) return false;
      await writeCopiedIndex(this.#context.fs, this.partitionId, this.raft.appliedIndex);
      return true;
    });
  }

  /** Lets the journal drop the entries of the last checkpoint that no replica needs any more. It writes no checkpoint. */
  async releaseSavedEntries(): Promise<void> {
    if (this.#isInstalling) return;
    await this.#turns.run(async () => {
      if (this.isStopped || this.isUnsaved) return;
      const term = this.#context.journal.termAt(this.replicaId, this.#savedIndex);
      if (term !== undefined) this.#markCheckpoint(this.#savedIndex, term);
    });
  }

  /**
   * Writes a checkpoint, and lets the journal drop the entries up to `index`, which must be applied. A replica that still
   * needs them gets a snapshot instead. @returns false if that is not possible now
   */
  async dropEntriesThrough(index: number): Promise<boolean> {
    if (!(await this.checkpoint()) || this.isStopped || this.#isInstalling) return false;
    if (this.isUnsaved || Math.min(this.#savedIndex, this.raft.compactableIndex) < index)
      return false;
    const { journal } = this.#context;
    if (journal.firstIndex(this.replicaId) > index) return true;
    const term = journal.termAt(this.replicaId, index);
    if (term === undefined) return false;
    journal.setCheckpoint(this.replicaId, index, term);
    this.#markedIndex = Math.max(this.#markedIndex, index);
    return true;
  }

  async #checkpoint(): Promise<boolean> {
    if (this.isStopped || !this.isDirty) return true;
    if (!this.#isUnsavedAtAll) {
      this.#markCheckpoint(this.raft.appliedIndex, this.raft.appliedTerm);
      return true;
    }
    try {
      await this.machine.splitTrimmed();
      const isSaved = await this.#save().catch((error) => {
        if (!hasReason(error, "DISK_FULL")) throw error;
        this.#warn(error);
        return false;
      });
      return isSaved || (await this.#saveTrim());
    } catch (error) {
      if (isFatal(error) && !this.isStopped) {
        this.#context.listener.failed(error, this.partitionId);
        throw error;
      }
      this.#warn(error);
      return false;
    }
  }

  #warn(error: unknown): void {
    if (!this.#isWarned) this.#context.logger.warn(UNSAVED, { dir: this.#dir }, error);
    this.#isWarned = true;
  }

  async #save(): Promise<boolean> {
    const { fs, reserve, clock } = this.#context;
    const { machine } = this;
    const { appliedIndex, appliedTerm, conf } = this.raft;
    const isFull = () => machine.isDiskFull || this.raft.isJournalBlocked;
    // A replica that stopped because of a bug may have applied only part of an entry.
    if (this.isStopped || isFull() || !machine.canCapture) return false;
    const captured = machine.capture();
    let isSynced = false;
    const syncing = Promise.all([this.raft.whenJournalled(), machine.sync()]).then(
      ([isJournalled]) => {
        isSynced = isJournalled;
      },
    );
    await orDiskFull(syncing, isFull, clock);
    if (!isSynced) return false;
    await this.#syncJournal(appliedIndex);
    const checkpoint = this.#checkpointOf(captured, appliedIndex, appliedTerm, conf);
    const { seed } = captured;
    await this.#saveRepeated(captured);
    const isPart = captured.isPart === true;
    this.#hasSecond ||= isPart;
    // The journal has the entries after either, until its mark.
    if (isPart) await writeCheckpoint(fs, this.#dir, checkpoint, RESTORING_NAME);
    // The least size of the reserve is kept for trims and starts. Later trims wait for a seed, so it may use the rest.
    const isUrgent = this.hasLongReplay || seed !== undefined;
    const withRoom = (write: () => Promise<void>) =>
      isUrgent && reserve.extraBytes >= MIB ? reserve.orWith(write) : write();
    await withRoom(() => writeCheckpoint(fs, this.#dir, checkpoint));
    this.#savedIndex = appliedIndex;
    this.isUnsaved = false;
    this.#isWarned = false;
    if (this.isStopped) return true;
    if (seed !== undefined) {
      await withRoom(() => writeSeed(fs, checkpoint, seed));
      seed.onSaved();
    }
    if (this.#hasCopied) await dropPendingCheckpoint(fs, this.#dir);
    this.#hasCopied = false;
    if (this.#hasSecond && !isPart) {
      await dropPendingCheckpoint(fs, this.#dir, RESTORING_NAME);
      this.#hasSecond = false;
    }
    this.#markCheckpoint(appliedIndex, appliedTerm);
    this.#free(captured.startOffset);
    // There was room for a checkpoint: refill the reserve if it was used.
    await reserve.fill();
    return true;
  }

  /** Saves what must be known even if the checkpoint is lost. Call it before that is written. */
  async #saveRepeated({ usesTransactions, erased, hasSplit }: Captured): Promise<void> {
    if (hasSplit) await markSplit(this.#context.fs, this.#dir);
    if (usesTransactions) await markTransactions(this.#context.fs, this.#dir);
    if (erased !== undefined) await saveErased(this.#context.fs, this.#dir, erased);
  }

  #checkpointOf(
    captured: Captured,
    appliedIndex: number,
    appliedTerm: number,
    conf: ConfState,
  ): Checkpoint {
    const { partitionId, replicaId } = this;
    const confState = encodeConfState(conf);
    return { partitionId, replicaId, appliedIndex, appliedTerm, confState, ...captured };
  }

  /**
   * The disk has no room for the files of the present state, but deleting trimmed ones could make some: writes the
   * last checkpoint again without the records that were trimmed since.
   *
   * @returns false: the state itself is not saved
   */
  async #saveTrim(): Promise<false> {
    const { fs, reserve } = this.#context;
    const last = await readCheckpoint(fs, this.#dir);
    if (this.isStopped || this.isUnsaved || typeof last !== "object") return false;
    const trimmed = this.machine.captureTrim(last);
    if (trimmed === undefined) return false;
    const checkpoint = { ...last, ...trimmed.captured };
    await reserve.orWith(() => writeCheckpoint(fs, this.#dir, checkpoint));
    if (!this.isStopped) this.#free(trimmed.freeBefore);
    return false;
  }

  /** Not awaited: readers may still use the files. */
  #free(beforeOffset: number): void {
    this.#freeing = this.machine.freeBefore(beforeOffset).catch((error) => {
      // A failed disk has been reported by the log; closing ends the wait for readers.
      if (this.isStopped || this.#context.errors.reportBug(error, this.partitionId)) return;
      const fields = { dir: this.#dir };
      this.#context.logger.warn("Failed to delete trimmed files", fields, error);
    });
  }

  /** A checkpoint must not be ahead of the journal after a power cut. */
  async #syncJournal(commit: number): Promise<void> {
    const { journal, settings } = this.#context;
    if (settings.sync === "always") return;
    await journal.setCommit(this.replicaId, commit);
  }

  /**
   * Lets the journal drop entries that no replica needs, so that replicas that are a little behind need no snapshot.
   */
  #markCheckpoint(appliedIndex: number, appliedTerm: number): void {
    const { journal } = this.#context;
    const needed = this.#neededIndex(appliedIndex);
    const term = needed === appliedIndex ? appliedTerm : journal.termAt(this.replicaId, needed);
    if (term === undefined) return;
    journal.setCheckpoint(this.replicaId, needed, term);
    this.#markedIndex = Math.max(this.#markedIndex, needed);
  }

  /**
   * True while the journal may keep entries for replicas that are behind. When it gets too long they get a snapshot:
   * a full journal stops all writes.
   */
  get #mayKeep(): boolean {
    const { journal, settings } = this.#context;
    return journal.usedBytes < settings.journalBytesMax / 2;
  }

  #neededIndex(savedIndex: number): number {
    const isAlone = membersOf(this.raft.conf).size < 2;
    const appliedIndex = Math.min(savedIndex, this.raft.compactableIndex);
    if (!this.raft.isLeaderReady || isAlone || !this.#mayKeep) return appliedIndex;
    const keptFrom = this.#context.journal.firstIndex(this.replicaId) - 1;
    // A replica with a full disk is better served by a snapshot, which lacks the trimmed records.
    const progress = (this.raft.status()?.progress ?? []).filter(
      ({ replicaId, match }) =>
        match >= appliedIndex - NEAR_ENTRIES ||
        !this.#context.raft.isFull(this.partitionId, replicaId),
    );
    return neededIndex(progress, { keptFrom, appliedIndex });
  }

  // --- A leader's snapshot ---

  async prepare(offered: OfferedSnapshot, signal: AbortSignal): Promise<void> {
    // An installation would prevent that checkpoint.
    if (this.machine.whenSeeded !== undefined) await this.machine.whenSeeded;
    this.#isInstalling = true;
    try {
      await this.#turns.run(() => this.#prepare(offered, signal));
    } catch (error) {
      this.#isInstalling = false;
      if (error instanceof LogContradictedError) this.raft.fail(error);
      if (error instanceof NewerFormatError) {
        const what = `the snapshot of topic ${this.partitionId} from ${offered.fromNode}`;
        this.#context.listener.failed(madeByNewer(what, { cause: error }));
      }
      throw error;
    }
  }

  async #prepare(offered: OfferedSnapshot, signal: AbortSignal): Promise<void> {
    signal.throwIfAborted();
    await this.#checkContinues(offered, signal);
    // The next start would apply the entries before the snapshot first, which might not fit to the copied records.
    // Compaction may replace a file during the checkpoint, which then needs another one.
    while ((await this.#checkpoint()) && !this.isStopped && this.machine.hasNewFiles)
      signal.throwIfAborted();
    this.#hasCopied = true;
    const captured = await this.machine.prepare(offered.data, this.#copySource(offered, signal));
    signal.throwIfAborted();
    const { index, term, conf } = offered;
    if (this.partitionId !== CATALOGUE_PARTITION_ID) {
      await this.#checkSource(offered, signal);
      await writeCopiedIndex(this.#context.fs, this.partitionId, index);
    }
    const checkpoint = this.#checkpointOf(captured, index, term, conf);
    await this.#saveRepeated(captured);
    await writeCheckpoint(this.#context.fs, this.#dir, checkpoint, CHECKPOINT_PENDING_NAME);
    this.#prepared = { index, captured };
  }

  /** @throws LogContradictedError; NO_QUORUM until a majority has decided between different records */
  async #checkContinues(offered: OfferedSnapshot, signal: AbortSignal): Promise<void> {
    const { index, data, fromNode: nodeId, fromReplica: replicaId } = offered;
    if (index <= this.raft.appliedIndex) return;
    const lost = await this.machine.lostIn(data, (firstOffset, endOffset) =>
      this.#readFromSender(offered, { firstOffset, endOffset }, signal),
    );
    if (lost === undefined) return;
    const why = `the leader's snapshot lacks ${lost.what}`;
    if (lost.differentOffset === undefined) {
      // A leader that has wrongly refused records has lost none.
      if (this.partitionId !== CATALOGUE_PARTITION_ID) await this.#checkSource(offered, signal);
      throw new LogContradictedError(why, { nodeId, replicaId });
    }
    this.#context.listener.recordDiffers(this.partitionId, this.replicaId, lost.differentOffset);
    throw new ProglogError(
      "NO_QUORUM",
      `Cannot install a snapshot before a majority decides: ${why}`,
    );
  }

  /** A snapshot may need no records, and the source may not know what this replica knows. */
  async #checkSource(offered: OfferedSnapshot, signal: AbortSignal): Promise<void> {
    const { listener } = this.#context;
    const { fromNode: nodeId, fromReplica: replicaId } = offered;
    if (this.#servedOffers.has(offered) && !listener.differsFrom(this.partitionId, replicaId))
      return;
    await listener.checkSnapshotSource(this.partitionId, { nodeId, replicaId }, signal);
  }

  async *#readFromSender(
    { fromNode, fromReplica: toReplica }: OfferedSnapshot,
    range: Pick<CopyRequest, "firstOffset" | "endOffset" | "snapshotIndex">,
    signal: AbortSignal,
  ): AsyncGenerator<StoredFrames> {
    const { journal, peers } = this.#context;
    const { partitionId, replicaId: fromReplica } = this;
    const request = { partitionId, fromReplica, toReplica, ...range };
    for await (const piece of peers.copyRange(fromNode, request, { signal })) {
      for (const { length } of piece.frames) journal.meter.addLoad(length);
      yield piece;
    }
  }

  async *#copy(
    offered: OfferedSnapshot,
    firstOffset: number,
    endOffset: number,
    signal: AbortSignal,
  ): AsyncGenerator<StoredFrames> {
    const range = { firstOffset, endOffset, snapshotIndex: offered.index };
    for await (const piece of this.#readFromSender(offered, range, signal)) {
      this.#servedOffers.add(offered);
      yield piece;
      if (endOfFrames(piece) < endOffset) offered.onProgress();
    }
  }

  #copySource(offered: OfferedSnapshot, signal: AbortSignal): CopySource {
    const { fs, clock, space } = this.#context;
    const { partitionId } = this;
    const { index: snapshotIndex } = offered;
    let savedMs = clock.monotonicMs();
    return {
      signal,
      snapshotIndex,
      copy: (firstOffset, endOffset) => this.#copy(offered, firstOffset, endOffset, signal),
      async checkSpace(bytes, makesRoom) {
        if (!(await space.canCopy(bytes, makesRoom))) throw diskFull("copy the leader's records");
      },
      isSaveDue: () => clock.monotonicMs() - savedMs >= SAVED_MS,
      save: async (extent) => {
        await writeCopiedExtent(fs, this.#dir, { partitionId, snapshotIndex, extent });
        savedMs = clock.monotonicMs();
      },
    };
  }

  commit(): Promise<void> {
    const { fs } = this.#context;
    return this.#turns.run(() =>
      insist(this, this.#context, () => adoptPendingCheckpoint(fs, this.#dir)),
    );
  }

  adopt(): void {
    const prepared = this.#prepared;
    if (prepared === undefined || this.isStopped) return;
    const { index, captured } = prepared;
    this.machine.adopt(captured);
    this.#prepared = undefined;
    this.#isInstalling = false;
    this.#hasCopied = false;
    this.#savedIndex = index;
    this.#markedIndex = index;
    this.isUnsaved = false;
    this.#free(captured.startOffset);
  }

  /** Keeps the copied records: the next snapshot needs them too. */
  async abandon(): Promise<void> {
    const { fs } = this.#context;
    const { partitionId } = this;
    const extent = this.#prepared?.captured.extent ?? { segments: [] };
    const copied = { partitionId, snapshotIndex: this.#prepared?.index ?? 0, extent };
    try {
      await this.#turns.run(() =>
        insist(this, this.#context, () => keepCopied(fs, this.#dir, copied)),
      );
    } catch (error) {
      if (!this.isStopped) this.#context.listener.failed(error, this.partitionId);
    }
    this.#prepared = undefined;
    this.#isInstalling = false;
  }

  // --- The end ---

  /** Saves the state after `applyRest` for `log import`. No start uses it, because it may include uncommitted entries. */
  async saveFinal(): Promise<void> {
    const { appliedIndex, appliedTerm, conf } = this.raft;
    const checkpoint = this.#checkpointOf(this.machine.capture(), appliedIndex, appliedTerm, conf);
    await markTransactions(this.#context.fs, this.#dir);
    await writeCheckpoint(this.#context.fs, this.#dir, checkpoint, CHECKPOINT_FINAL_NAME);
  }

  /** Stops the partition at once; waiting calls fail with `reason`. See `Replica.stop`. */
  stop(reason: ProglogError, inEntry = reason): void {
    this.isStopped = true;
    this.raft.stop(reason, inEntry);
  }

  /** Closes the files after the work in progress. With `discard`, unwritten data is dropped. */
  async close(options: { readonly discard?: boolean } = {}): Promise<void> {
    this.isStopped = true;
    try {
      await this.machine.close(options);
    } finally {
      await this.#turns.idle();
      await this.#freeing;
    }
    // A follower may have applied its first transaction after the last checkpoint.
    if (!options.discard && this.machine.usesTransactions)
      await markTransactions(this.#context.fs, this.#dir);
  }
}

/**
 * The index up to which a leader's journal may drop entries, so that replicas that are behind need no snapshot. This
 * includes replicas to which a snapshot is being sent: otherwise they would need another one afterwards, and so on,
 * while records arrive fast. A replica that lacks entries which are already gone gets a snapshot in any case.
 *
 * @param keptFrom the journal has the entries after this index
 * @param appliedIndex of the new checkpoint
 */
export function neededIndex(
  progress: readonly Pick<CoreProgress, "match" | "next" | "state">[],
  { keptFrom, appliedIndex }: { readonly keptFrom: number; readonly appliedIndex: number },
): number {
  const has = progress.map(({ state, match, next }) => {
    if (state === "snapshot") return next - 1;
    // A new leader does not know it yet.
    return match === 0 ? keptFrom : match;
  });
  return Math.min(appliedIndex, ...has.filter((index) => index >= keptFrom));
}
