import { type MetadataValues, ProglogError } from "../../base/errors.ts";
import type { Reason } from "../../base/reasons.ts";
import type { LeaderPlace } from "../../cluster/cluster-view.ts";

/** Another server has sent no response to a call, or not all of it. */
export class AttemptError extends Error {
  override readonly name = "AttemptError";
  /** False: the other server has certainly not processed the call. */
  readonly isSent: boolean;
  /** The call was aborted, and the other server had been silent before. */
  readonly isSilence: boolean;

  constructor(
    message: string,
    isSent: boolean,
    more: { readonly cause?: unknown; readonly isSilence?: boolean } = {},
  ) {
    super(message, { cause: more.cause });
    this.isSent = isSent;
    this.isSilence = more.isSilence === true;
  }
}

export interface Forwarded {
  /** With `partitionId` if the request names only its topic, and this server has selected the partition. */
  readonly leader: LeaderPlace & { readonly partitionId?: number; readonly needsOwnVersion?: true };
  readonly topic: string;
  readonly isWrite: boolean;
}

/** The server cannot serve the call now, and has done nothing. Another server may, or the same one later. */
export function isUnserved(thrown: unknown): thrown is ProglogError {
  if (!(thrown instanceof ProglogError)) return false;
  return UNSERVED.has(thrown.reason) && thrown.metadata["outcome"] !== "unknown";
}

/** Reasons of servers that do not lead, are starting, stop, or are not the one that was meant. */
const UNSERVED: ReadonlySet<string> = new Set<Reason>([
  "NOT_LEADER",
  "STARTING",
  "DRAINING",
  "WRONG_SERVER",
]);

/** The leader that an error names; undefined when it names none. */
export function leaderNamedIn({ reason, metadata }: ProglogError): LeaderPlace | undefined {
  const { leaderId: nodeId, leaderAddress: address, leaderTerm = "" } = metadata;
  const isNamed = reason === "NOT_LEADER" && nodeId !== undefined && address !== undefined;
  if (!isNamed || !/^\d{1,15}$/.test(leaderTerm)) return undefined;
  return { nodeId, address, term: Number(leaderTerm) };
}

/** This server may not forward the call, and cannot serve it. */
export function notLeader(topic: string, leader: LeaderPlace | undefined): ProglogError {
  const known =
    leader === undefined ? "no leader is known" : `the leader is server "${leader.nodeId}"`;
  return new ProglogError(
    "NOT_LEADER",
    `Cannot serve topic "${topic}": this server is not its leader; ${known}`,
    { metadata: { topic, ...metadataOf(leader), outcome: "none" } },
  );
}

/** No server was found that leads the topic. */
export function noQuorum(topic: string, waitedMs: number, cause: unknown): ProglogError {
  return new ProglogError(
    "NO_QUORUM",
    `Cannot serve topic "${topic}": no leader was found within ${Math.round(waitedMs)} ms`,
    { metadata: { topic, waitedMs: Math.round(waitedMs), outcome: "none" }, cause },
  );
}

/** This server knows of no leader that it can reach, and would not learn of one. */
export function staleServer(topic: string, waitedMs: number, cause: unknown): ProglogError {
  return new ProglogError(
    "NO_QUORUM",
    `Cannot serve topic "${topic}": no leader was found, and this server is out of date or cannot reach a majority of its cluster`,
    { metadata: { topic, waitedMs: Math.round(waitedMs), outcome: "none" }, cause },
  );
}

/** A read has reached the end of a stale replica. */
export function staleReplica(topic: string): ProglogError {
  return new ProglogError(
    "NO_QUORUM",
    `Cannot read further in topic "${topic}": the replica on this server is behind or has no leader, so it may be missing newer records`,
    { metadata: { topic } },
  );
}

/** The error for a client whose call was at another server when the connection broke, or the server fell silent. */
export function unansweredError(
  { topic, leader, isWrite }: Forwarded,
  cause: AttemptError,
): ProglogError {
  const what = isWrite ? "The outcome of the call is unknown" : `Cannot read topic "${topic}"`;
  const why = cause.isSilence
    ? `server "${leader.nodeId}" stopped responding`
    : `the connection to server "${leader.nodeId}" was lost`;
  return new ProglogError("NO_QUORUM", `${what}: ${why}`, {
    metadata: { topic, ...metadataOf(leader), outcome: isWrite ? "unknown" : undefined },
    cause,
  });
}

/** True when a call has reached its deadline because the other server did not respond any more. */
export function isLateBySilence(thrown: unknown, { reason }: ProglogError): thrown is AttemptError {
  return thrown instanceof AttemptError && thrown.isSilence && reason === "DEADLINE_EXCEEDED";
}

function metadataOf(leader: LeaderPlace | undefined): MetadataValues {
  return { leaderId: leader?.nodeId, leaderAddress: leader?.address, leaderTerm: leader?.term };
}
