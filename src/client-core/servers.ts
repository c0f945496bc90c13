import { MINOR_VERSION } from "../base/routing-headers.ts";

/** What a failed call means to a caller that wants to go on. */
export interface CallFailure {
  /** Of the server's table of reasons; undefined when no proglog server has answered. */
  readonly reason: string | undefined;
  readonly message: string;
  /** The same call may succeed later. */
  readonly isRetryable: boolean;
  /** A write may have been made all the same. */
  readonly mayBeDone: boolean;
  readonly metadata?: Readonly<Record<string, string>>;
}

/** Reasons for which a write may have been made when the error has no `outcome`. */
export const OPEN_REASONS: readonly string[] = ["INTERNAL", "CANCELED", "DEADLINE_EXCEEDED"];

/** Whether a write that a server refused may have been made all the same. */
export function isOutcomeOpen(reason: string, metadata: Readonly<Record<string, string>>): boolean {
  const outcome = metadata["outcome"];
  return outcome === undefined ? OPEN_REASONS.includes(reason) : outcome === "unknown";
}

/** Reasons for which another server may take the same call. */
export const ELSEWHERE: ReadonlySet<string> = new Set([
  "STARTING",
  "DRAINING",
  "NOT_LEADER",
  "NO_QUORUM",
  "DISK_FAILED",
  "ACCESS_UNKNOWN",
  "WRONG_SERVER",
]);

/** True if the server could not be reached, or could not reach the partition. */
export function isUnavailable({ isRetryable, reason }: CallFailure): boolean {
  return isRetryable && (reason === undefined || ELSEWHERE.has(reason));
}

/** True if the server has responded, but is out of date or cannot reach a majority. */
export function isStale({ reason }: CallFailure): boolean {
  return reason === "NO_QUORUM" || reason === "ACCESS_UNKNOWN";
}

/** Several servers, of which one is called: the next one in turn when it cannot be reached or stops. */
export class Servers<S> {
  readonly #servers: readonly S[];
  readonly #failureOf: (thrown: unknown) => CallFailure;
  #at = 0;

  /** @param servers one at least @param failureOf reads what a call threw */
  constructor(servers: readonly S[], failureOf: (thrown: unknown) => CallFailure) {
    this.#servers = servers;
    this.#failureOf = failureOf;
  }

  get current(): S {
    return this.#servers[this.#at % this.#servers.length] as S;
  }

  /**
   * Makes a call, and makes it again at the other servers as long as that may help: each is tried once.
   *
   * @param isRepeatable the call does no harm if it is made twice. Others are made again only when nothing can
   *   have come of them
   * @throws what the call throws
   */
  async inTurn<T>(
    signal: AbortSignal | undefined,
    isRepeatable: boolean,
    call: (server: S) => Promise<T>,
  ): Promise<T> {
    // An error that a server has sent explains more than silence, and that more than a failed connection.
    let told: unknown;
    for (let left = this.#servers.length; ; left -= 1) {
      const server = this.current;
      try {
        return await call(server);
      } catch (thrown) {
        const failure = this.#failureOf(thrown);
        const mayMove = this.leave(server, failure, signal) && left > 1 && !signal?.aborted;
        if (!mayMove || !(isRepeatable || !failure.mayBeDone)) {
          throw failure.reason === undefined && !failure.mayBeDone ? (told ?? thrown) : thrown;
        }
        if (failure.reason !== undefined) told = thrown;
        else if (failure.mayBeDone) told ??= thrown;
      }
    }
  }

  /**
   * Calls the next server from now on, if another one may do better.
   * @param signal of the call. If it was aborted without a reason, the caller has merely lost interest
   * @returns whether another server may do better
   */
  leave(server: S, failure: CallFailure, signal?: AbortSignal): boolean {
    const mayMove = isUnavailable(failure) && signal?.reason?.name !== "AbortError";
    if (mayMove && server === this.current) this.#at += 1;
    return mayMove;
  }
}

export const SERVER_IS_OLDER = `The server is too old for this client, which needs version ${MINOR_VERSION} or later. Upgrade all servers first, or use a client of their version.`;

/** Whether a server before 0.23 has taken the client's `min-version` for a server ID. Clients report that as SERVER_TOO_OLD. */
export function isVersionRefused(
  reason: string | undefined,
  metadata: Readonly<Record<string, string>>,
): boolean {
  return reason === "WRONG_SERVER" && !("serverId" in metadata || "clusterId" in metadata);
}

/** Whether a server does not know the method of a call or one of its fields. It may be the leader to which the call was forwarded. */
export function isUnknownToServer(
  reason: string | undefined,
  metadata: Readonly<Record<string, string>>,
): boolean {
  return reason === "FIELD_UNKNOWN" || (reason === "UNIMPLEMENTED" && "method" in metadata);
}
