// Generated from src/client-core/cluster-choice.ts by "npm run generate -- code". Do not edit.
/**
 * Keeps a client with several addresses in one cluster (ADR 85). A server that has lost its data may have created a second
 * cluster at its old address.
 *
 * A survey asks all listed addresses for the ID of their cluster. The client then uses the first of these:
 *
 *     1. The cluster that more than half of the addresses report.
 *     2. The cluster that last had such a majority.
 *     3. The only cluster that is reported. If there are several, the client makes no calls.
 *
 * Every request names the chosen cluster, and a server of another one refuses it. Concurrent calls share only plain data, for
 * the reason given in `address-health.ts`.
 */
import { onAbort } from "../base/abortable.js";
import { waitFor } from "../base/wait.js";
/** How long a survey waits for the first response, and then for the others. A majority ends it at once. */
const FIRST_RESPONSE_MS = 2_000;
const GRACE_MS = 500;
/** A survey that has not ended after this time was dropped by the runtime. */
const SURVEY_MS_MAX = 3 * FIRST_RESPONSE_MS + GRACE_MS;
/** Until a cluster has had a majority, calls repeat the survey in the background at this interval. */
const REPEAT_MS = 10_000;
/** How often a call looks for the end of another call's survey. */
const POLL_MS = 10;
/** The beginning of the fault of all addresses while the client cannot choose a cluster. */
export const SEVERAL_CLUSTERS = "the addresses lead to different clusters";
export class ClusterChoice {
    /** The cluster that requests must name. Undefined until an address has reported one. */
    id;
    #urls;
    #identify;
    #clock;
    #warn;
    /** The latest ID of each address. A silent address keeps its entry, so that a slow response does not end a conflict. */
    #reported = new Map();
    #hadMajority = false;
    #hasResponse = false;
    /** The next call must wait for a survey. */
    #isDue = true;
    #repeatMs = 0;
    /** A survey is in progress until this time. */
    #surveyEndMs = Number.NEGATIVE_INFINITY;
    #surveyCount = 0;
    #lastWarning = "";
    constructor(urls, identify, clock, warn) {
        this.#urls = [...new Set(urls)];
        this.#identify = identify;
        this.#clock = clock;
        this.#warn = warn;
    }
    /** True if the addresses lead to different clusters, and the client cannot choose one. */
    get isUndecided() {
        return !this.#hadMajority && new Set(this.#reported.values()).size > 1;
    }
    /** Reports a successful response. Calls then stop waiting for surveys to which no address responds. */
    heard() {
        this.#hasResponse = true;
    }
    /** Reports a failed call. If another cluster has refused it, the client may have to follow a restore. */
    failed(url, { reason, metadata }) {
        const id = metadata?.["clusterId"];
        if (reason !== "WRONG_SERVER" || !id || !this.#urls.includes(url))
            return;
        this.#reported.set(url, id);
        this.#isDue = true;
    }
    /** Must precede every call. Never rejects. @returns why the call must not go to this address, if it must not */
    async check(url, signal) {
        if (this.#urls.length < 2)
            return undefined;
        if (this.#isDue || this.#faultOf(url) !== undefined)
            await this.#awaitSurvey(signal);
        else if (!this.#hadMajority && this.#clock.monotonicMs() >= this.#repeatMs)
            void this.#survey();
        return this.#faultOf(url);
    }
    #faultOf(url) {
        if (this.isUndecided) {
            const all = [...this.#reported].map(([one, id]) => `${one} to ${id}`).sort();
            return `${SEVERAL_CLUSTERS} (${all.join(", ")}); stop the wrong server, or remove its address`;
        }
        const id = this.#reported.get(url);
        if (id === undefined || id === this.id)
            return undefined;
        return `it belongs to cluster ${id}, but this client uses cluster ${this.id}`;
    }
    async #awaitSurvey(signal) {
        const count = this.#surveyCount;
        while (this.#clock.monotonicMs() < this.#surveyEndMs && !signal.aborted) {
            await waitFor(this.#clock, POLL_MS, signal);
            if (this.#surveyCount !== count)
                return;
        }
        if (signal.aborted)
            return;
        // The survey outlives its call. Otherwise, a client with a short timeout might never complete one.
        await new Promise((resolve) => {
            const stopListening = onAbort(signal, () => resolve());
            void this.#survey().then(stopListening).then(resolve);
        });
    }
    async #survey() {
        const startMs = this.#clock.monotonicMs();
        this.#surveyEndMs = startMs + SURVEY_MS_MAX;
        this.#repeatMs = startMs + REPEAT_MS;
        for (const [url, id] of await this.#askAll(startMs)) {
            if (id)
                this.#reported.set(url, id);
            else
                this.#reported.delete(url);
            if (id !== undefined)
                this.heard();
        }
        this.#isDue = !this.#hasResponse;
        this.#surveyEndMs = Number.NEGATIVE_INFINITY;
        this.#surveyCount += 1;
        this.#choose();
    }
    /** @returns the results of the probes that have ended in time */
    async #askAll(startMs) {
        const results = new Map();
        const [responded, ended] = [new AbortController(), new AbortController()];
        const ask = async (url) => {
            // Each probe has its own signal, because Node.js warns of one with many listeners.
            const id = await this.#identify(url, AbortSignal.any([ended.signal])).catch(() => undefined);
            if (ended.signal.aborted)
                return;
            results.set(url, id);
            if (results.size === this.#urls.length || this.#majorityOf(results))
                ended.abort();
            if (id !== undefined || ended.signal.aborted)
                responded.abort();
        };
        for (const url of this.#urls)
            void ask(url);
        await this.#wait(FIRST_RESPONSE_MS, responded.signal);
        const firstMs = Math.min(FIRST_RESPONSE_MS, this.#clock.monotonicMs() - startMs);
        if (responded.signal.aborted)
            await this.#wait(GRACE_MS + 2 * firstMs, ended.signal);
        ended.abort();
        return results;
    }
    /** After a blocked event loop, timers fire before the responses that have arrived meanwhile are read. */
    async #wait(ms, signal) {
        for (const part of [0.8, 0.2])
            await waitFor(this.#clock, part * ms, signal);
    }
    #choose() {
        const previous = this.id;
        const majority = this.#majorityOf(this.#reported);
        this.#hadMajority ||= majority !== undefined;
        if (this.#hadMajority)
            this.id = majority ?? previous;
        else if (!this.isUndecided)
            this.id = [...this.#reported.values()][0] ?? previous;
        if (previous !== undefined && previous !== this.id)
            this.#warn(`the addresses now lead to cluster ${this.id} instead of cluster ${previous}`);
        const avoided = this.#urls.find((url) => this.#faultOf(url) !== undefined);
        const warning = avoided ? `cannot use ${avoided}: ${this.#faultOf(avoided)}` : "";
        if (warning !== "" && warning !== this.#lastWarning)
            this.#warn(warning);
        this.#lastWarning = warning;
    }
    #majorityOf(reported) {
        const ids = [...reported.values()].filter(Boolean);
        return ids.find((id) => 2 * ids.filter((other) => other === id).length > this.#urls.length);
    }
}
