// Generated from src/sdk/transport/leader-calls.ts by "npm run generate -- code". Do not edit.
import { addresseeOf, FORWARDED_TO_HEADER, SERVER_ID_HEADER } from "../../base/routing-headers.js";
import { Leaders, needsLeader } from "../../client-core/leaders.js";
import { isUnavailable, Servers } from "../../client-core/servers.js";
import { contentsOf, FieldCursor } from "../../client-core/wire.js";
import { ENVELOPE_HEAD_BYTES } from "./envelopes.js";
import { FetchCalls, toLogError, } from "./fetch-calls.js";
import { askHealth } from "./health-checks.js";
const decoder = new TextDecoder();
/** The listed servers, which are not blamed for the failure of a call that has bypassed them. */
class UsualServers extends Servers {
    /** The URL of the leader at which each such call has failed. */
    directFailures = new WeakMap();
    leave(server, failure, signal) {
        return this.directFailures.has(failure)
            ? isUnavailable(failure)
            : super.leave(server, failure, signal);
    }
}
/** Sends the calls that only a leader serves straight to it, by the rule of `client-core/leaders.ts`. */
export class LeaderCalls extends FetchCalls {
    servers;
    leaders;
    /** @param isReachable a check before each probe */
    constructor(urls, { direct, token }, isReachable, ...platform) {
        super(urls, token, ...platform);
        this.servers = new UsualServers(urls, toLogError);
        // With TLS, the runtime may hold a client certificate, and its public roots vouch for any host. A path means a proxy.
        const isOpen = token === undefined && urls.every((url) => /^http:\/\/[^/]+$/.test(url));
        this.leaders = new Leaders({
            urls,
            clock: this.clock,
            random: this.random,
            failureOf: this.failureOf,
            trusts: typeof direct === "function" ? (url) => direct(url) === true : () => isOpen,
            identify: async (url, signal) => (await isReachable?.(url, signal)) === false ? undefined : this.#identify(url, signal),
        });
    }
    post(server, method, format, body, signal, timeoutMs, extras) {
        // The partition of its settlement coordinates a transaction. Without one, the server chooses.
        const isCommit = method === "TransactionService/Commit";
        const routed = isCommit ? contentsOf(body, /* COMMIT_REQUEST_SETTLEMENT_TAG */ 0x2a)[0] : body;
        if (!needsLeader(method) || routed === undefined)
            return super.post(server, method, format, body, signal, timeoutMs, extras);
        const isStream = format !== "proto";
        return this.leaders.call(partitionOf(routed, isStream), async (attempt) => {
            const { leader } = attempt;
            const url = leader?.url ?? server;
            try {
                const answer = await this.postTo(leader, server, method, format, body, signal, timeoutMs, extras);
                // The leader may fall silent after the first message of a stream.
                const whole = leader && isStream ? new Response(await answer.arrayBuffer()) : answer;
                attempt.answered(url, answer.headers.get(FORWARDED_TO_HEADER));
                return whole;
            }
            catch (thrown) {
                const error = toLogError(thrown, url);
                if (url !== server)
                    this.servers.directFailures.set(error, url);
                throw error;
            }
        });
    }
    /** Sends a request that only `leader` may accept, or without one, sends it to `server`. */
    postTo(leader, ...[server, method, format, body, signal, timeoutMs, extras]) {
        const headers = { ...extras?.headers, [SERVER_ID_HEADER]: addresseeOf(leader?.id) };
        const url = leader?.url ?? server;
        return super.post(url, method, format, body, signal, timeoutMs, { ...extras, headers });
    }
    async #identify(url, signal) {
        const { answer, isServing } = await askHealth(this.send, url, signal);
        return isServing ? (answer.headers.get(SERVER_ID_HEADER) ?? undefined) : undefined;
    }
}
/** Every request for a leader names its topic in the same field. That of a stream begins with a ProduceRequest. */
function partitionOf(body, isStream) {
    const field = new FieldCursor();
    field.reset(body, isStream ? ENVELOPE_HEAD_BYTES : 0);
    if (isStream && field.next())
        field.reset(body, field.start, field.end);
    while (field.next()) {
        if (field.tag === /* PRODUCE_REQUEST_TOPIC_TAG */ 0x0a)
            return decoder.decode(body.subarray(field.start, field.end));
    }
    return "";
}
