// Generated from src/sdk/transactions/commit.ts by "npm run generate -- code". Do not edit.
/** Calls TransactionService.Commit until its outcome is known. docs/internals/append-rules.md has the rules. */
import { onAbort } from "../../base/abortable.js";
import { Backoff } from "../../base/backoff.js";
import { ByteWriter, concat } from "../../base/bytes.js";
import { waitFor } from "../../base/wait.js";
import { FAILED_CONDITIONS } from "../../client-core/append/producer-state.js";
import { encodeDuration } from "../../client-core/wire.js";
import { canceled, LogError, toReport, withMore } from "../log-error.js";
import { encodeCommit } from "./request.js";
/** These refusals also hold for an earlier attempt that is still in the network. */
const CONCLUSIVE = [...FAILED_CONDITIONS, "LEASE_LOST", "DUPLICATE_RECORD"];
/** Whether a commit had no effect, and may succeed if the keys are read again. */
export function isConflict(thrown) {
    if (!(thrown instanceof LogError) || thrown.mayBeDone)
        return false;
    // Another run would expect the same version.
    return thrown.reason !== "OFFSET_MISMATCH" && FAILED_CONDITIONS.includes(thrown.reason);
}
export function conflictBackoff(random) {
    return new Backoff(random, 5, 1_000);
}
/** @returns the response @throws {LogError} with `mayBeDone` unless the transaction is certain to have no effect */
export async function commit({ calls, timeoutMs }, request, signal) {
    const { clock, random } = calls;
    const hasEffect = request.outputs.length > 0 || request.settlement !== undefined;
    const body = encodeCommit(request);
    const backoff = new Backoff(random);
    const startMs = clock.monotonicMs();
    const ageMs = () => Math.ceil(clock.monotonicMs() - startMs);
    /** The start of the first attempt that may have been committed. The server need not remember earlier ones. */
    let unknownMs;
    let reported;
    while (!signal?.aborted) {
        const sentMs = ageMs();
        const sent = unknownMs === undefined ? body : withRetryAge(body, sentMs - unknownMs);
        try {
            const call = calls.callOnce("TransactionService/Commit", sent, timeoutMs - sentMs, "proto", signal);
            return await unlessAborted(call, signal);
        }
        catch (thrown) {
            const error = calls.failureOf(thrown);
            const { isRetryable, mayBeDone, reason } = error;
            if (!mayBeDone && CONCLUSIVE.includes(reason))
                throw error;
            if (mayBeDone && hasEffect)
                unknownMs ??= sentMs;
            reported = toReport(error, reported);
            const mayLearnOutcome = mayBeDone && reason !== undefined && reason !== "COMMIT_UNKNOWN";
            const delayMs = backoff.nextDelayMs();
            if (!(isRetryable || mayLearnOutcome) || ageMs() + delayMs >= timeoutMs)
                throw withOutcome(reported, unknownMs !== undefined);
            await waitFor(clock, delayMs, signal);
        }
    }
    throw withOutcome(canceled(signal, false), unknownMs !== undefined);
}
function withRetryAge(body, ageMs) {
    const age = new ByteWriter().u8(/* COMMIT_REQUEST_RETRY_AGE_TAG */ 0x12).sized(encodeDuration(ageMs));
    return concat([body, age.bytes]);
}
/** A call does not notice the signal while it waits for the application's token function. */
async function unlessAborted(call, signal) {
    let stop = () => { };
    return await new Promise((resolve, reject) => {
        if (signal)
            stop = onAbort(signal, () => reject(canceled(signal, true)));
        call.then(resolve, reject);
    }).finally(stop);
}
function withOutcome(error, isUnknown) {
    if (!isUnknown)
        return withMore(error, { mayBeDone: false });
    return new LogError(`The outcome of the transaction is unknown: ${error.message}`, {
        ...error,
        cause: error.cause,
        metadata: { ...error.metadata, outcome: "unknown" },
        mayBeDone: true,
    });
}
