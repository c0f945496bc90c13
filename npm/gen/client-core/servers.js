// Generated from src/client-core/servers.ts by "npm run generate -- code". Do not edit.
import { MINOR_VERSION } from "../base/routing-headers.js";
/** Reasons for which a write may have been made when the error has no `outcome`. */
export const OPEN_REASONS = ["INTERNAL", "CANCELED", "DEADLINE_EXCEEDED"];
/** Whether a write that a server refused may have been made all the same. */
export function isOutcomeOpen(reason, metadata) {
    const outcome = metadata["outcome"];
    return outcome === undefined ? OPEN_REASONS.includes(reason) : outcome === "unknown";
}
/** Reasons for which another server may take the same call. */
export const ELSEWHERE = new Set([
    "STARTING",
    "DRAINING",
    "NOT_LEADER",
    "NO_QUORUM",
    "DISK_FAILED",
    "ACCESS_UNKNOWN",
    "WRONG_SERVER",
]);
/** True if the server could not be reached, or could not reach the partition. */
export function isUnavailable({ isRetryable, reason }) {
    return isRetryable && (reason === undefined || ELSEWHERE.has(reason));
}
/** True if the server has responded, but is out of date or cannot reach a majority. */
export function isStale({ reason }) {
    return reason === "NO_QUORUM" || reason === "ACCESS_UNKNOWN";
}
/** Several servers, of which one is called: the next one in turn when it cannot be reached or stops. */
export class Servers {
    #servers;
    #failureOf;
    #at = 0;
    /** @param servers one at least @param failureOf reads what a call threw */
    constructor(servers, failureOf) {
        this.#servers = servers;
        this.#failureOf = failureOf;
    }
    get current() {
        return this.#servers[this.#at % this.#servers.length];
    }
    /**
     * Makes a call, and makes it again at the other servers as long as that may help: each is tried once.
     *
     * @param isRepeatable the call does no harm if it is made twice. Others are made again only when nothing can
     *   have come of them
     * @throws what the call throws
     */
    async inTurn(signal, isRepeatable, call) {
        // An error that a server has sent explains more than silence, and that more than a failed connection.
        let told;
        for (let left = this.#servers.length;; left -= 1) {
            const server = this.current;
            try {
                return await call(server);
            }
            catch (thrown) {
                const failure = this.#failureOf(thrown);
                const mayMove = this.leave(server, failure, signal) && left > 1 && !signal?.aborted;
                if (!mayMove || !(isRepeatable || !failure.mayBeDone)) {
                    throw failure.reason === undefined && !failure.mayBeDone ? (told ?? thrown) : thrown;
                }
                if (failure.reason !== undefined)
                    told = thrown;
                else if (failure.mayBeDone)
                    told ??= thrown;
            }
        }
    }
    /**
     * Calls the next server from now on, if another one may do better.
     * @param signal of the call. If it was aborted without a reason, the caller has merely lost interest
     * @returns whether another server may do better
     */
    leave(server, failure, signal) {
        const mayMove = isUnavailable(failure) && signal?.reason?.name !== "AbortError";
        if (mayMove && server === this.current)
            this.#at += 1;
        return mayMove;
    }
}
export const SERVER_IS_OLDER = `The server is too old for this client, which needs version ${MINOR_VERSION} or later. Upgrade all servers first, or use a client of their version.`;
/** Whether a server before 0.23 has taken the client's `min-version` for a server ID. Clients report that as SERVER_TOO_OLD. */
export function isVersionRefused(reason, metadata) {
    return reason === "WRONG_SERVER" && !("serverId" in metadata || "clusterId" in metadata);
}
/** Whether a server does not know the method of a call or one of its fields. It may be the leader to which the call was forwarded. */
export function isUnknownToServer(reason, metadata) {
    return reason === "FIELD_UNKNOWN" || (reason === "UNIMPLEMENTED" && "method" in metadata);
}
