/*
 * This version runs no partition below `LEVEL_FLOOR` (ADR 14). A server that finds an older level runs only its replica of the
 * catalogue, and announces its version. When all members have done so, the leader raises the level, and the start continues.
 *
 * Until then the operator can return to the old executable. So the catalogue gets only `addServer` and `removeServer`, which
 * every release knows, and no topic is opened. A server that was down during the raise gets it like any other entry.
 */
import { ProglogError } from "../../base/errors.ts";
import { FEATURE_LEVEL, LEVEL_FLOOR } from "../../base/features.ts";
import { waitFor } from "../../base/wait.ts";
import type { CatalogueState } from "../../metadata/catalogue-state.ts";
import type { LocalNode } from "../local-node.ts";
import type { JoinRequest } from "../peers/peers.ts";
import { callerOf } from "../waiting.ts";
import { WaitLog } from "./wait-log.ts";

const ROUND_MS = 200;

const PROCEDURE = "See docs/operations/upgrades.md";

interface Wait {
  readonly signal: AbortSignal;
  /** True when the node has failed. */
  isOver(): boolean;
  /** Tells the leader this server's version and address. It may take as long as there is no leader. */
  announce(): Promise<void>;
  readonly onWaiting: ((what: string | undefined) => void) | undefined;
}

/** False before the cluster is founded, since a new cluster begins at the highest level. */
export function isBelowFloor({ clusterId, featureLevel }: CatalogueState): boolean {
  return clusterId !== "" && featureLevel < LEVEL_FLOOR;
}

/** Resolves when the floor is in force, or the node has failed. @throws what `signal` was aborted with */
export async function raiseToFloor(node: LocalNode, wait: Wait): Promise<void> {
  const { catalogue, changes, clock, errors, logger } = node;
  const { state } = catalogue;
  const { featureLevel } = state;
  const log = new WaitLog(
    node,
    "Waiting for all servers to run this version, because the data is from an older release",
  );
  const announce = oneAtATime(() => wait.announce().catch(errors.tolerate("server")));
  // The raise must also succeed if the journal is full, because only running partitions can shorten it.
  const command = { kind: "raise", featureLevel: LEVEL_FLOOR } as const;
  const raise = oneAtATime(() =>
    catalogue.propose(command, { makesRoom: true }).catch(errors.tolerate("server")),
  );
  while (isBelowFloor(state)) {
    wait.signal.throwIfAborted();
    if (wait.isOver()) return;
    announce();
    const missing = missingMembers(node).join(", ");
    if (missing !== "") log.report({ featureLevel, missing });
    else if (catalogue.isLedHere) raise();
    const named = missing === "" ? "" : ` (missing: ${missing})`;
    wait.onWaiting?.(`all servers to run this version${named}`);
    const round = new AbortController();
    await waitFor(clock, ROUND_MS, changes.changed(callerOf(round.signal)), wait.signal);
    round.abort();
  }
  wait.onWaiting?.(undefined);
  // Older executables must refuse the directory before a topic is written in a newer format.
  await catalogue.replica.checkpoint();
  logger.info("Raised the feature level of the data from an older release", {
    from: featureLevel,
    to: state.featureLevel,
  });
}

/** The other members that are down, or that have not announced this version. */
function missingMembers({ catalogue, directory, server }: LocalNode): string[] {
  return catalogue.state.members().flatMap(({ nodeId, address, featureLevel }) => {
    if (nodeId === server.nodeId) return [];
    const isUp = directory.isUp(nodeId) === true;
    if (isUp && featureLevel >= FEATURE_LEVEL) return [];
    return `${nodeId} at ${address} ${isUp ? "has not announced it" : "is down"}`;
  });
}

/** @returns a function that starts `work` unless it is still running */
function oneAtATime(work: () => Promise<unknown>): () => void {
  let isRunning = false;
  return () => {
    if (isRunning) return;
    isRunning = true;
    void work().finally(() => {
      isRunning = false;
    });
  };
}

/**
 * A waiting server admits no new member, and proposes nothing for others. The caller tries again.
 * @param what the end of the sentence that begins with "Cannot"
 * @throws STARTING
 */
export function refuseWhileWaiting(state: CatalogueState, what: string): void {
  if (!isBelowFloor(state)) return;
  throw new ProglogError(
    "STARTING",
    `Cannot ${what} yet: the cluster is at feature level ${state.featureLevel}, and waits for all its servers to run the new version. ${PROCEDURE}`,
  );
}

/**
 * Keeps a new server out of a cluster that older servers run below the floor. They would admit it, and state their level only
 * when they refuse a server as too old, so it first applies as one that supports no level. Level 1 refuses nobody: there the
 * server becomes a member, and waits like the others.
 *
 * @throws FEATURE_LEVEL_LOW
 */
export async function refuseOldCluster(
  request: JoinRequest,
  join: (request: JoinRequest) => Promise<unknown>,
): Promise<void> {
  try {
    await join({ ...request, featureLevel: 0 });
  } catch (error) {
    if (!(error instanceof ProglogError) || error.reason !== "SERVER_TOO_OLD") throw error;
    const featureLevel = Number(error.metadata["featureLevelMin"]);
    if (featureLevel >= LEVEL_FLOOR) return;
    throw new ProglogError(
      "FEATURE_LEVEL_LOW",
      `Cannot join the cluster: it is at feature level ${featureLevel}, but this version needs level ${LEVEL_FLOOR}. Upgrade the cluster first. ${PROCEDURE}`,
      { metadata: { featureLevel, featureLevelMin: LEVEL_FLOOR } },
    );
  }
}
