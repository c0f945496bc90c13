// Generated from src/client-core/address-health.ts by "npm run generate -- code". Do not edit.
/**
 * One health record for each address that a client calls (ADR 85). A frozen or cut-off server resets no connection, so
 * without it a call would wait for its whole timeout.
 *
 * When a call has waited for a while and its address has sent nothing, the address is checked:
 *
 *     1. Probe it. If it is serving, the call keeps waiting, however slow it is.
 *     2. Probe it again, together with the other listed addresses. If none is serving, the call keeps waiting: the cause
 *        may be the client's own link or event loop, and there is no better server.
 *     3. Give it a grace period after the other server's response. Then it has failed the check.
 *
 * Any successful response of the address ends the check. The records are plain data, and every timer and promise belongs
 * to one call, because the requests of a Cloudflare Worker can share nothing else.
 */
import { onAbort } from "../base/abortable.js";
import { waitFor } from "../base/wait.js";
/** How long a call waits before its address is checked. Tails and long polls are usually quiet. */
const QUIET_MS = 1_000;
const IDLE_QUIET_MS = 2_000;
/** A stream with this heartbeat interval causes no probes. */
export const HEARTBEAT_MS = 1_500;
/** For some time after a failure, the first check comes early: the client may have moved to the server that caused it. */
const FAILOVER_MS = 3_000;
const FAILOVER_QUIET_MS = 250;
/** The limits of the three steps. */
const PROBE_MS = 500;
const WITNESS_MS = 2_000;
const GRACE_MS = 1_000;
/** Replaces the first and the third limit for an address that is suspect, or was found silent within {@link SILENT_MS}. */
const RECHECK_MS = 100;
const SILENT_MS = 30_000;
/** A check that has not ended after this time was dropped by the runtime. */
const CHECK_MS_MAX = PROBE_MS + 3 * WITNESS_MS + GRACE_MS;
/** How often a call looks for the result of another call's check. */
const POLL_MS = 50;
/** A call that cannot be repeated is sent without a check if its address has responded within this time. */
const RECENT_MS = 250;
const ADDRESSES_MAX = 512;
const IDLE_METHODS = /\/(?:ConsumeStream|Follow|Receive|FindReadyPartitions)$/;
const REPEATABLE_METHODS = /\/(?:(?:Get|List|Find|Consume)\w*|Follow|ChangeSubscriptions|OpenProducer|Receive|Settle|Commit)$/;
/** Whether clients repeat a method, such as `GroupService/Settle`, after an unknown outcome. An append needs a producer. */
export function isRepeatableMethod(method) {
    return REPEATABLE_METHODS.test(method);
}
export function quietMsOf(method) {
    return IDLE_METHODS.test(method) ? IDLE_QUIET_MS : QUIET_MS;
}
class HealthRecord {
    heardCount = 0;
    heardMs = Number.NEGATIVE_INFINITY;
    /** When it left a probe unanswered for a whole grace period. Undefined if it has responded since. */
    silentMs;
    /** A check is in progress until this time. */
    checkEndMs = Number.NEGATIVE_INFINITY;
    checkCount = 0;
    /** Why it has failed the latest check, if it has. */
    fault;
}
export class AddressHealth {
    #urls;
    #probe;
    #clock;
    #records = new Map();
    #failedMs = Number.NEGATIVE_INFINITY;
    /** When a server last reported that the leader had not responded to a forwarded call. */
    #leaderLostMs = Number.NEGATIVE_INFINITY;
    /** @param urls the listed addresses. Calls may also go to the advertised addresses of leaders */
    constructor(urls, probe, clock) {
        this.#urls = urls;
        this.#probe = probe;
        this.#clock = clock;
    }
    /** If false, a check of this address could change nothing. */
    hasAlternative(url) {
        return this.#urls.some((other) => other !== url);
    }
    /** Reports a successful response, or a part of one. */
    heard(url) {
        const record = this.#recordOf(url);
        record.heardCount += 1;
        record.heardMs = this.#clock.monotonicMs();
        record.silentMs = undefined;
    }
    /** Reports that a call has found a server unavailable. */
    failed(failure) {
        this.#failedMs = this.#clock.monotonicMs();
        if (failure?.reason === "NO_QUORUM" && failure.metadata?.["leaderId"])
            this.#leaderLostMs = this.#failedMs;
    }
    /** Whether a call may be sent only after {@link check}. */
    needsCheck(url, isRepeatable) {
        const record = this.#records.get(url);
        if (record?.silentMs !== undefined || this.#isSuspect(record))
            return true;
        return !isRepeatable && !(record && this.#ageMs(record.heardMs) < RECENT_MS);
    }
    /**
     * Checks an address whenever it has been quiet for `quietMs`, until it fails a check.
     * @param isWaiting returns false while a stream expects no response
     * @returns a function that ends the watch
     */
    watch(url, quietMs, onFault, isWaiting = () => true) {
        const record = this.#recordOf(url);
        let checking;
        const look = async () => {
            const leftMs = quietMs - this.#ageMs(record.heardMs);
            if (leftMs < 1 && isWaiting()) {
                checking = new AbortController();
                const fault = await this.check(url, checking.signal);
                if (checking.signal.aborted)
                    return;
                if (fault !== undefined)
                    return onFault(fault);
            }
            cancel = this.#clock.schedule(leftMs < 1 ? quietMs : leftMs, look);
        };
        const isEarly = quietMs <= IDLE_QUIET_MS && this.#ageMs(this.#failedMs) < FAILOVER_MS;
        // A long poll that begins late in a silence must not add its own quiet time.
        const firstMs = quietMs === IDLE_QUIET_MS ? QUIET_MS : quietMs;
        let cancel = this.#clock.schedule(isEarly ? FAILOVER_QUIET_MS : firstMs, look);
        return () => {
            cancel();
            checking?.abort();
        };
    }
    /** Concurrent callers share one check. Never rejects. @returns why calls should go to another server, if they should */
    async check(url, signal) {
        const record = this.#recordOf(url);
        const { checkCount } = record;
        while (this.#ageMs(record.checkEndMs) < 0 && !signal.aborted) {
            await waitFor(this.#clock, POLL_MS, signal);
            if (record.checkCount !== checkCount)
                return record.fault;
        }
        if (signal.aborted)
            return undefined;
        record.checkEndMs = this.#clock.monotonicMs() + CHECK_MS_MAX;
        const probes = new AbortController();
        const stopListening = onAbort(signal, () => probes.abort());
        const fault = await this.#findFault(url, record, probes.signal);
        stopListening();
        probes.abort();
        record.checkEndMs = Number.NEGATIVE_INFINITY;
        if (signal.aborted)
            return undefined;
        record.checkCount += 1;
        record.fault = fault;
        return fault;
    }
    async #findFault(url, record, signal) {
        const { heardCount, silentMs } = record;
        const isRecheck = this.#isSuspect(record) || (silentMs !== undefined && this.#ageMs(silentMs) < SILENT_MS);
        const isOver = () => signal.aborted || record.heardCount !== heardCount;
        const first = this.#ask(url, signal);
        await this.#within(isRecheck ? RECHECK_MS : PROBE_MS, signal, first);
        if (isOver())
            return undefined;
        const startMs = this.#clock.monotonicMs();
        const unanswered = new Set([url, ...this.#urls]);
        const answers = [...unanswered].map((one) => this.#ask(one, signal).finally(() => unanswered.delete(one)));
        const isAnyServing = await this.#within(WITNESS_MS, signal, anyTrue([first, ...answers]));
        if (isOver() || !isAnyServing)
            return undefined;
        const graceMs = (isRecheck ? RECHECK_MS : GRACE_MS) + 2 * this.#ageMs(startMs);
        await this.#within(graceMs, signal, answers[0]);
        if (isOver())
            return undefined;
        if (!unanswered.has(url))
            return "the server is not ready";
        if (!isRecheck)
            for (const one of unanswered)
                this.#recordOf(one).silentMs = this.#clock.monotonicMs();
        return "the server stopped responding";
    }
    async #ask(url, signal) {
        // Each probe has its own signal, because Node.js warns of one with many listeners.
        const isServing = await this.#probe(url, AbortSignal.any([signal])).catch(() => false);
        if (isServing)
            this.heard(url);
        return isServing;
    }
    /** @returns false if there is no answer in time */
    async #within(ms, signal, answer) {
        const wait = (delayMs) => waitFor(this.#clock, delayMs, signal);
        // After a blocked event loop, timers fire before the responses that have arrived meanwhile are read.
        const late = wait(ms - POLL_MS).then(() => wait(POLL_MS));
        return (await Promise.race([answer, late])) === true;
    }
    /** Any address may be that of a leader that was just lost, until it responds. */
    #isSuspect(record) {
        const hasResponded = record !== undefined && record.heardMs >= this.#leaderLostMs;
        return !hasResponded && this.#ageMs(this.#leaderLostMs) < FAILOVER_MS;
    }
    #ageMs(timeMs) {
        return this.#clock.monotonicMs() - timeMs;
    }
    #recordOf(url) {
        let record = this.#records.get(url);
        if (record !== undefined)
            return record;
        if (this.#records.size >= ADDRESSES_MAX) {
            const oldest = [...this.#records.keys()].find((one) => !this.#urls.includes(one));
            this.#records.delete(oldest ?? "");
        }
        record = new HealthRecord();
        this.#records.set(url, record);
        return record;
    }
}
function anyTrue(answers) {
    return new Promise((resolve) => {
        const all = answers.map(async (answer) => (await answer) && resolve(true));
        void Promise.all(all).then(() => resolve(false));
    });
}
