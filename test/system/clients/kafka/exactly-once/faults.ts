/** Kills servers and applications at exact steps of a transaction. A relay stalls the step until the victim is dead. */
import assert from "node:assert/strict";
import type { ClusterProcesses } from "../../../../support/child-process/cluster.ts";
import type { ClusterNode } from "../../../../support/child-process/cluster-node.ts";
import type { Stall, StallPoint } from "../relay.ts";

export interface Fault extends StallPoint {
  readonly name: string;
  /** The server is the one to which the stalled request was sent. */
  readonly victim: "server" | "application";
}

export const LEADER: Fault = {
  name: "a partition's leader dies before it acknowledges a batch",
  api: "Produce",
  side: "response",
  victim: "server",
};

export const GROUP_COORDINATOR: Fault = {
  name: "the group's coordinator dies before it acknowledges the offsets",
  api: "TxnOffsetCommit",
  side: "response",
  victim: "server",
};

export const COORDINATOR: readonly Fault[] = [
  {
    name: "the coordinator dies before a commit",
    api: "EndTxn",
    side: "request",
    victim: "server",
  },
  {
    name: "the coordinator dies before it acknowledges a commit",
    api: "EndTxn",
    side: "response",
    victim: "server",
  },
];

export const APPLICATION_BEFORE_COMMIT: Fault = {
  name: "the application dies before a commit",
  api: "EndTxn",
  side: "request",
  victim: "application",
};

export const APPLICATION_AFTER_COMMIT: Fault = {
  name: "the application dies after a commit",
  api: "EndTxn",
  side: "response",
  victim: "application",
};

export function stalledServer({ nodes }: ClusterProcesses, { server }: Stall): ClusterNode {
  return nodes.find(({ address }) => address === server) ?? assert.fail("Nothing has stalled");
}

/** Kills a server. A cluster has to do without it until `recovery` has finished; a single server restarts at once. */
export async function killServer(
  cluster: ClusterProcesses,
  node: ClusterNode,
  recovery: () => Promise<unknown>,
): Promise<void> {
  await node.kill();
  if (cluster.nodes.length === 1) await cluster.restart(node);
  await recovery();
  if (cluster.nodes.length > 1) await cluster.restart(node);
  await cluster.whenSettled();
}
