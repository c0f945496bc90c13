// Generated from src/sdk/read/look-ups.ts by "npm run generate -- code". Do not edit.
/** Combines the concurrent look-ups of a client into few calls (ADR 112). */
import { onAbort } from "../../base/abortable.js";
import { readLatest, readOnce } from "./read-latest.js";
/** With two calls in flight, the server works on one while the client handles the other. */
const CALLS_MAX = 2;
/** A look-up waits at most this long for one of them to end. */
const WAIT_MS_MAX = 5;
/** A call takes half of the look-ups in progress, but at least this many of those that wait. */
const SHARE_MIN = 16;
const OWN_KEYS_MAX = 64;
const CALL_KEYS_MAX = 256;
const RESPONSE_BYTES_MAX = 2 ** 20;
/** A combined call is given up after this multiple of the time of the previous call, within these limits. */
const PATIENCE_FACTOR = 4;
const PATIENCE_MS_MIN = 100;
const PATIENCE_MS_MAX = 1_000;
/** The result for one of the server's own keys, which begin with `$`, can depend on the other keys of its call. */
const RESERVED_BYTE = 0x24;
const byClient = new WeakMap();
/** @returns the latest record of each key @throws {LogError} */
export function lookUp(log, of, keys) {
    let lookUps = byClient.get(log);
    if (lookUps === undefined) {
        lookUps = new LookUps(log);
        byClient.set(log, lookUps);
    }
    return lookUps.run(of, keys);
}
class LookUps {
    log;
    /** Those with look-ups in progress. */
    lanes = new Map();
    patienceMs = PATIENCE_MS_MIN;
    #count = 0;
    constructor(log) {
        this.log = log;
    }
    async run(of, keys) {
        const { calls, timeoutMs } = this.log;
        const beganMs = calls.clock.monotonicMs();
        let turn;
        this.#count += 1;
        try {
            if (this.#mayCombine(keys)) {
                // The function may return another token for each caller.
                const token = calls.asksToken ? await calls.readToken() : undefined;
                of.signal.throwIfAborted();
                if (token !== undefined || !calls.asksToken)
                    turn = await this.#laneOf(of, token).join(keys, of.signal);
                if (Array.isArray(turn))
                    return turn;
            }
            const sentMs = calls.clock.monotonicMs();
            const found = await readLatest({ calls, timeoutMs: timeoutMs + beganMs - sentMs }, of, keys);
            if (keys.length > 0)
                this.noteCall(sentMs);
            return found.map(({ record }) => record);
        }
        finally {
            this.#count -= 1;
            if (typeof turn === "function")
                turn();
        }
    }
    /** Takes the start of a call that has just succeeded. */
    noteCall(sentMs) {
        const ms = PATIENCE_FACTOR * (this.log.calls.clock.monotonicMs() - sentMs);
        this.patienceMs = Math.min(Math.max(ms, PATIENCE_MS_MIN), PATIENCE_MS_MAX);
    }
    #mayCombine(keys) {
        const { calls, timeoutMs } = this.log;
        if (calls.asksToken && this.#count === 1)
            return false;
        if (keys.length === 0 || keys.length > OWN_KEYS_MAX)
            return false;
        return timeoutMs > 2 * this.patienceMs && keys.every((key) => key[0] !== RESERVED_BYTE);
    }
    #laneOf({ name, partition }, token) {
        const id = `${partition} ${token} ${name}`;
        let lane = this.lanes.get(id);
        if (lane === undefined) {
            lane = new Lane(this, id, { name, partition }, token);
            this.lanes.set(id, lane);
        }
        return lane;
    }
}
/** The look-ups that can share a call. */
class Lane {
    #owner;
    #id;
    #target;
    /** What the token function has given them. A call may start in the context of a caller that has another token by then. */
    #token;
    #waiting = [];
    #callCount = 0;
    /** The look-ups of those calls. */
    #sentCount = 0;
    /** The look-ups that a combined call has left without a result. Until they have ended, no others are combined. */
    #repeatingCount = 0;
    #isSendQueued = false;
    #cancelTimer;
    constructor(owner, id, target, token) {
        this.#owner = owner;
        this.#id = id;
        this.#target = target;
        this.#token = token;
    }
    join(keys, signal) {
        return new Promise((resolve, reject) => {
            const waiter = { keys, resolve };
            this.#waiting.push(waiter);
            // The end of the client ends the calls, and then each look-up.
            if (signal !== this.#owner.log.closing) {
                const stop = onAbort(signal, () => {
                    waiter.resolve = undefined;
                    reject(signal.reason);
                });
                waiter.resolve = (turn) => {
                    stop();
                    resolve(turn);
                };
            }
            if (this.#isSendQueued)
                return;
            this.#isSendQueued = true;
            void Promise.resolve().then(() => {
                this.#isSendQueued = false;
                this.#send();
            });
        });
    }
    /** @param isDue the look-ups have waited long enough */
    #send(isDue = false) {
        const waiting = this.#waiting.filter(({ resolve }) => resolve);
        const half = Math.max(SHARE_MIN, (waiting.length + this.#sentCount) / 2);
        const share = this.#repeatingCount > 0 ? 1 : half;
        let at = 0;
        while (at < waiting.length && (isDue || share === 1 || this.#callCount < CALLS_MAX)) {
            const first = at;
            for (let keyCount = 0; at < waiting.length && at - first < share; at += 1) {
                keyCount += waiting[at].keys.length;
                if (keyCount > CALL_KEYS_MAX)
                    break;
            }
            this.#start(waiting.slice(first, at));
        }
        this.#waiting = waiting.slice(at);
        if (this.#waiting.length > 0) {
            this.#cancelTimer ??= this.#owner.log.calls.clock.schedule(WAIT_MS_MAX, () => this.#send(true));
            return;
        }
        this.#cancelTimer?.();
        this.#cancelTimer = undefined;
        if (this.#callCount + this.#repeatingCount === 0 && !this.#isSendQueued)
            this.#owner.lanes.delete(this.#id);
    }
    #start(waiters) {
        this.#callCount += 1;
        this.#sentCount += waiters.length;
        const end = () => {
            this.#callCount -= 1;
            this.#sentCount -= waiters.length;
            this.#send();
        };
        if (waiters.length === 1)
            waiters[0]?.resolve?.(end);
        else
            void this.#combine(waiters).then(end);
    }
    /** Never rejects. A look-up gets all its records from this call, so that a partition's keys share a snapshot, or none. */
    async #combine(waiters) {
        const owner = this.#owner;
        const { calls, closing } = owner.log;
        const sentMs = calls.clock.monotonicMs();
        const late = new AbortController();
        const cancel = calls.clock.schedule(owner.patienceMs, () => late.abort());
        const of = { ...this.#target, signal: AbortSignal.any([closing, late.signal]) };
        const keys = [];
        for (const waiter of waiters)
            keys.push(...waiter.keys);
        let records = [];
        try {
            records = await readOnce(calls, of, { token: this.#token }, keys, RESPONSE_BYTES_MAX);
            owner.noteCall(sentMs);
        }
        catch {
            // The error may concern only one of the keys. Each look-up gets its own from its own call.
        }
        cancel();
        let end = 0;
        for (const { keys, resolve } of waiters) {
            end += keys.length;
            resolve?.(end <= records.length ? records.slice(end - keys.length, end) : this.#repeat());
        }
    }
    #repeat() {
        this.#repeatingCount += 1;
        return () => {
            this.#repeatingCount -= 1;
            this.#send();
        };
    }
}
