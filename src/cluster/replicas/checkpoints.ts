import { Histogram } from "../../base/environment.ts";
import { hasReason } from "../../base/errors.ts";
import { forEachOf } from "../../base/for-each.ts";
import { orDiskFull } from "../waiting.ts";
import type { LocalNode } from "./reconciler.ts";
import type { TopicPartition } from "./topic-partition.ts";

/** Longest pause after a checkpoint. */
const PAUSE_MS_MAX = 100;

/** Time until a checkpoint that found no room is tried again. */
const RETRY_MS = 1_000;

/** The number of concurrent checkpoints while the journal is long. */
const SIDE_BY_SIDE_MAX = 3;

type CheckpointedReplica = Pick<TopicPartition, "replicaId" | "isDirty" | "checkpoint">;

/**
 * Writes checkpoints in the background: of everything whenever the journal has grown by `checkpointBytes`, of single
 * partitions when that lets files go. One at a time, with pauses as long as the work, unless the journal gets too long:
 * above `journalBytesMax` what cannot be checkpointed is copied forward. At twice as many nothing new comes in (see
 * {@link Throttle}), so files are let go without waiting for that.
 */
export class Checkpoints {
  /** Of single partitions, in seconds. */
  readonly durations = new Histogram();
  failureCount = 0;
  readonly #node: LocalNode;
  readonly #wanted = new Set<number>();
  /** `journal.written.bytes` at the last round. What is left from before the start counts as well. */
  #roundAt = 0;
  #running: Promise<void> | undefined;
  #wake = () => {};
  readonly #unsaved = new Set<number>();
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

  /** Looks whether there is something to do. Cheap: called after every run of applied entries. */
  poke(): void {
    if (!this.#isStarted || this.#isClosed) return;
    if (this.#running !== undefined || (this.#wanted.size === 0 && !this.#isRoundDue())) return;
    this.#running = this.#run()
      .catch((error) => {
        // The node ends: what fails at once would be begun again for ever.
        this.#isClosed = true;
        this.#node.listener.failed(error);
      })
      .finally(() => {
        this.#running = undefined;
        this.poke();
      });
  }

  /** Begins nothing new; resolves when what is under way has ended. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#wake();
    this.#cancelRetry?.();
    await this.#running;
  }

  get #isTooLong(): boolean {
    const { journal, settings } = this.#node;
    return journal.usedBytes >= 2 * settings.journalBytesMax;
  }

  get #isUrgent(): boolean {
    const { journal, settings } = this.#node;
    return journal.usedBytes >= settings.journalBytesMax / 2;
  }

  #isRoundDue(): boolean {
    const { journal, settings } = this.#node;
    const isGrown = journal.written.bytes - this.#roundAt >= settings.checkpointBytes;
    return isGrown || (this.#isTooLong && this.#cancelRetry === undefined);
  }

  async #run(): Promise<void> {
    // In a later turn of the event loop: the responses to the applied commands are sent first.
    await undefined;
    const { journal } = this.#node;
    const isRound = this.#isRoundDue();
    if (isRound) this.#roundAt = journal.written.bytes;
    const wanted = new Set(this.#wanted);
    this.#wanted.clear();
    // Those first that keep the oldest file.
    const lagging = new Set(isRound ? journal.laggingReplicas() : []);
    const due = this.#all()
      .filter((partition) => (isRound || wanted.has(partition.replicaId)) && partition.isDirty)
      .sort((a, b) => Number(lagging.has(b.replicaId)) - Number(lagging.has(a.replicaId)));
    const failed: number[] = [];
    await forEachOf(due, this.#isUrgent ? SIDE_BY_SIDE_MAX : 1, async (partition) => {
      if (this.#isClosed || (await this.#checkpoint(partition))) return;
      failed.push(partition.replicaId);
      if (wanted.has(partition.replicaId) || this.#isTooLong) this.#retry(partition.replicaId);
    });
    if (failed.length > 0) await this.#copyForward(failed);
    if (this.#isTooLong) await this.#shorten();
  }

  #all(): CheckpointedReplica[] {
    // What a damaged topic has in the journal is copied forward, as when there is no room for a checkpoint.
    const damaged = this.#node.replicas.damagedReplicas().map(({ replicaId }) => {
      return { replicaId, isDirty: true, checkpoint: () => Promise.resolve(false) };
    });
    return [...this.#node.replicas.all(), ...damaged];
  }

  /** A failure that is not lack of room has been reported by the partition. */
  async #checkpoint(partition: CheckpointedReplica): Promise<boolean> {
    const { clock } = this.#node;
    const startMs = clock.monotonicMs();
    const isDone = await partition.checkpoint().catch(() => true);
    if (isDone) this.durations.add((clock.monotonicMs() - startMs) / 1_000);
    else this.failureCount += 1;
    await this.#pause(clock.monotonicMs() - startMs);
    return isDone;
  }

  /** Makes the journal free its files: while all appends are held back, nothing else does. */
  async #shorten(): Promise<void> {
    const { journal, clock } = this.#node;
    const [replica] = journal.replicas();
    if (replica === undefined || this.#isClosed) return;
    const { replicaId, term, vote, commit } = replica;
    const flushed = journal.setHardState(replicaId, { term, vote, commit });
    const shortened = flushed.then(() => journal.idle());
    await orDiskFull(shortened, () => journal.isDiskFull, clock).catch(tolerateDisk);
    if (this.#isTooLong && !this.#isClosed) this.#retry(replicaId);
  }

  #retry(replicaId: number): void {
    this.#unsaved.add(replicaId);
    this.#cancelRetry ??= this.#node.clock.schedule(RETRY_MS, () => {
      this.#cancelRetry = undefined;
      for (const unsaved of this.#unsaved) this.#wanted.add(unsaved);
      this.#unsaved.clear();
      this.poke();
    });
  }

  /** Copies entries of replicas that cannot be checkpointed forward, so that the journal does not grow without limit. */
  async #copyForward(replicaIds: readonly number[]): Promise<void> {
    const { journal, settings } = this.#node;
    for (const replicaId of journal.laggingReplicas()) {
      if (journal.usedBytes < settings.journalBytesMax || this.#isClosed) return;
      if (!replicaIds.includes(replicaId)) continue;
      try {
        await journal.copyForward(replicaId);
      } catch (error) {
        if (!this.#isClosed) tolerateDisk(error);
        return;
      }
    }
  }

  #pause(workMs: number): Promise<void> {
    const { clock } = this.#node;
    if (workMs <= 0 || this.#isUrgent || this.#isClosed) return Promise.resolve();
    return new Promise((resolve) => {
      const cancel = clock.schedule(Math.min(workMs, PAUSE_MS_MAX), resolve);
      this.#wake = () => {
        cancel();
        resolve();
      };
    });
  }
}

/** A full disk may have room later, and the journal has reported a failed one to the node. */
function tolerateDisk(error: unknown): void {
  if (!hasReason(error, "DISK_FULL") && !hasReason(error, "DISK_FAILED")) throw error;
}
