// Generated from src/sdk/groups/results.ts by "npm run generate -- code". Do not edit.
/** The result of an attempt for one record. */
import { OUTCOME } from "../../client-core/group-member.js";
import { hasMark, PERMANENT, UNKNOWN_JOB } from "./handler-errors.js";
/** A transaction has settled the record. Only its identity distinguishes it from `DONE`. */
export const COMMITTED = { outcome: OUTCOME.done };
export const DONE = { outcome: OUTCOME.done };
export const RELEASED = { outcome: OUTCOME.released };
export function failure(error, jobCount = 1) {
    return {
        outcome: hasMark(error, PERMANENT) ? OUTCOME.deadLetter : OUTCOME.failed,
        error,
        isShared: jobCount > 1,
        isUnknown: hasMark(error, UNKNOWN_JOB),
    };
}
/** The keys that have a record that is not done. Their later records must wait for it. */
export class BlockedKeys {
    #lanes;
    has(one) {
        return this.#lanes?.has(laneOf(one)) === true;
    }
    add(one) {
        if (laneOf(one) === "")
            return;
        this.#lanes ??= new Set();
        this.#lanes.add(laneOf(one));
    }
    /** Takes the result of the next record. @returns the result that keeps its key in order */
    inOrder(one, result) {
        if (!this.has(one)) {
            if (result.outcome !== OUTCOME.done)
                this.add(one);
            return result;
        }
        // A failure is still reported. The server counts it only if the group has no order.
        return result === DONE || result.outcome === OUTCOME.deadLetter ? RELEASED : result;
    }
}
/** The records of a lane stay in order. The result is empty for a record without order. */
export function laneOf(one) {
    one.lane ??= one.rules.hasTotalOrder ? "all" : one.received.key.join();
    return one.lane;
}
