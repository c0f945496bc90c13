import type { Clock, Logger } from "../../base/environment.ts";
import { KIB } from "../../base/units.ts";
import type { Journal } from "../../journal/journal.ts";
import type { FlowControl, RateLimit } from "../../raft/flow-control.ts";
import { FairRate } from "./fair-rate.ts";

const TICK_MS = 20;

/** At the first rate, the room between the journal's limit and the stop would last this long. */
const ROOM_MS = 2_000;
const BYTES_PER_SECOND_MIN = 512 * KIB;

/**
 * Followers get a multiple of the leaders' rate. If all servers are behind, the leaders then slow down first, which is
 * cheaper: a follower can only drop a message.
 */
const FOLLOWER_FACTOR = 4;
/** A leader repeats a dropped message after a heartbeat, so a follower may use its rate for that long in advance. */
const FOLLOWER_TICKS_AHEAD = 12;
/** The multiple of `journalBytesMax` from which a follower accepts entries only after a checkpoint. */
const FOLLOWER_STOP_FACTOR = 3;

const WARNING_INTERVAL_MS = 60_000;
const SLOWED = "Checkpoints are falling behind; slowing appends to the busiest topics";
const STOPPED = "The journal is at its maximum size; appends wait until checkpoints shorten it";
const RESUMED = "Checkpoints have caught up; appends are no longer slowed";

interface ThrottleOptions {
  readonly journal: Pick<Journal, "usedBytes">;
  readonly flowControl: FlowControl;
  readonly clock: Clock;
  readonly logger: Pick<Logger, "info" | "warn">;
  /** The journal's size above which appends are slowed. At twice this size, leaders accept none. */
  readonly journalBytesMax: number;
  /** The partitions of a topic have one share together. */
  readonly topicOf: (partitionId: number) => string;
  /** True if a topic's replica has applied entries that no checkpoint includes. */
  readonly needsCheckpoint: (partitionId: number) => boolean;
}

/**
 * Limits the rate of appends while checkpoints cannot keep up with them (ADR 1). The rate falls as the journal grows, and
 * topics share it equally, so only the busiest ones wait.
 */
export class Throttle implements RateLimit {
  readonly #options: ThrottleOptions;
  readonly #proposed = new FairRate(1);
  readonly #replicated = new FairRate(FOLLOWER_TICKS_AHEAD);
  /** Cancels the next tick; undefined while the rate is not limited. */
  #cancel: (() => void) | undefined;
  readonly #warnedMs = new Map<string, number>();
  #hasWarned = false;
  #isClosed = false;

  constructor(options: ThrottleOptions) {
    this.#options = options;
  }

  tryPropose(partitionId: number, bytes: number): boolean {
    return this.#proposed.tryTake(this.#options.topicOf(partitionId), bytes);
  }

  tryReplicate(partitionId: number, bytes: number): boolean {
    const { journal, journalBytesMax, needsCheckpoint, topicOf } = this.#options;
    const isFull = journal.usedBytes >= FOLLOWER_STOP_FACTOR * journalBytesMax;
    // A replica with nothing to save may need further entries before it can commit those that fill the journal.
    if (isFull && needsCheckpoint(partitionId)) return false;
    return this.#replicated.tryTake(topicOf(partitionId), bytes);
  }

  /** True while leaders accept no appends. */
  get isJournalAtMax(): boolean {
    return this.#room === 0;
  }

  /** Checks the journal's size. Cheap: called after every run of applied entries. */
  poke(): void {
    const room = this.#room;
    if (this.#isClosed || room === 1) return;
    if (this.#cancel === undefined) this.#tick(TICK_MS);
    else if (room === 0) this.#stopAppends();
  }

  close(): void {
    this.#isClosed = true;
    this.#lift();
  }

  /** Falls from 1 at `journalBytesMax` to 0 at twice that size. */
  get #room(): number {
    const { journal, journalBytesMax } = this.#options;
    return Math.min(1, Math.max(0, 2 - journal.usedBytes / journalBytesMax));
  }

  #tick(elapsedMs: number): void {
    const { clock, logger, flowControl, journalBytesMax } = this.#options;
    const room = this.#room;
    if (room === 1) {
      if (this.#hasWarned) logger.info(RESUMED);
      this.#hasWarned = false;
      this.#lift();
      return;
    }
    const nowMs = clock.monotonicMs();
    this.#cancel = clock.schedule(TICK_MS, () => this.#tick(clock.monotonicMs() - nowMs));
    // With the square, the room shrinks like 1/t instead of exponentially, and lasts through a long backlog.
    const bytesPerMs = (journalBytesMax / ROOM_MS) * room ** 2;
    const bytes = elapsedMs * Math.max(bytesPerMs, BYTES_PER_SECOND_MIN / 1_000);
    this.#proposed.repay(bytes);
    this.#replicated.repay(bytes * FOLLOWER_FACTOR);
    if (room === 0) this.#stopAppends();
    else this.#warn(SLOWED);
    // Last: appends that wait may start at once.
    flowControl.limitRate(this);
    if (room > 0) flowControl.hold(false);
  }

  #stopAppends(): void {
    this.#warn(STOPPED);
    this.#options.flowControl.hold(true);
  }

  #lift(): void {
    this.#cancel?.();
    this.#cancel = undefined;
    this.#proposed.clear();
    this.#replicated.clear();
    this.#options.flowControl.limitRate(undefined);
    this.#options.flowControl.hold(false);
  }

  #warn(message: string): void {
    const { clock, logger, journal, journalBytesMax } = this.#options;
    const nowMs = clock.monotonicMs();
    const warnedMs = this.#warnedMs.get(message);
    if (warnedMs !== undefined && nowMs - warnedMs < WARNING_INTERVAL_MS) return;
    this.#warnedMs.set(message, nowMs);
    this.#hasWarned = true;
    logger.warn(message, { journalBytes: journal.usedBytes, stopBytes: 2 * journalBytesMax });
  }
}
