/** The result of an attempt for one record. */
import { OUTCOME } from "../../client-core/group-member.ts";
import type { GroupRecord } from "./group-calls.ts";
import { hasMark, PERMANENT, UNKNOWN_JOB } from "./handler-errors.ts";

export interface Result {
  readonly outcome: (typeof OUTCOME)[keyof typeof OUTCOME];
  readonly error?: unknown;
  readonly reason?: string;
  readonly delayMs?: number;
  /** The failure concerns several jobs, and any of them may be its cause. */
  readonly isShared?: boolean;
  /** A newer worker may know the job. */
  readonly isUnknown?: boolean;
}

/** A transaction has settled the record. Only its identity distinguishes it from `DONE`. */
export const COMMITTED: Result = { outcome: OUTCOME.done };
export const DONE: Result = { outcome: OUTCOME.done };
export const RELEASED: Result = { outcome: OUTCOME.released };

export function failure(error: unknown, jobCount = 1): Result {
  return {
    outcome: hasMark(error, PERMANENT) ? OUTCOME.deadLetter : OUTCOME.failed,
    error,
    isShared: jobCount > 1,
    isUnknown: hasMark(error, UNKNOWN_JOB),
  };
}

/** The keys that have a record that is not done. Their later records must wait for it. */
export class BlockedKeys {
  #lanes: Set<string> | undefined;

  has(one: GroupRecord): boolean {
    return this.#lanes?.has(laneOf(one)) === true;
  }

  add(one: GroupRecord): void {
    if (laneOf(one) === "") return;
    this.#lanes ??= new Set();
    this.#lanes.add(laneOf(one));
  }

  /** Takes the result of the next record. @returns the result that keeps its key in order */
  inOrder(one: GroupRecord, result: Result): Result {
    if (!this.has(one)) {
      if (result.outcome !== OUTCOME.done) this.add(one);
      return result;
    }
    // A failure is still reported. The server counts it only if the group has no order.
    return result === DONE || result.outcome === OUTCOME.deadLetter ? RELEASED : result;
  }
}

/** The records of a lane stay in order. The result is empty for a record without order. */
export function laneOf(one: GroupRecord): string {
  one.lane ??= one.rules.hasTotalOrder ? "all" : one.received.key.join();
  return one.lane;
}
