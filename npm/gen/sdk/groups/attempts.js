// Generated from src/sdk/groups/attempts.ts by "npm run generate". Do not edit.
/** Calls the handler of a worker: it validates the records, applies middleware and time limits, commits, and logs the failures. */
import { onAbort } from "../../base/abortable.js";
import { deferred } from "../../base/deferred.js";
import { pauseUnlessAborted } from "../../base/pause.js";
import { DAY_MS, printDuration } from "../../base/units.js";
import { OUTCOME } from "../../client-core/group-member.js";
import { invalid, toMs } from "../input.js";
import { report } from "../logging.js";
import { conflictBackoff, isConflict } from "../transactions/commit.js";
import { Staging } from "../transactions/staging.js";
import { addData } from "../values/schema.js";
import { failureReason } from "./failure-reason.js";
import { isPermanent } from "./permanent-error.js";
/** The server refuses a longer delay, and with it the member's whole call. */
const RETRY_AFTER_MS_MAX = 7 * DAY_MS;
/** A canceled handler has this long to end. Then the worker continues without it. */
const GRACE_MS = 1_000;
/** A transaction has settled the record. Only its identity distinguishes it from `DONE`. */
export const COMMITTED = { outcome: OUTCOME.done };
const DONE = { outcome: OUTCOME.done };
const RELEASED = { outcome: OUTCOME.released };
function failure(error) {
    return { outcome: isPermanent(error) ? OUTCOME.setAside : OUTCOME.failed, error };
}
/** Reads the argument of `retryAfter`. @throws {TypeError} */
export function toRetryDelayMs(delay) {
    const delayMs = Math.ceil(toMs(delay, "the delay"));
    if (delayMs > RETRY_AFTER_MS_MAX)
        throw invalid(delay, "the delay", "at most 7 days");
    return delayMs;
}
export class Attempts {
    call;
    group;
    settings;
    #handle;
    /** The functions that cancel the handlers and commits in progress. */
    #cancels = new Set();
    #conflicts;
    #pausedCount = 0;
    #isInterrupted = false;
    constructor(call, group, settings, handle) {
        this.call = call;
        this.group = group;
        this.settings = settings;
        this.#handle = handle;
        this.#conflicts = conflictBackoff(call.log.calls.random);
    }
    /** Cancels the handlers in progress, and releases their records. */
    interrupt() {
        const reason = new DOMException("The worker is shutting down", "AbortError");
        this.#isInterrupted = true;
        for (const cancel of this.#cancels)
            cancel(reason, RELEASED);
    }
    /**
     * Passes records to one call of the handler. Never rejects.
     * @returns the result of each record, or undefined if others may have the records already
     */
    async attempt(records, lease) {
        const { handlerMs, shutdownMs } = this.settings;
        const { results, used } = await ((handlerMs ?? shutdownMs) === undefined
            ? this.#run(records, lease.ended)
            : this.#runInTime(records, lease.ended));
        if (lease.ended.aborted) {
            for (const one of records)
                this.#log("warn", one, "has lost its lease");
            return undefined;
        }
        if (used && results.some((result, at) => at < used.jobCount && "error" in result)) {
            const error = await this.#untilInterrupted((signal) => used.staging.checkReads(signal));
            if (error)
                results.fill(await this.#afterError(records, error), 0, used.jobCount);
        }
        const ordered = this.#inKeyOrder(records, results);
        if (used === undefined)
            return ordered;
        const done = records.filter((_, at) => ordered[at] === DONE);
        if (done.length === 0 || this.#isInterrupted)
            return ordered.map((one) => (one === DONE ? RELEASED : one));
        // If only some jobs are done, they run again, because the outputs may stem from one that has failed. If they were
        // released instead, the server would not count a failure behind them, and would deliver the same batch forever.
        const ofDone = await (done.length === used.jobCount
            ? this.#commit(done, used.staging, lease)
            : this.attempt(done, lease));
        return ofDone && ordered.map((one) => (one === DONE ? (ofDone.shift() ?? RELEASED) : one));
    }
    /**
     * The end of the lease does not cancel a commit, because a renewal also fails if the commit has succeeded. Releasing or
     * failing a record is safe whatever the outcome, because only its latest delivery can be committed, and only once.
     */
    async #commit(records, staging, lease) {
        const first = records[0];
        const offsets = records.map(({ received }) => received.offset);
        const settlement = { ...lease, offsets, group: this.group, topicId: first.topicId };
        let result = COMMITTED;
        try {
            await this.#untilInterrupted((signal) => staging.commit(signal, settlement));
            this.#conflicts.relax();
        }
        catch (thrown) {
            result = await this.#afterError(records, thrown);
        }
        const results = records.map(() => result);
        return "error" in result ? this.#inKeyOrder(records, results) : results;
    }
    #untilInterrupted(work) {
        const canceled = new AbortController();
        const cancel = (reason) => canceled.abort(reason);
        this.#cancels.add(cancel);
        return work(canceled.signal).finally(() => this.#cancels.delete(cancel));
    }
    /** A failed transaction uses an attempt only if the server would refuse it again. */
    async #afterError(records, thrown) {
        const { reason, message, isRetryable } = this.call.log.calls.failureOf(thrown);
        const isTooLate = reason === "CONDITION_EXPIRED" || reason === "COMMIT_UNKNOWN";
        if (reason === "LEASE_LOST") {
            for (const one of records)
                this.#log("warn", one, "has lost its lease");
            return RELEASED;
        }
        if (isRetryable || isTooLate || this.#isInterrupted)
            this.#log("warn", records[0], `is released: ${message}`, thrown);
        else if (!isConflict(thrown))
            return failure(thrown);
        return await this.#backOff();
    }
    /**
     * The handler pauses, because its next record would often meet the same conflict. If all other handlers are pausing, it
     * postpones its records instead, so that a blocked key cannot stop the whole worker.
     */
    async #backOff() {
        const delayMs = this.#conflicts.nextDelayMs();
        if (this.#pausedCount + 1 >= this.settings.concurrency)
            return { ...RELEASED, delayMs };
        this.#pausedCount += 1;
        await pauseUnlessAborted(this.call.log.calls.clock, delayMs, this.call.signal);
        this.#pausedCount -= 1;
        return RELEASED;
    }
    /** Releases the records that follow an unfinished one of their key, and logs the failures. */
    #inKeyOrder(records, results) {
        if (results.every((result) => result === DONE))
            return results;
        const waitingKeys = new Set();
        return records.map((one, at) => {
            const key = one.hasTotalOrder ? "all" : one.received.key.join();
            const result = results[at] ?? RELEASED;
            const isBehind = waitingKeys.has(key);
            // Its failure is still reported. The server counts it only if the group has no order.
            if (isBehind && (result === DONE || result.outcome === OUTCOME.setAside))
                return RELEASED;
            if (result !== DONE && key !== "")
                waitingKeys.add(key);
            return "error" in result ? this.#explain(one, result, isBehind) : result;
        });
    }
    /** What a handler does after it was canceled does not count, because it may return with its work unfinished. */
    async #runInTime(records, leaseEnded) {
        const { clock } = this.call.log.calls;
        const { handlerMs } = this.settings;
        const canceled = new AbortController();
        const abandoned = deferred();
        const cleanups = [onAbort(leaseEnded, () => canceled.abort())];
        let imposed;
        const abandon = () => {
            this.#log("warn", records[0], "was canceled, but its handler still runs");
            abandoned.resolve({ results: [] });
        };
        const cancel = (reason, result) => {
            if (imposed)
                return;
            imposed = records.map(() => result);
            cleanups.push(clock.schedule(GRACE_MS, abandon));
            canceled.abort(reason);
        };
        if (handlerMs !== undefined) {
            const onLate = () => {
                const message = `The handler exceeded its time limit of ${printDuration(handlerMs)}`;
                // The stack of a timer would explain nothing.
                const error = Object.assign(new Error(message), { name: "TimeoutError", stack: message });
                cancel(error, failure(error));
            };
            cleanups.push(clock.schedule(handlerMs, onLate));
        }
        this.#cancels.add(cancel);
        const run = await Promise.race([this.#run(records, canceled.signal), abandoned.promise]);
        this.#cancels.delete(cancel);
        for (const cleanup of cleanups)
            cleanup();
        return imposed ? { results: imposed } : run;
    }
    /** The handler gets the records before the first one that does not match the schema. */
    async #run(records, signal) {
        const { log, schema, sender } = this.call;
        const results = [];
        const jobs = [];
        const transaction = new Staging(log, signal);
        for (const { received: record, attempt, idempotencyKey } of records) {
            const refusal = schema &&
                (await addData(schema, record).then(
                // Another attempt would find the same value.
                (error) => error && { outcome: OUTCOME.setAside, error }, failure));
            const at = results.push(refusal ?? DONE) - 1;
            if (refusal)
                break;
            const retryAfter = (delay) => {
                results[at] = { ...RELEASED, delayMs: toRetryDelayMs(delay) };
            };
            const fail = (error) => {
                results[at] = failure(error);
            };
            jobs.push({ record, attempt, idempotencyKey, signal, retryAfter, fail, transaction });
        }
        const { length } = jobs;
        if (length === 0)
            return { results };
        const { aroundHandler } = log.host;
        const handle = () => this.#handle(jobs, { signal, transaction });
        const start = aroundHandler
            ? () => aroundHandler({ topic: sender.topic.name, group: this.group, jobs }, () => transaction.undoOnError(handle))
            : handle;
        try {
            // In a task of its own, `AsyncLocalStorage.enterWith` cannot change the worker's context.
            await Promise.resolve().then(start);
            transaction.end();
            if (transaction.isUsed)
                await transaction.outputs();
        }
        catch (thrown) {
            transaction.end();
            results.fill(failure(thrown), 0, length);
        }
        if (!transaction.isUsed)
            return { results };
        return { results, used: { staging: transaction, jobCount: length } };
    }
    /** Logs a failure, unless its record is behind another one. @returns it with its reason */
    #explain(one, { outcome, error }, isBehind) {
        const isOldServer = one.attemptsMax === 0;
        const reason = failureReason(error, isOldServer);
        const [summary = ""] = reason.split("\n");
        if (isBehind)
            return { outcome, reason: summary };
        if (outcome === OUTCOME.setAside || (!isOldServer && one.attempt >= one.attemptsMax)) {
            this.#log("error", one, `failed, and the record becomes a dead letter: ${reason}`, error);
        }
        else
            this.#log("warn", one, `failed: ${summary}`, error);
        // The paths in a stack would make a simulation depend on its machine.
        return { outcome, reason: this.call.log.host.process ? reason : summary };
    }
    #log(level, one, what, error) {
        const { group, call } = this;
        const { attempt, received } = one;
        const { offset, partition } = received;
        const topic = call.sender.topic.name;
        const place = `${partition === undefined ? "" : `partition ${partition}, `}offset ${offset}`;
        const text = `topic ${topic}, group ${group}, ${place}: attempt ${attempt} ${what}`;
        report(call.log, level, text, { topic, group, partition, offset, attempt, error });
    }
}
