import type { Clock } from "../../base/environment.ts";
import { hasReason, ProglogError } from "../../base/errors.ts";
import { type HasLevel, LEVELS } from "../../base/features.ts";
import { Serial } from "../../base/serial.ts";
import { KIB, MIB } from "../../base/units.ts";
import type { Replica } from "../../raft/replica.ts";
import { cancellationOf, copyOf, newTimeOf } from "../delays/copies.ts";
import type { Waiting as DelayedRecord, Waiting } from "../delays/schedule.ts";
import type { JobEffects } from "../groups/jobs/commands.ts";
import type { RescheduleCall } from "../groups/jobs/job.ts";
import type { RecordRun, StoredRecord } from "../records/reads.ts";
import type { PartitionMachine } from "../replica/partition-machine.ts";
import type { ProposedCommand } from "../state/commands.ts";
import { erasesKeys } from "../state/erasure-point.ts";
import type { CommandOutcome } from "../state/partition-state.ts";
import { isDeletedOriginal, isKeyDeleted, keyOf } from "./deleted-originals.ts";
import { placeOf, readRecord } from "./received.ts";

/** The limits of one release. A single record may be larger. */
const RELEASE_RECORDS_MAX = 1_000;
const RELEASE_BYTES_MAX = 256 * KIB;

/** Originals are read together if no more records lie between them, and up to this many bytes. */
const GAP_RECORDS_MAX = 32;
const READ_BYTES_MAX = MIB;

/** After a release that left nothing due, the next one waits this long, so that records share entries. */
const PAUSE_MS = 20;

/** The timer runs by the monotonic clock, so the wall clock is read again after this time. Failures wait as long. */
const CHECK_MS = 500;

/** When the wall clock has jumped ahead by more than this, the peers' clocks are measured before anything is released. */
const JUMP_US_MAX = 1_000_000;
const JUMP_PAUSE_MS = 2_000;

/** The time after which corrupt originals are read again. */
const CORRUPT_RETRY_MS = 60_000;

/** The memory that is accounted for a proposal, in addition to its copies. */
const PROPOSAL_BYTES = 512;

/** What the delayed records of a topic need of their node. No method may throw. */
export interface DelayHost {
  /** By how much the cluster's time is ahead of this node's wall clock, in microseconds: see `clusterAheadUs`. */
  clusterAheadUs(): number;
  /** Waiting records were removed by a trim of this leader, or were missing from the log when they were due. */
  removed(count: number, cause: "trimmed" | "missing"): void;
  /** A due record could not be read, or something unexpected has failed. The release is tried again. */
  failed(error: unknown): void;
}

/**
 * Returns the offset of the median clock of the cluster: a majority of the clocks show at least this time.
 * @param offsetsUs by how much the clocks of the peers are ahead of this node's
 */
export function clusterAheadUs(offsetsUs: readonly number[]): number {
  const all = [0, ...offsetsUs].sort((left, right) => right - left);
  return all[Math.floor(all.length / 2)] ?? 0;
}

/**
 * Releases the delayed records of one topic when they are due: it reads their originals and proposes the copies, one
 * release at a time. It runs only on the leader. Its timer proposes nothing, so the partition can quiesce meanwhile.
 */
export class Releaser implements PartitionDelays {
  readonly #replica: PartitionMachine;
  readonly #raft: Replica<CommandOutcome, ProposedCommand>;
  readonly #clock: Clock;
  readonly #host: DelayHost;
  readonly #hasLevel: HasLevel;
  /** A release is ignored if another one overtakes it, so releases and cancellations take turns. */
  readonly #turns = new Serial();
  #stopTimer = () => {};
  /** When the timer fires, by the monotonic clock. */
  #timerMs = Number.POSITIVE_INFINITY;
  /** No release begins before this time of the monotonic clock. */
  #pausedUntilMs = 0;
  /** The wall clock less the monotonic clock when they were last read, or undefined while nothing waits. */
  #differenceUs: number | undefined;
  /** Originals that could not be read. They keep waiting, and do not hold up the others. */
  readonly #corrupt = new Set<number>();
  #corruptUntilMs = 0;
  #isReleasing = false;
  #isClosed = false;

  constructor(
    replica: PartitionMachine,
    raft: Replica<CommandOutcome, ProposedCommand>,
    clock: Clock,
    host: DelayHost,
    hasLevel: HasLevel,
  ) {
    this.#replica = replica;
    this.#raft = raft;
    this.#clock = clock;
    this.#host = host;
    this.#hasLevel = hasLevel;
  }

  list(fromOffset: number, limit: number): readonly Waiting[] {
    return this.#replica.state.delays.waiting.from(fromOffset, limit);
  }

  async listUndeleted(fromOffset: number, limit: number): Promise<readonly Waiting[]> {
    const found: Waiting[] = [];
    for (let from = fromOffset; found.length < limit;) {
      const listed = this.list(from, limit - found.length);
      if (listed.length === 0) break;
      for (const one of listed) {
        if (!(await isDeletedOriginal(this.#replica, one.offset))) found.push(one);
        from = one.offset + 1;
      }
    }
    return found;
  }

  readRecord(offset: number): Promise<StoredRecord | undefined> {
    // A waiting original is committed, but may follow an open transaction.
    const { reader, state, uncommitted } = this.#replica;
    return readRecord(state.delays.waiting.has(offset) ? uncommitted : reader, offset);
  }

  cancel(offsets: readonly number[]): Promise<number> {
    return this.#turns.run(async () => {
      // A release whose outcome was unknown can still be applied first.
      for (;;) {
        const { delays, lineage, nextOffset } = this.#replica.state;
        if (lineage?.isPruned === false) throw notPruned();
        const waiting = offsets.filter((offset) => delays.waiting.has(offset));
        if (waiting.length === 0) return 0;
        const outcome = await this.#propose(nextOffset, waiting.map(cancellationOf), []);
        if (outcome.kind !== "due") return 0;
        if (outcome.copies.length > 0) return waiting.length;
      }
    });
  }

  /** Returns the due time that a call asks for, which is not in the past. A delay counts as in `DueTimes`. */
  dueMsOf({ delayMs, notBeforeUs = 0 }: Pick<RescheduleCall, "delayMs" | "notBeforeUs">): number {
    const [wallUs, aheadUs] = [this.#clock.wallUs(), this.#host.clusterAheadUs()];
    if (delayMs) return Math.ceil((wallUs + Math.max(0, aheadUs)) / 1_000 + delayMs);
    const reachedMs = Math.floor((wallUs + Math.min(0, aheadUs)) / 1_000);
    return Math.max(Math.ceil(notBeforeUs / 1_000), reachedMs);
  }

  /**
   * Gives a waiting record a new time, or cancels it if `dueMs` is undefined.
   * @returns false if nothing has changed, because a release or another attempt of the request came first
   */
  change(offset: number, dueMs: number | undefined, effects: JobEffects): Promise<boolean> {
    return this.#turns.run(async () => {
      const { delays, jobRequests } = this.#replica.state;
      if (!delays.waiting.has(offset) || jobRequests.has(effects.requestHash)) return false;
      const mark = dueMs === undefined ? cancellationOf(offset) : newTimeOf(offset, dueMs);
      const hides = dueMs === undefined && this.#hasLevel(LEVELS.hiddenJobs);
      const outcome = await this.#proposeChange([mark], effects, hides).finally(() =>
        this.update(),
      );
      return outcome.kind === "due" && outcome.copies.length > 0;
    });
  }

  /** Makes the topic forget the ID of a record that was canceled earlier. */
  async forgetId(offset: number): Promise<void> {
    const { state } = this.#replica;
    if (!state.hasIdAt(offset) || state.keepsIdAt(offset)) return;
    await this.#proposeChange([], { forgetsIdAt: offset, requestHash: undefined });
  }

  #proposeChange(copies: readonly Uint8Array[], effects: JobEffects, hides = false) {
    const seenOffset = this.#replica.state.nextOffset;
    const kind = hides ? "cancel-delayed" : "change-delayed";
    const command = { kind, seenOffset, copies, effects } as const;
    return this.#raft.propose(command, { bytes: PROPOSAL_BYTES, headroomBytes: PROPOSAL_BYTES });
  }

  #propose(seenOffset: number, copies: readonly Uint8Array[], lost: readonly number[]) {
    const bytes = copies.reduce((sum, { length }) => sum + length, PROPOSAL_BYTES);
    return this.#raft.propose(
      { kind: "release", seenOffset, lost, copies },
      { bytes, headroomBytes: bytes },
    );
  }

  /** Must be called when delayed records were appended or restored, and when the leader changes. */
  update(): void {
    if (this.#isReleasing) return;
    if (!this.#hasWork) {
      this.#differenceUs = undefined;
      return;
    }
    const dueInMs = this.#replica.state.delays.waiting.soonestMs - this.#nowMs();
    const startMs = this.#clock.monotonicMs();
    const delayMs = Math.max(0, Math.min(dueInMs, CHECK_MS), this.#pausedUntilMs - startMs);
    if (startMs + delayMs >= this.#timerMs) return;
    this.#stopTimer();
    this.#timerMs = startMs + delayMs;
    this.#stopTimer = this.#clock.schedule(Math.ceil(delayMs), () => void this.#run());
  }

  close(): void {
    this.#isClosed = true;
    this.#stopTimer();
  }

  get #hasWork(): boolean {
    const { delays, isRestoring, lineage } = this.#replica.state;
    if (lineage?.isPruned === false) return false;
    return delays.waiting.count > 0 && !isRestoring && !this.#isClosed && this.#raft.isLeaderReady;
  }

  /** The time that both this node's clock and a majority of the cluster's clocks have reached. */
  #nowMs(): number {
    const [wallUs, monotonicMs] = [this.#clock.wallUs(), this.#clock.monotonicMs()];
    const differenceUs = wallUs - monotonicMs * 1_000;
    if (differenceUs - (this.#differenceUs ?? differenceUs) > JUMP_US_MAX) {
      this.#pause(JUMP_PAUSE_MS);
    }
    this.#differenceUs = differenceUs;
    return Math.floor((wallUs + Math.min(0, this.#host.clusterAheadUs())) / 1_000);
  }

  #pause(durationMs: number): void {
    this.#pausedUntilMs = Math.max(this.#pausedUntilMs, this.#clock.monotonicMs() + durationMs);
  }

  /** Never rejects. */
  async #run(): Promise<void> {
    this.#timerMs = Number.POSITIVE_INFINITY;
    this.#isReleasing = true;
    try {
      if (this.#hasWork) await this.#turns.run(() => this.#releaseDue());
    } catch (error) {
      const isExpected = EXPECTED.some((reason) => hasReason(error, reason));
      if (!isExpected && this.#hasWork) this.#host.failed(error);
      this.#pause(CHECK_MS);
    }
    this.#isReleasing = false;
    this.update();
  }

  async #releaseDue(): Promise<void> {
    const { delays, lineage, nextOffset: seenOffset, staged } = this.#replica.state;
    const nowMs = this.#nowMs();
    const startMs = this.#clock.monotonicMs();
    if (delays.waiting.soonestMs > nowMs || startMs < this.#pausedUntilMs) return;
    if (startMs >= this.#corruptUntilMs) this.#corrupt.clear();
    // No record overtakes one that is due earlier and still open. Its copy would be behind that transaction anyway.
    const untilMs = Math.min(nowMs, Math.ceil(staged.soonestDueUs / 1_000) - 1);
    if (delays.waiting.soonestMs > untilMs) return this.#pause(PAUSE_MS);
    const due = delays.waiting.due(untilMs, RELEASE_RECORDS_MAX, this.#corrupt);
    const { copies, lost } = await this.#read(due);
    // The records of a split partition are released once it is pruned.
    if (lineage?.isPruned === false || lineage !== this.#replica.state.lineage) return;
    // A trim may have removed some of them during the reads.
    const kept = [...copies].filter(([offset]) => delays.waiting.has(offset));
    if (kept.length + lost.length === 0) return this.#pause(CHECK_MS);
    const outcome = await this.#propose(
      seenOffset,
      kept.map(([, copy]) => copy),
      lost,
    );
    if (outcome.kind === "due" && outcome.lostCount > 0) {
      this.#host.removed(outcome.lostCount, "missing");
    }
    if (delays.waiting.soonestMs > nowMs) this.#pause(PAUSE_MS);
  }

  /**
   * Builds the copies of the first of these records, by offset, or their cancellations if their keys were deleted. `lost`
   * has those that a repair has quarantined.
   */
  async #read(due: readonly Waiting[]) {
    const copies = new Map<number, Uint8Array>();
    const lost: number[] = [];
    let bytes = 0;
    let run: RecordRun | undefined;
    let runStart = 0;
    for (const [at, { offset }] of due.entries()) {
      if (run === undefined || offset < runStart || offset >= run.resumeOffset) {
        run = await this.#readFrom(offset, nearbyEnd(due, at));
        runStart = offset;
      }
      if (run === undefined) continue;
      const place = placeOf(run, offset);
      if (place === run.count || run.offsets[place] !== offset) {
        const mayBeErased = offset < this.#replica.state.keyErasure.endOffset;
        if (mayBeErased) copies.set(offset, cancellationOf(offset));
        else lost.push(offset);
        continue;
      }
      const original = run.bytes.subarray(run.starts[place], run.ends[place]);
      const erases = erasesKeys(this.#replica.state);
      const copy =
        erases && (await isKeyDeleted(this.#replica, keyOf(original), offset))
          ? cancellationOf(offset)
          : copyOf(original, offset, run.appendTimesUs[place]);
      bytes += copy.length;
      if (bytes > RELEASE_BYTES_MAX && copies.size > 0) break;
      copies.set(offset, copy);
    }
    return { copies, lost };
  }

  /** Returns undefined if the record at `offset` is corrupt or trimmed. */
  async #readFrom(offset: number, endOffset: number): Promise<RecordRun | undefined> {
    const limits = { recordsMax: endOffset - offset, bytesMax: READ_BYTES_MAX, endOffset };
    try {
      const run = await this.#replica.uncommitted.readKept(offset, limits);
      return run !== undefined && run.resumeOffset > offset ? run : undefined;
    } catch (error) {
      if (!hasReason(error, "STORE_CORRUPT")) throw error;
      if (this.#corrupt.size === 0) {
        this.#corruptUntilMs = this.#clock.monotonicMs() + CORRUPT_RETRY_MS;
        this.#host.failed(error);
      }
      this.#corrupt.add(offset);
      return undefined;
    }
  }
}

function notPruned(): ProglogError {
  const message = "Cannot cancel delayed records at the moment: their partition is being split";
  return new ProglogError("NOT_LEADER", message, { metadata: { outcome: "none" } });
}

/** Reasons for which a proposal fails that are reported elsewhere. */
const EXPECTED = ["NOT_LEADER", "NO_QUORUM", "DISK_FULL", "RATE_LIMITED", "DRAINING"] as const;

/** Returns the offset after the last record that is worth reading together with the one at index `first`. */
function nearbyEnd(due: readonly Waiting[], first: number): number {
  let end = (due[first]?.offset ?? 0) + 1;
  for (let at = first + 1; at < due.length; at += 1) {
    const offset = due[at]?.offset ?? 0;
    if (offset < end || offset - end > GAP_RECORDS_MAX) break;
    end = offset + 1;
  }
  return end;
}

/** The delayed records of one topic that are not due yet. */
export interface PartitionDelays {
  /** Returns up to `limit` of them, from `fromOffset` on. */
  list(fromOffset: number, limit: number): readonly DelayedRecord[];
  /** As {@link list}, without those whose keys were deleted. */
  listUndeleted(fromOffset: number, limit: number): Promise<readonly DelayedRecord[]>;
  /** @returns undefined if the record was removed or is corrupt */
  readRecord(offset: number): Promise<StoredRecord | undefined>;
  /** @returns how many of them were still waiting. @throws what {@link Partition.trim} throws */
  cancel(offsets: readonly number[]): Promise<number>;
}
