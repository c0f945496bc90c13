/*
 * The addresses that a client of the external listener is given (ADR 4). Servers use only their main addresses among
 * themselves. The server that has the client's connection replaces them, by server ID, just before it responds.
 */
import { ProglogError } from "../base/errors.ts";
import type { LeaderPlace } from "../cluster/cluster-view.ts";

/** Returns the external address of a server, or an empty string if none is known. */
export type ExternalAddresses = (nodeId: string) => string;

/** @param external undefined for a client of the main listener */
export function leaderForClient<Leader extends LeaderPlace>(
  leader: Leader,
  external: ExternalAddresses | undefined,
): Leader {
  return external === undefined ? leader : { ...leader, address: external(leader.nodeId) };
}

/** Returns the same error unless its `leaderAddress` must be replaced or removed. */
export function errorForClient(
  error: ProglogError,
  external: ExternalAddresses | undefined,
): ProglogError {
  const { leaderId = "", leaderAddress } = error.metadata;
  if (external === undefined || leaderAddress === undefined) return error;
  return new ProglogError(error.reason, error.message, {
    metadata: { ...error.metadata, leaderAddress: external(leaderId) || undefined },
    cause: error,
  });
}
