// Generated from src/client-core/leaders.ts by "npm run generate -- code". Do not edit.
/**
 * Sends calls straight to the leader of their partition, which saves the cluster the work of forwarding them. Both clients
 * use this rule, and docs/internals/client-routing.md describes it (ADR 92).
 *
 * The response to a forwarded call names the leader. The client then looks for that server in the background, among the
 * listed URLs and at its advertised address if the configured trust covers that. Until a health check has returned the
 * server's ID, and again after any doubt, calls take the usual route. A call for a partition of a partitioned topic
 * waits for the search instead, unless the last one has failed: most of such calls would be forwarded. The states of a server:
 *
 *                  HINTS_MIN hints, and               a probe has
 *                  the backoff has passed             returned its ID
 *        unknown  ----------------------->  sought  ----------------->  found
 *           ^                                 |                           |
 *           +------- no probe has succeeded --+                           |
 *           +------- a call has failed, or it was not used ---------------+
 */
import { Backoff } from "../base/backoff.js";
import { parsePartitionName } from "../base/partitions.js";
import { waitFor } from "../base/wait.js";
/** A program that makes fewer forwarded calls to a server gains nothing from another connection. */
const HINTS_MIN = 4;
const PROBE_MS = 2_000;
/** Probes end when the client has made no call for this time, so that they do not keep its process alive. */
const LINGER_MS = 100;
/** The delay before a server is sought again grows from the first to the second. */
const BACKOFF_MS_MIN = 1_000;
const BACKOFF_MS_MAX = 60_000;
/** A server that has not responded for this time must be found again before it gets a call. */
const UNUSED_MS = 60_000;
/** The entries that were written first are forgotten first. Each costs a few forwarded calls to learn again. */
const PARTITIONS_MAX = 10_000;
const SERVERS_MAX = 256;
const LEADER_METHODS = new Set([
    "LogService/OpenProducer",
    "LogService/Produce",
    "LogService/ProduceStream",
    "LogService/GetLatest",
    "LogService/ListKeys",
    "GroupService/Receive",
    "GroupService/Settle",
    "TransactionService/Commit",
]);
/** Reasons that concern the server that was called, or the route to it. A proxy may add credentials, for example. */
export const OF_THE_SERVER = new Set([
    ...["STARTING", "DRAINING", "NOT_LEADER", "DISK_FAILED", "WRONG_SERVER", "SERVER_TOO_OLD"],
    ...["CREDENTIALS_MISSING", "CREDENTIALS_INVALID", "ACCESS_DENIED", "ACCESS_UNKNOWN"],
]);
/** The same, but the call has used up its time. */
export const LATE = new Set(["NO_QUORUM", "DEADLINE_EXCEEDED"]);
/** `ID@HOST:PORT`. The pattern admits nothing that could add a user, a path or a query to a URL. */
const HINT = /^([\w.-]{1,64})@((?:[\w.-]{1,253}|\[[\da-f:.]{2,45}\]):\d{1,5})$/i;
/** Whether only a leader serves a method, such as `LogService/Produce`. Other calls always take the usual route. */
export function needsLeader(method) {
    return LEADER_METHODS.has(method);
}
export class Leaders {
    #options;
    /** The ID of each partition's leader. A partition whose calls are not forwarded on the usual route has no entry. */
    #partitions = new Map();
    #servers = new Map();
    #probes = new Set();
    #attemptCount = 0;
    #cancelLinger;
    constructor(options) {
        this.#options = options;
    }
    /** The server to which the next call goes; undefined: the usual one. @param partition its name, or that of a topic */
    leaderOf(partition) {
        const known = this.#servers.get(this.#partitions.get(partition) ?? "");
        if (known === undefined)
            return undefined;
        if (this.#options.clock.monotonicMs() - known.heardMs > UNUSED_MS)
            known.found = undefined;
        return known.found;
    }
    /**
     * Makes a unary call at the leader if it is known, and otherwise, or if the leader cannot take it, on the usual route. A
     * call whose outcome is unknown is never repeated here.
     * @param send calls `attempt.leader`, and reports the response to the attempt
     */
    async call(partition, send) {
        const search = this.#searchFor(partition);
        if (search !== undefined) {
            // The wait counts as a call, so that the probes continue.
            const waiting = this.begin(partition, undefined);
            await search;
            waiting.end();
        }
        for (let leader = this.leaderOf(partition);; leader = undefined) {
            const attempt = this.begin(partition, leader);
            try {
                return await send(attempt);
            }
            catch (thrown) {
                if (!attempt.failed(thrown))
                    throw thrown;
            }
            finally {
                attempt.end();
            }
        }
    }
    /** @param leader from {@link leaderOf} */
    begin(partition, leader) {
        const known = leader && this.#servers.get(leader.id);
        this.#attemptCount += 1;
        this.#cancelLinger?.();
        return {
            leader,
            answered: (url, hint) => {
                if (known !== undefined) {
                    known.heardMs = this.#options.clock.monotonicMs();
                    known.backoff.reset();
                }
                if (hint !== null)
                    this.#learn(partition, url, hint);
                else if (leader === undefined)
                    this.#partitions.delete(partition);
            },
            failed: (thrown) => {
                if (leader === undefined)
                    return false;
                const { reason, mayBeDone } = this.#options.failureOf(thrown);
                const isOfServer = reason === undefined || OF_THE_SERVER.has(reason);
                if (known?.found === leader && (isOfServer || LATE.has(reason)))
                    this.#lose(known);
                return isOfServer && !mayBeDone;
            },
            end: () => {
                this.#attemptCount -= 1;
                if (this.#attemptCount > 0 || this.#probes.size === 0)
                    return;
                this.#cancelLinger = this.#options.clock.schedule(LINGER_MS, () => this.endProbes());
            },
        };
    }
    /** Abandons the probes in flight. */
    endProbes() {
        for (const probe of this.#probes)
            probe.abort();
    }
    /** The search for the leader of a partition of a partitioned topic, if a call should wait for it. */
    #searchFor(partition) {
        const known = this.#servers.get(this.#partitions.get(partition) ?? "");
        if (known === undefined || known.isLost || this.leaderOf(partition))
            return undefined;
        return parsePartitionName(partition) && this.#startSearch(known);
    }
    #startSearch(known) {
        known.seeking ??= this.#seek(known).then(() => {
            known.seeking = undefined;
        });
        return known.seeking;
    }
    /** @param forwarder the URL of the server that has forwarded a call, and is therefore not the leader */
    #learn(partition, forwarder, hint) {
        const [, id, address] = HINT.exec(hint) ?? [];
        if (id === undefined || address === undefined)
            return;
        const { clock, random } = this.#options;
        put(this.#partitions, partition, id, PARTITIONS_MAX);
        const known = this.#servers.get(id) ?? {
            id,
            backoff: new Backoff(random, BACKOFF_MS_MIN, BACKOFF_MS_MAX),
            hintCount: 0,
            seekMs: Number.NEGATIVE_INFINITY,
            found: undefined,
            heardMs: 0,
            hint: [address, forwarder],
        };
        known.hint = [address, forwarder];
        put(this.#servers, id, known, SERVERS_MAX);
        known.hintCount += 1;
        const isDue = known.hintCount >= HINTS_MIN && clock.monotonicMs() >= known.seekMs;
        if (isDue && known.found === undefined)
            void this.#startSearch(known);
    }
    /** Never rejects. */
    async #seek(known) {
        const [address, forwarder] = known.hint;
        const { clock, trusts, urls } = this.#options;
        known.seekMs = Number.POSITIVE_INFINITY;
        const scheme = urls.some((url) => url.startsWith("https:")) ? "https" : "http";
        let url;
        try {
            const candidates = new Set(urls);
            const advertised = originOf(`${scheme}://${address}`);
            if (advertised !== undefined && trusts(advertised))
                candidates.add(advertised);
            candidates.delete(forwarder);
            url = await this.#probe(known.id, [...candidates]);
        }
        catch {
            // A function of the user has thrown, which counts as a refusal.
        }
        if (url === undefined)
            return this.#lose(known);
        known.found = { id: known.id, url };
        known.isLost = false;
        known.heardMs = clock.monotonicMs();
        known.seekMs = known.heardMs;
    }
    #lose(known) {
        known.found = undefined;
        known.isLost = true;
        known.seekMs = this.#options.clock.monotonicMs() + known.backoff.nextDelayMs();
    }
    /** @returns the first of the URLs at which the server responds in time. Never rejects */
    async #probe(id, urls) {
        const { clock, identify } = this.#options;
        const probe = new AbortController();
        this.#probes.add(probe);
        const answered = new Promise((resolve) => {
            const asked = urls.map(async (url) => {
                if ((await identify(url, probe.signal)) === id)
                    resolve(url);
            });
            void Promise.allSettled(asked).then(() => resolve(undefined));
        });
        const found = await waitFor(clock, PROBE_MS, answered, probe.signal);
        probe.abort();
        this.#probes.delete(probe);
        if (this.#probes.size === 0)
            this.#cancelLinger?.();
        return found;
    }
}
function originOf(url) {
    return URL.canParse(url) ? new URL(url).origin : undefined;
}
function put(map, key, value, sizeMax) {
    map.set(key, value);
    if (map.size > sizeMax)
        map.delete(map.keys().next().value);
}
