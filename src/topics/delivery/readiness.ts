import type { ProglogError } from "../../base/errors.ts";
import type { GroupState } from "../groups/state.ts";
import type { WaitingReader } from "../records/reads.ts";
import { isSplitting } from "../replica/split-gate.ts";
import { planPacking } from "./dead-letter-planner.ts";
import type { Isolation } from "./isolation.ts";
import type { LedGroups } from "./led-groups.ts";
import type { Quota } from "./quota.ts";
import type { Scanner } from "./scanner.ts";

/** The longest time for which a timer is set. */
const TIMER_MS_MAX = 60_000;

/** A round of the dispatcher that found nothing for a waiting member. */
interface EmptyRound extends Pick<GroupState, "inFlight" | "halt"> {
  /** The topic's stable offset at that time. */
  readonly seenOffset: number;
  /** See `Scanner.rescanMs`. */
  readonly rescanMs: number;
  /** When it began, by the groups' clock. */
  readonly atMs: number;
}

/**
 * Says whether a Receive may get records from one consumer group, for workers that wait for many partitions at once.
 *
 * Only a round of the dispatcher can tell for certain. So a consumer group with unfinished records counts as ready until
 * a round has found nothing, and again after anything that could change that result: a change of its state, an append,
 * or the end of a retry delay. Each such event therefore costs a worker at most one empty Receive.
 */
export class Readiness implements WaitingReader {
  readonly #groups: LedGroups;
  readonly #name: string;
  readonly #isolation: Isolation;
  readonly #quota: Quota;
  readonly #listeners = new Set<() => void>();
  /** Undefined if the state has changed since. */
  #emptyRound: EmptyRound | undefined;
  /** Ends the waits for an append and for a retry delay. */
  #cancel = () => {};
  #closed: ProglogError | undefined;

  constructor(groups: LedGroups, name: string, isolation: Isolation, quota: Quota) {
    this.#quota = quota;
    this.#isolation = isolation;
    this.#groups = groups;
    this.#name = name;
  }

  /** @throws NOT_LEADER, GROUP_NOT_FOUND; why the topic was closed */
  get isReady(): boolean {
    if (this.#closed !== undefined) throw this.#closed;
    const group = this.#groups.group(this.#name);
    const { state } = group;
    const { halt } = state;
    if (!this.#groups.isPruned) return false;
    if (halt === "dead-letters") return true;
    if (halt === "moving" || halt === "paused") return false;
    if (!this.#groups.isCurrent(this.#name, state)) return false;
    if (planPacking(this.#groups, group) !== undefined) return true;
    if (this.#quota.room(state) === 0) return false;
    const round = this.#emptyRound;
    if (round !== undefined && round.rescanMs <= this.#groups.nowMs) return true;
    const seenOffset = Math.max(state.position, round?.seenOffset ?? 0);
    if (halt === undefined && this.#groups.replica.state.stableOffset > seenOffset) return true;
    if (!state.lanes.hasFree && state.unordered.size === 0) return false;
    return round === undefined || this.nextRoundMs(state, round.atMs) <= this.#groups.nowMs;
  }

  /** Returns when the mere passing of time can give a round another result than the one at `roundMs`. */
  nextRoundMs(state: GroupState, roundMs: number): number {
    return Math.min(state.soonestReadyMs(roundMs), this.#isolation.recheckMs(roundMs));
  }

  get isAwaited(): boolean {
    return this.#listeners.size > 0;
  }

  /** See `PartitionGroups.whenReady`. */
  whenReady(listener: () => void): () => void {
    this.#listeners.add(listener);
    this.wake();
    return () => {
      this.#listeners.delete(listener);
      if (this.#listeners.size === 0) this.#cancel();
    };
  }

  /** Reports an {@link EmptyRound}. */
  foundNothing(
    { inFlight, halt }: GroupState,
    { rescanMs, seenOffset }: Scanner,
    atMs: number,
  ): void {
    this.#emptyRound = { inFlight, halt, seenOffset, rescanMs, atMs };
    // The timer depends on the round.
    this.wake();
  }

  /** Reports that the state has changed other than by a delivery. */
  changed(): void {
    this.#emptyRound = undefined;
    this.wake();
  }

  /** Reports that the groups' clock has advanced. Most ticks end no lease. */
  ticked(): void {
    const state = this.#groups.table.get(this.#name)?.state;
    const round = this.#emptyRound;
    if (state?.inFlight !== round?.inFlight || state?.halt !== round?.halt) this.changed();
    // A lease that began after that round may have ended, which frees a slot.
    else if (state?.settings.concurrencyMax) this.wake();
  }

  /** Checks again, but only after members that are already waiting have had their round. */
  wake(): void {
    if (this.#listeners.size > 0) queueMicrotask(() => this.#check());
  }

  /** Reports that the topic was closed, or that a split has interrupted the wait. */
  fail(error: ProglogError): void {
    if (!isSplitting(error)) this.#closed = error;
    this.wakeAll();
  }

  wakeAll(): void {
    this.#cancel();
    for (const listener of this.#listeners) queueMicrotask(listener);
    this.#listeners.clear();
  }

  #check(): void {
    if (this.#listeners.size === 0) return;
    const { clock, isLed, nowMs, replica, table } = this.#groups;
    const state = table.get(this.#name)?.state;
    const isGone = !isLed || state === undefined || this.#closed !== undefined;
    // It is read first, because the quota may get room at any moment.
    const quotaInMs = isGone ? 0 : this.#quota.waitMs(state);
    if (isGone || this.isReady) {
      this.wakeAll();
      return;
    }
    this.#cancel();
    const { atMs = nowMs, rescanMs = Number.POSITIVE_INFINITY } = this.#emptyRound ?? {};
    const retryInMs = quotaInMs || Math.min(this.nextRoundMs(state, atMs), rescanMs) - nowMs;
    const delayMs = retryInMs > 0 ? Math.min(Math.ceil(retryInMs), TIMER_MS_MAX) : TIMER_MS_MAX;
    const cancelTimer = clock.schedule(delayMs, () => this.#check());
    const unsubscribe = replica.reader.waiting.whenAppended(replica.state.stableOffset, this);
    this.#cancel = () => {
      cancelTimer();
      unsubscribe();
    };
  }
}
