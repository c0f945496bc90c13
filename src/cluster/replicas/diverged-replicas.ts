/*
 * Keeps a replica whose records the others have lost, or that differs from their majority (ADR 66). Each step can be repeated after a crash.
 *
 * | step | what happens |
 * | --- | --- |
 * | 1 | The replica stops, and `diverged.json` is written to its directory. From then on it is never served or deleted. |
 * | 2 | All its entries in the journal are applied to its files, which are synced. |
 * | 3 | Its records are compared with those of the leader, and the lost offsets are added to `diverged.json`. |
 * | 4 | The directory is renamed. Now the replica can be replaced like a corrupt one. |
 *
 * If the leader cannot be asked in step 3, or has trimmed or compacted the records, the reported range may start too early.
 *
 * A server compares its committed Raft entries with the leader's, and its outcomes, its last record and its cluster metadata
 * with the majority's. "Undetected losses" in docs/reference/rules.md lists what that misses.
 */
import { hasReason, isFatal, ProglogError } from "../../base/errors.ts";
import { waitFor } from "../../base/wait.ts";
import { CATALOGUE_PARTITION_ID } from "../../metadata/catalogue-state.ts";
import type { Contradictor, LogContradictedError } from "../../raft/errors.ts";
import { writeJson } from "../../storage/atomic-file.ts";
import { namingPlatformErrors } from "../../storage/errors.ts";
import {
  DIVERGED_NAME,
  divergedTopicDir,
  joinPath,
  TOPICS_DIR,
  topicDir,
} from "../../storage/layout.ts";
import {
  type Comparison,
  compareHistories,
  compareRange,
  type History,
} from "../../topics/replica/history.ts";
import type { NodeContext } from "../context.ts";
import { orDiskFull } from "../waiting.ts";
import { applyRest } from "./apply-rest.ts";
import {
  type Divergence,
  type LostRecords,
  metadataDiverged,
  readDivergences,
} from "./divergence-file.ts";
import { type LocalEntry, openPartition } from "./open-partition.ts";
import { peerHistory } from "./peer-history.ts";
import { syncDirectory } from "./replica-files.ts";

/** After a failure, the journal is not read again for this long. */
const RETRY_MS = 10_000;

/** A leader that does not answer is asked this often. After that, all records of the replica count as possibly lost. */
const COMPARISONS_MAX = 5;
const COMPARISON_PAUSE_MS = 1_000;

interface Pending {
  divergence: Divergence;
  readonly replicaId: number;
  /** Resolves when the files of the replica that was in service are closed. */
  readonly closed?: Promise<void>;
  isWritten: boolean;
  dueMs: number;
}

/** The diverged replicas of this node. Nothing here deletes them: the operator does. */
export class DivergedReplicas {
  readonly #context: NodeContext;
  /** By topic: those that still are in the topic's directory and in the journal. */
  readonly #pending = new Map<number, Pending>();
  readonly #kept = new Set<Divergence>();
  readonly #abort = new AbortController();

  constructor(context: NodeContext) {
    this.#context = context;
  }

  get all(): readonly Divergence[] {
    return [...Array.from(this.#pending.values(), (one) => one.divergence), ...this.#kept];
  }

  /** The replicas of that topic that a majority has outvoted, and that the operator has not removed. */
  countOutvoted(partitionId: number): number {
    return this.all.filter((one) => one.partitionId === partitionId && one.leader?.outvoted).length;
  }

  /**
   * At a start, before any replica is opened.
   * @returns the replicas that must not be opened
   * @throws METADATA_DIVERGED
   */
  async load(): Promise<{ readonly partitionId: number; readonly replicaId: number }[]> {
    const { fs, journal } = this.#context;
    const closed = [];
    for (const divergence of await readDivergences(fs)) {
      const { partitionId, keptReplicaId, topic, cause } = divergence;
      if (partitionId === CATALOGUE_PARTITION_ID) {
        if (keptReplicaId === undefined) throw metadataDiverged(cause);
        this.#kept.add(divergence);
        continue;
      }
      const journalled = journal.replicas().find((one) => one.partitionId === partitionId);
      const replicaId = keptReplicaId ?? topic?.replicaId ?? journalled?.replicaId ?? 0;
      if (keptReplicaId !== undefined) this.#kept.add(divergence);
      else this.#pending.set(partitionId, { divergence, replicaId, isWritten: true, dueMs: 0 });
      if (keptReplicaId === undefined || journal.replica(replicaId) !== undefined)
        closed.push({ partitionId, replicaId });
    }
    return closed;
  }

  /** Notes that a topic's replica has diverged. It must not be removed before {@link keep} has succeeded. */
  add(
    topic: LocalEntry,
    { message: cause, leader }: LogContradictedError,
    closed: Promise<void>,
  ): void {
    const { id: partitionId, replicaId } = topic;
    const divergence = { partitionId, dir: topicDir(partitionId), cause, topic, leader };
    this.#pending.set(partitionId, { divergence, replicaId, closed, isWritten: false, dueMs: 0 });
  }

  /** Makes sure that no later start continues with the catalogue, and deletes topics that only this node knows. */
  async keepMetadata({ message: cause }: LogContradictedError): Promise<void> {
    await this.#write({
      partitionId: CATALOGUE_PARTITION_ID,
      dir: topicDir(CATALOGUE_PARTITION_ID),
      cause,
    });
  }

  /** Notes the tokens and grants that the leader's catalogue is about to replace. */
  async keepAccess(replicaId: number, cause: string, names: readonly string[]): Promise<void> {
    const partitionId = CATALOGUE_PARTITION_ID;
    const dir = divergedTopicDir(partitionId, replicaId);
    const before = [...this.#kept].find((kept) => kept.dir === dir);
    const access = [...new Set([...(before?.access ?? []), ...names])];
    await namingPlatformErrors(`create the directory "${dir}"`, () =>
      this.#context.fs.makeDir(dir),
    );
    await this.#write({ partitionId, dir, cause, access });
    if (before !== undefined) this.#kept.delete(before);
    this.#kept.add({ partitionId, dir, cause, access, keptReplicaId: replicaId });
  }

  /**
   * Carries out the remaining steps for a topic whose replica is closed. Calls for one topic must not overlap.
   * @returns true if the topic's directory and its entries in the journal may be removed
   */
  async keep(partitionId: number): Promise<boolean> {
    const { clock, logger, listener } = this.#context;
    const pending = this.#pending.get(partitionId);
    if (pending === undefined) return true;
    if (clock.monotonicMs() < pending.dueMs) return false;
    try {
      await this.#keep(pending);
      this.#pending.delete(partitionId);
      return true;
    } catch (error) {
      if (this.#abort.signal.aborted) return false;
      this.#context.errors.reportBug(error, "attempt");
      if (hasReason(error, "DISK_FAILED") && isFatal(error)) listener.failed(error);
      if (pending.dueMs === 0) {
        const fields = { topicId: partitionId, dir: pending.divergence.dir };
        logger.error("Failed to save the records of a diverged replica; retrying", fields, error);
      }
      pending.dueMs = clock.monotonicMs() + RETRY_MS;
      return false;
    }
  }

  async #keep(pending: Pending): Promise<void> {
    const { fs, logger } = this.#context;
    const { partitionId, dir, topic } = pending.divergence;
    const keptDir = divergedTopicDir(partitionId, pending.replicaId);
    if (!pending.isWritten) await this.#write(pending.divergence);
    pending.isWritten = true;
    await pending.closed;
    // The operator has given the records up.
    if (!(await fs.exists(joinPath(dir, DIVERGED_NAME)))) return;
    if (topic === undefined) throw new Error(`"${joinPath(dir, DIVERGED_NAME)}" is damaged`);
    const { leader } = pending.divergence;
    const lost = pending.divergence.lost ?? (await this.#save(topic, leader));
    // The state of an outvoted replica is the evidence of a bug, even if its records are right.
    if (lost.firstOffset === lost.nextOffset && leader?.outvoted === undefined) {
      logger.error(NO_RECORDS_LOST, { topic: topic.name });
      return;
    }
    pending.divergence = { ...pending.divergence, lost };
    await this.#write(pending.divergence);
    await namingPlatformErrors(`rename the directory "${dir}"`, () => fs.rename(dir, keptDir));
    this.#kept.add({ ...pending.divergence, dir: keptDir, keptReplicaId: pending.replicaId });
    await syncDirectory(fs, TOPICS_DIR);
    const { firstOffset, nextOffset } = lost;
    const range = firstOffset < nextOffset && { firstOffset, lastOffset: nextOffset - 1 };
    const fields = { topic: topic.name, ...range, dir: keptDir };
    if (leader?.outvoted) logger.error("Kept the files of a replica that differed", fields);
    else logger.error("Kept records that the other servers have lost", fields);
  }

  async #write({ dir, partitionId: _, ...file }: Divergence): Promise<void> {
    const { fs, reserve } = this.#context;
    await reserve.orWith(() => writeJson(fs, DIVERGED_NAME, file, 2, dir));
    // The name of a new topic's directory may not be durable yet.
    await syncDirectory(fs, TOPICS_DIR);
  }

  /** Steps 2 and 3. Entries that are not known to be committed are included: a follower learns of a commit after the client. */
  async #save(topic: LocalEntry, leader: Contradictor | undefined): Promise<LostRecords> {
    const { journal, clock } = this.#context;
    const partition = await openPartition(this.#context, topic);
    const { machine } = partition;
    try {
      let isSynced = false;
      const saving = applyRest(journal, partition).then(async () => {
        await machine.sync();
        isSynced = true;
      });
      await orDiskFull(saving, () => machine.isDiskFull, clock);
      if (!isSynced) throw new ProglogError("DISK_FULL", "There is no disk space for the records");
      if (machine.state.usesTransactions) await partition.saveFinal();
      return await this.#findLost(topic, machine.history, leader);
    } finally {
      await partition.close({ discard: true });
    }
  }

  /** Only the leader that has contradicted the replica is asked. Another replica may still have the lost records too. */
  async #findLost(
    topic: LocalEntry,
    own: History,
    leader: Contradictor | undefined,
  ): Promise<LostRecords> {
    const { nextOffset } = own;
    const { agreedOffset = 0, isSaved = true } = leader?.outvoted ?? {};
    const start = Math.min(Math.max(own.firstOffset, agreedOffset), nextOffset);
    for (let attempt = 0; leader && isSaved && attempt < COMPARISONS_MAX; attempt += 1) {
      try {
        const other = await peerHistory(this.#context.peers, topic, leader, this.#abort.signal);
        const { commonEnd: firstOffset = start, differentOffset } = await compareWith(
          { ...own, firstOffset: start },
          other,
          leader,
        );
        const isExact = firstOffset === differentOffset || firstOffset >= other.nextOffset;
        return { firstOffset, nextOffset, isExact };
      } catch (error) {
        this.#context.errors.reportBug(error, "attempt");
        const fields = { topic: topic.name, why: `${error}` };
        this.#context.logger.debug("Failed to compare a diverged replica with its leader", fields);
        await waitFor(this.#context.clock, COMPARISON_PAUSE_MS, this.#abort.signal);
        this.#abort.signal.throwIfAborted();
      }
    }
    return { firstOffset: start, nextOffset, isExact: false };
  }

  /** Forgets the kept replicas that the operator has moved or deleted. */
  async refresh(): Promise<void> {
    for (const kept of this.#kept) {
      if (!(await this.#context.fs.exists(joinPath(kept.dir, DIVERGED_NAME))))
        this.#kept.delete(kept);
    }
  }

  /** Ends comparisons. The next start repeats them. */
  close(): void {
    this.#abort.abort();
  }
}

/** Later records can be the same again, so it searches forwards if it knows where to begin. */
function compareWith(own: History, other: History, leader: Contradictor): Promise<Comparison> {
  const end = Math.min(own.nextOffset, (leader.differentOffset ?? own.nextOffset) + 1);
  if (leader.outvoted?.agreedOffset === undefined)
    return compareHistories({ ...own, nextOffset: end }, other);
  // Records that the other replica has trimmed cannot be compared, and may be the wrong ones.
  if (other.firstOffset > own.firstOffset)
    return Promise.resolve({ commonEnd: undefined, differentOffset: undefined });
  return compareRange(own, other, own.firstOffset, Math.min(end, other.nextOffset));
}

const NO_RECORDS_LOST =
  "The other servers lost changes to a topic, such as settings or the progress of consumer groups, but none of this replica's records";
