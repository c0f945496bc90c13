// Generated from src/base/routing-headers.ts by "npm run generate -- code". Do not edit.
/** The headers with which clients find a partition's leader. Servers write them, and `client-core/leaders.ts` reads them. */
/** In the response to a forwarded call: the server that served it, as `ID@HOST:PORT`. */
export const FORWARDED_TO_HEADER = "proglog-forwarded-to";
/**
 * In the response to a health check: the ID of the server. In a request: which servers may accept it, as `ID` or `*`,
 * optionally followed by `;min-version=MAJOR.MINOR`. The version has no header of its own, because servers before 0.23 would
 * ignore that. They refuse this value as the ID of another server, before the request has any effect (ADR 14).
 */
export const SERVER_ID_HEADER = "proglog-server-id";
/** The version in `package.json` without its patch number, because a patch release adds nothing that a client needs. */
export const MINOR_VERSION = "0.23";
/** The value of {@link SERVER_ID_HEADER} in the requests of the libraries and the CLI. */
export function addresseeOf(serverId = "*") {
    return `${serverId};min-version=${MINOR_VERSION}`;
}
/**
 * In the response to a health check: the ID of the server's cluster. In a request: the ID of the only cluster that may
 * accept it. See `client-core/cluster-choice.ts`.
 */
export const CLUSTER_ID_HEADER = "proglog-cluster-id";
/** `true` if the call serves or imports HTTP streams, and so may append their states. A forwarded call always has it. */
export const STREAM_RECORDS_HEADER = "proglog-stream-records";
