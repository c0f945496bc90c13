/*
 * A new cluster begins with one voter, which adds the others. The leader creates the topic `default` only after that, and no
 * server finishes its start before it knows this topic. Since `default` cannot be deleted, a cluster waits only once.
 */
import { waitFor } from "../../base/wait.ts";
import type { ClusterLayout } from "../../metadata/layout.ts";
import { DEFAULT_TOPIC_NAME } from "../../topics/definitions/names.ts";
import type { LocalNode } from "../local-node.ts";
import { callerOf } from "../waiting.ts";
import { WaitLog } from "./wait-log.ts";

/** A shorter wait is normal, and is not logged. */
const QUIET_MS = 5_000;

interface Wait {
  readonly signal: AbortSignal;
  /** True when the node has failed. */
  isOver(): boolean;
  readonly onWaiting: ((what: string | undefined) => void) | undefined;
}

/** Resolves when the cluster is established, or the wait is over. @throws DRAINING when `signal` is aborted */
export async function awaitFirstVoters(node: LocalNode, wait: Wait): Promise<void> {
  if (isEstablished(node)) return;
  const { clock, changes } = node;
  const log = new WaitLog(node, "Waiting for the voters of a new cluster");
  const quietUntilMs = clock.monotonicMs() + QUIET_MS;
  while (!isEstablished(node) && !wait.isOver()) {
    const missing = missingFounders(node).join(", ");
    const named = missing === "" ? "" : ` (missing: ${missing})`;
    wait.onWaiting?.(`the other servers of the new cluster to become voters${named}`);
    if (clock.monotonicMs() >= quietUntilMs) log.report({ missing });
    await waitFor(clock, QUIET_MS, changes.changed(callerOf(wait.signal)));
  }
  wait.onWaiting?.(undefined);
}

/** The addresses in `--join` at which no member is up. */
function missingFounders({ catalogue, directory, server }: LocalNode): string[] {
  const up = catalogue.state.members().filter(({ nodeId }) => directory.isUp(nodeId) !== false);
  // `--join` may name a member differently than its own address does.
  if (up.length >= server.founders.length) return [];
  return server.founders.filter((founder) => !up.some(({ address }) => address === founder));
}

/** Whether the cluster has had the voters that it expected at its bootstrap. */
export function isEstablished({ catalogue }: LocalNode): boolean {
  return catalogue.state.get(DEFAULT_TOPIC_NAME) !== undefined;
}

/** Whether the servers that `--bootstrap-expect` counts are up, and as many of them vote as the catalogue should have. */
export function hasExpectedVoters(
  { catalogue, directory, server }: LocalNode,
  { members, systemFactor }: ClusterLayout,
): boolean {
  const expected = server.founders.length;
  if (expected <= 1) return true;
  const up = members.filter(({ nodeId }) => directory.isUp(nodeId) !== false);
  const { voters, votersOutgoing } = catalogue.replica.raft.conf;
  // During a joint change, the former voters are still needed.
  if (up.length < expected || votersOutgoing.length > 0) return false;
  return voters.length >= Math.min(expected, systemFactor);
}
