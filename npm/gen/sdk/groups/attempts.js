// Generated from src/sdk/groups/attempts.ts by "npm run generate". Do not edit.
/** Calls the handler of a worker: it validates the records, applies middleware and time limits, and logs the failures. */
import { onAbort } from "../../base/abortable.js";
import { deferred } from "../../base/deferred.js";
import { DAY_MS, printDuration } from "../../base/units.js";
import { OUTCOME } from "../../client-core/group-member.js";
import { invalid, toMs } from "../input.js";
import { report } from "../logging.js";
import { addData } from "../values/schema.js";
import { failureReason } from "./failure-reason.js";
import { isPermanent } from "./permanent-error.js";
/** The server refuses a longer delay, and with it the member's whole call. */
const RETRY_AFTER_MS_MAX = 7 * DAY_MS;
/** A canceled handler has this long to end. Then the worker continues without it. */
const GRACE_MS = 1_000;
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
    /** The functions that cancel the handlers in progress. */
    #cancels = new Set();
    constructor(call, group, settings, handle) {
        this.call = call;
        this.group = group;
        this.settings = settings;
        this.#handle = handle;
    }
    /** Cancels the handlers in progress, and releases their records. */
    interrupt() {
        const reason = new DOMException("The worker is shutting down", "AbortError");
        for (const cancel of this.#cancels)
            cancel(reason, RELEASED);
    }
    /**
     * Passes records to one call of the handler. Never rejects.
     * @returns the result of each record, or undefined if others may have the records already
     */
    async attempt(records, leaseEnded) {
        const { handlerMs, shutdownMs } = this.settings;
        const results = await ((handlerMs ?? shutdownMs) === undefined
            ? this.#run(records, leaseEnded)
            : this.#runInTime(records, leaseEnded));
        if (leaseEnded.aborted) {
            for (const one of records)
                this.#log("warn", one, "has lost its lease");
            return undefined;
        }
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
            abandoned.resolve([]);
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
        const results = await Promise.race([this.#run(records, canceled.signal), abandoned.promise]);
        this.#cancels.delete(cancel);
        for (const cleanup of cleanups)
            cleanup();
        return imposed ?? results;
    }
    /** The handler gets the records before the first one that does not match the schema. */
    async #run(records, signal) {
        const { log, schema, sender } = this.call;
        const results = [];
        const jobs = [];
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
            jobs.push({ record, attempt, idempotencyKey, signal, retryAfter, fail });
        }
        const { length } = jobs;
        if (length === 0)
            return results;
        const { aroundHandler } = log.host;
        const handle = () => this.#handle(jobs, { signal });
        const start = aroundHandler
            ? () => aroundHandler({ topic: sender.topic.name, group: this.group, jobs }, handle)
            : handle;
        try {
            // In a task of its own, `AsyncLocalStorage.enterWith` cannot change the worker's context.
            await Promise.resolve().then(start);
        }
        catch (thrown) {
            results.fill(failure(thrown), 0, length);
        }
        return results;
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
