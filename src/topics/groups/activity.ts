/* What a leader observes of its consumer groups. None of it is replicated, so no command may depend on it. */
import type { Clock } from "../../base/environment.ts";

/** A member counts as live for this long after it has asked for records, which covers the gaps between its calls. */
export const LIVE_MS = 10_000;

/** The limit on the recent callers of all consumer groups of a server. */
const CALLERS_MAX = 20_000;

/** How the attempts of a consumer group have ended. */
export class Outcomes {
  done = 0;
  failed = 0;
  expired = 0;
  postponed = 0;
  deadLettered = 0;

  reset(): void {
    Object.assign(this, new Outcomes());
  }
}

/** See `GroupActivity` in group_service.proto. */
export interface GroupActivity {
  readonly startTimeUs: number;
  readonly outcomes: Readonly<Outcomes>;
  readonly workerCount: number | undefined;
  readonly waitMs: number | undefined;
  readonly overdueScheduleCount: number;
}

interface Caller {
  readonly name: string;
  readonly within: Map<string, Caller>;
  calledMs: number;
}

/** The callers of each server, oldest first. One list lets any call free the entries of groups that are no longer used. */
const callersByClock = new WeakMap<Clock, Set<Caller>>();

/** The members that have asked one consumer group for records in the last {@link LIVE_MS}. */
export class RecentCallers {
  readonly #clock: Clock;
  readonly #ofServer: Set<Caller>;
  readonly #byName = new Map<string, Caller>();
  #calledMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#ofServer = callersByClock.get(clock) ?? new Set();
    callersByClock.set(clock, this.#ofServer);
  }

  /** It is also true for a caller without a name. */
  get hasAny(): boolean {
    return this.#clock.monotonicMs() - this.#calledMs < LIVE_MS;
  }

  names(): string[] {
    this.#expire();
    return [...this.#byName.keys()];
  }

  /** @param name is empty if the caller has none */
  add(name: string): void {
    this.#calledMs = this.#clock.monotonicMs();
    if (name === "") return;
    const known = this.#byName.get(name);
    const caller = known ?? { name, within: this.#byName, calledMs: 0 };
    caller.calledMs = this.#calledMs;
    this.#ofServer.delete(caller);
    this.#ofServer.add(caller);
    if (known !== undefined) return;
    this.#byName.set(name, caller);
    this.#expire();
  }

  #expire(): void {
    const beforeMs = this.#clock.monotonicMs() - LIVE_MS;
    for (const caller of this.#ofServer) {
      if (caller.calledMs > beforeMs && this.#ofServer.size <= CALLERS_MAX) return;
      this.#ofServer.delete(caller);
      caller.within.delete(caller.name);
    }
  }
}
