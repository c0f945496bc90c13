/*
 * Collects the committed offsets of many partitions without a read index, which would wake each of them. All servers
 * report their replicas, and a partition is covered in one of these cases:
 *
 * 1. Its leader reports, and a majority of its voters knows no later term. No other leader can have acknowledged a
 *    commit before the scan began.
 * 2. No replica has an offset, and a majority of the voters has applied its whole journal. An acknowledged commit is in
 *    the journal of one of them.
 * 3. It cannot elect a leader, and the replicas that remain have no offset. This one is a guess, so that the loss of a
 *    topic that no Kafka client reads does not stop the administration of all groups.
 */

import { ProglogError } from "../../base/errors.ts";
import { pause } from "../../base/pause.ts";
import type { CatalogueEntry } from "../../metadata/catalogue-topics.ts";
import type { LocalNode } from "../local-node.ts";
import { holdersOf } from "../partition-leaders.ts";
import { callServer } from "./peer-calls.ts";
import type { ReplicaOffsets, RequestOf } from "./peer-messages.ts";

const RETRY_MS = 200;
/** For more partitions than this, a request selects all. */
const NAMED_PARTITIONS_MAX = 4_096;

export interface OffsetScan {
  /** Each with the report of its leader, or of another replica if it has no offsets. */
  readonly covered: readonly { readonly entry: CatalogueEntry; readonly replica: ReplicaOffsets }[];
  /** The partitions whose offsets are unknown. */
  readonly missed: readonly CatalogueEntry[];
}

export type ScanKind = "scan" | "scanPending";

/** The replicas of a server, by partition ID. */
type ServerScan = ReadonlyMap<number, ReplicaOffsets>;

/**
 * @param group undefined selects all groups
 * @param retryMs for how long the partitions that are not covered are tried again
 */
export async function scanOffsets(
  node: LocalNode,
  entries: readonly CatalogueEntry[],
  group: string | undefined,
  retryMs: number,
  kind: ScanKind = "scan",
): Promise<OffsetScan> {
  const { catalogue, clock } = node;
  const endMs = clock.monotonicMs() + retryMs;
  const covered: OffsetScan["covered"][number][] = [];
  for (let open = entries; ; await pause(clock, RETRY_MS)) {
    const scans = await scanServers(node, open, group, kind);
    const isLast = clock.monotonicMs() >= endMs;
    // Meanwhile, a partition may have been deleted or moved.
    const current = open.flatMap(({ id }) => catalogue.state.byId(id) ?? []);
    open = current.filter((entry) => {
      const replica = coverOf(node, entry, scans, isLast && retryMs > 0);
      if (replica !== undefined) covered.push({ entry, replica });
      return replica === undefined;
    });
    if (open.length === 0 || isLast) return { covered, missed: open };
  }
}

/** The report that covers a partition, if there is one. @param hasWaited an election would have ended by now */
function coverOf(
  { directory }: LocalNode,
  entry: CatalogueEntry,
  scans: ReadonlyMap<string, ServerScan>,
  hasWaited: boolean,
): ReplicaOffsets | undefined {
  const replicaOn = (nodeId: string) => scans.get(nodeId)?.get(entry.id);
  const voters = entry.replicas.filter(({ role }) => role === "voter");
  const isMajority = (counts: (nodeId: string) => boolean) =>
    2 * voters.filter(({ nodeId }) => counts(nodeId)).length > voters.length;
  const replicas = holdersOf(entry).flatMap((nodeId) => replicaOn(nodeId) ?? []);
  const termMax = Math.max(...replicas.map(({ term }) => term));
  const leader = replicas.find(({ isLeader, term }) => isLeader && term === termMax);
  if (leader !== undefined && isMajority((nodeId) => scans.has(nodeId))) return leader;
  if (replicas.some(({ hasOffsets }) => hasOffsets)) return undefined;
  const [longest] = replicas.sort((left, right) => right.nextOffset - left.nextOffset);
  if (isMajority((nodeId) => replicaOn(nodeId)?.isApplied === true)) return longest;
  const canElect = !hasWaited && isMajority((nodeId) => directory.isUp(nodeId) !== false);
  return canElect ? undefined : longest;
}

/** By node ID. A server that does not respond is left out. */
async function scanServers(
  node: LocalNode,
  entries: readonly CatalogueEntry[],
  group: string | undefined,
  kind: ScanKind,
): Promise<ReadonlyMap<string, ServerScan>> {
  const partitionIds =
    entries.length > NAMED_PARTITIONS_MAX ? undefined : entries.map(({ id }) => id);
  const nodeIds = [...new Set(entries.flatMap(holdersOf))];
  const scans = new Map<string, ServerScan>();
  await Promise.all(
    nodeIds.map(async (nodeId) => {
      if (node.directory.isUp(nodeId) === false) return;
      const scan = await scanServer(node, nodeId, kind, { group, partitionIds });
      if (scan !== undefined) scans.set(nodeId, scan);
    }),
  );
  return scans;
}

async function scanServer(
  node: LocalNode,
  nodeId: string,
  kind: ScanKind,
  selection: Omit<RequestOf<"scan">, "firstId">,
): Promise<ServerScan | undefined> {
  const replicas = new Map<number, ReplicaOffsets>();
  for (let firstId: number | undefined = 0; firstId !== undefined;) {
    const request: RequestOf<"scan"> = { ...selection, firstId };
    const page = await callServer(node, nodeId, kind, request);
    if (page instanceof ProglogError) return undefined;
    for (const replica of page.replicas) replicas.set(replica.partitionId, replica);
    firstId = page.nextId;
  }
  return replicas;
}
