import type { Caller } from "../../access/caller.ts";
import type { Clock } from "../../base/environment.ts";

/** While another caller appends, a caller has at most this many requests in flight. That is about one sync's worth. */
const REQUESTS_AT_A_TIME = 16;

/**
 * A caller still counts as waiting for this long after its last response. A client that waits for each response sends its
 * next request within this time, and that request must not find the server full of another caller's backlog.
 */
const NEXT_REQUEST_MS = 20;

/** No request waits longer, because the requests before it may be stuck on a topic that has no leader. */
const WAIT_MS_MAX = 1_000;
const CHECK_MS = 100;

/** The part of a request that its turn depends on. */
interface Turn {
  readonly isOver: boolean;
  whenOver(ending: () => void): void;
}

/** The appends of one caller. */
interface Appends {
  /** Requests that have begun, plus streams that have batches in flight. */
  inFlight: number;
  /** When {@link inFlight} last fell to 0. */
  idleSinceMs: number;
  /** Oldest first. */
  readonly queue: { readonly turn: Turn; readonly sinceMs: number; begin(): void }[];
}

/** Makes a caller with very many appends wait for its own appends, but only while another caller waits for one. */
export class FairTurns {
  readonly #clock: Clock;
  readonly #callers = new WeakMap<Caller, Appends>();
  /** Invariant: the number of callers whose `inFlight` is above 0. */
  #busyCount = 0;
  /** The two different callers that became idle last. For every caller, one of them is the latest other one. */
  #lastIdle: Appends | undefined;
  #previousIdle: Appends | undefined;
  /** The callers that may have a queue. A timer runs while there are any. */
  readonly #queued = new Set<Appends>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether another caller is waiting for an append, so that this one must keep little in flight. */
  isContended(caller: Caller): boolean {
    return this.#isContended(this.#appendsOf(caller));
  }

  /** Counts a stream as waiting until the returned function is called. */
  occupy(caller: Caller): () => void {
    return this.#begin(this.#appendsOf(caller));
  }

  /** Resolves when it is the request's turn. @returns undefined if that is now */
  enter(turn: Turn, caller: Caller): Promise<void> | undefined {
    const own = this.#appendsOf(caller);
    this.#advance(own);
    if (own.queue.length === 0 && this.#hasRoom(own)) {
      turn.whenOver(this.#begin(own));
      return undefined;
    }
    if (this.#queued.size === 0) this.#checkLater();
    this.#queued.add(own);
    return new Promise((begin) => {
      own.queue.push({ turn, sinceMs: this.#clock.monotonicMs(), begin });
    });
  }

  #appendsOf(caller: Caller): Appends {
    let appends = this.#callers.get(caller);
    if (appends === undefined) {
      appends = { inFlight: 0, idleSinceMs: 0, queue: [] };
      this.#callers.set(caller, appends);
    }
    return appends;
  }

  #isContended(own: Appends): boolean {
    if (this.#busyCount > (own.inFlight > 0 ? 1 : 0)) return true;
    const other = this.#lastIdle === own ? this.#previousIdle : this.#lastIdle;
    return other !== undefined && this.#clock.monotonicMs() - other.idleSinceMs < NEXT_REQUEST_MS;
  }

  #hasRoom(own: Appends): boolean {
    return own.inFlight < REQUESTS_AT_A_TIME || !this.#isContended(own);
  }

  /** @returns the function that ends it */
  #begin(own: Appends): () => void {
    if (own.inFlight === 0) this.#busyCount += 1;
    own.inFlight += 1;
    return () => {
      own.inFlight -= 1;
      if (own.inFlight === 0) this.#becomeIdle(own);
      this.#advance(own);
    };
  }

  #becomeIdle(own: Appends): void {
    this.#busyCount -= 1;
    own.idleSinceMs = this.#clock.monotonicMs();
    if (this.#lastIdle === own) return;
    this.#previousIdle = this.#lastIdle;
    this.#lastIdle = own;
  }

  /** Begins the queued requests for which there is room, and those that were queued before `overdueMs`. */
  #advance(own: Appends, overdueMs = Number.NEGATIVE_INFINITY): void {
    for (let next = own.queue[0]; next !== undefined; next = own.queue[0]) {
      if (next.sinceMs >= overdueMs && !this.#hasRoom(own)) return;
      own.queue.shift();
      if (next.turn.isOver) continue;
      next.turn.whenOver(this.#begin(own));
      next.begin();
    }
  }

  #checkLater(): void {
    this.#clock.schedule(CHECK_MS, () => {
      const overdueMs = this.#clock.monotonicMs() - WAIT_MS_MAX;
      for (const own of this.#queued) {
        this.#advance(own, overdueMs);
        if (own.queue.length === 0) this.#queued.delete(own);
      }
      if (this.#queued.size > 0) this.#checkLater();
    });
  }
}
