import type { Caller } from "../../access/caller.ts";
import type { Clock } from "../../base/environment.ts";
import type { Call } from "../calls/call.ts";

/** So many calls of one caller are served at a time, while others call too: as many as one sync is worth. */
const CALLS_AT_A_TIME = 16;
/** A caller counts among the others until it has made no call for so long. */
const REMEMBERED_MS = 1_000;
/** Nobody waits longer: calls may be stuck because of a topic that has no leader. */
const WAIT_MS_MAX = 1_000;
const LOOK_MS = 100;

type Turn = Pick<Call, "isOver" | "whenOver">;

interface Turns {
  underWay: number;
  lastMs: number;
  readonly waiting: { readonly call: Turn; readonly sinceMs: number; begin(): void }[];
}

/** Makes a caller with very many short calls wait for its own calls, unless it is alone. */
export class FairTurns {
  readonly #clock: Clock;
  readonly #callers = new Map<Caller, Turns>();
  #isLooking = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Several callers are active. */
  get isShared(): boolean {
    return this.#callers.size > 1;
  }

  /** The caller counts among the active ones: it has done something. */
  touch(caller: Caller): Turns {
    const nowMs = this.#clock.monotonicMs();
    let turns = this.#callers.get(caller);
    if (turns === undefined) {
      turns = { underWay: 0, lastMs: nowMs, waiting: [] };
      this.#callers.set(caller, turns);
    }
    turns.lastMs = nowMs;
    if (!this.#isLooking) this.#lookLater();
    return turns;
  }

  /** Resolves when the call's turn has come, or the call is over; undefined: at once. */
  enter(call: Turn, caller: Caller): Promise<void> | undefined {
    const own = this.touch(caller);
    if (own.underWay < CALLS_AT_A_TIME || !this.isShared) {
      this.#begin(call, own);
      return undefined;
    }
    return new Promise((resolve) => {
      const begin = () => {
        this.#begin(call, own);
        resolve();
      };
      own.waiting.push({ call, sinceMs: own.lastMs, begin });
    });
  }

  #begin(call: Turn, turns: Turns): void {
    turns.underWay += 1;
    call.whenOver(() => {
      turns.underWay -= 1;
      if (turns.underWay < CALLS_AT_A_TIME) beginNext(turns);
    });
  }

  #lookLater(): void {
    this.#isLooking = true;
    this.#clock.schedule(LOOK_MS, () => {
      this.#isLooking = false;
      const nowMs = this.#clock.monotonicMs();
      for (const [caller, turns] of this.#callers) {
        const { underWay, lastMs, waiting } = turns;
        if (underWay === 0 && nowMs - lastMs > REMEMBERED_MS) this.#callers.delete(caller);
        const isFree = () => this.#callers.size === 1;
        while (waiting[0] !== undefined && (isFree() || nowMs - waiting[0].sinceMs > WAIT_MS_MAX)) {
          beginNext(turns);
        }
      }
      if (this.#callers.size > 0) this.#lookLater();
    });
  }
}

/** Begins the next call whose caller still waits. */
function beginNext({ waiting }: Turns): void {
  let next = waiting.shift();
  while (next?.call.isOver === true) next = waiting.shift();
  next?.begin();
}
