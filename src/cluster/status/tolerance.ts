/*
 * How many servers and zones may still fail. Only a partition's leader knows its actual voters and which of them keep
 * up, so every server reports its own figure, and the cluster's is the lowest. Undefined stands for unknown.
 */
import type { FailureTolerance } from "../../base/failure-tolerance.ts";
import { CATALOGUE_PARTITION_ID } from "../../metadata/catalogue-state.ts";
import type { PartitionPlacement } from "../../metadata/members.ts";
import { toleratedLosses } from "../../metadata/tolerated-losses.ts";
import type { Behind, ServerReport } from "../cluster-view.ts";
import type { LocalNode } from "../local-node.ts";

/** Replicas that cannot vote although their server is up. Without `topicIds`, this applies to all of that server's. */
interface Outage {
  readonly nodeId: string;
  readonly topicIds: ReadonlySet<number> | undefined;
}

/**
 * The figure of one server. It assumes that the servers which are not known to be down are up.
 * @param behind the lagging followers of the partitions that it leads
 */
export function localTolerance(
  node: LocalNode,
  behind: readonly Behind[],
): FailureTolerance | undefined {
  // The replicas of idle partitions do not lag, even on a stalled disk.
  const stalled = node.catalogue.state
    .members()
    .filter(({ nodeId }) => node.fitness.isStalled(nodeId))
    .map(({ nodeId }) => ({ nodeId, topicIds: undefined }));
  return toleranceWith(node, [...behind.map(outageOfLag), ...stalled]);
}

/** @param reports by node ID. The result is unknown if this server is stale, or a working one has reported no figure */
export function clusterTolerance(
  node: LocalNode,
  reports: ReadonlyMap<string, ServerReport>,
): FailureTolerance | undefined {
  const outages: Outage[] = [];
  const figures: FailureTolerance[] = [];
  for (const { nodeId } of node.catalogue.state.members()) {
    if (node.directory.isUp(nodeId) === false) continue;
    const report = reports.get(nodeId);
    if (report?.isStale && nodeId !== node.server.nodeId) {
      outages.push({ nodeId, topicIds: undefined });
      continue;
    }
    if (report?.tolerance === undefined) return undefined;
    const { behind, disk, isReady, quarantined, tolerance } = report;
    figures.push(tolerance);
    outages.push(...behind.map(outageOfLag));
    if (!isReady || disk?.isFull) outages.push({ nodeId, topicIds: undefined });
    if (quarantined) outages.push(outageOf(nodeId, quarantined.topicIds, quarantined.count));
  }
  const combined = toleranceWith(node, outages);
  return combined && figures.reduce(lower, combined);
}

function outageOfLag({ nodeId, replicas, topicIds = [] }: Behind): Outage {
  return outageOf(nodeId, topicIds, replicas);
}

/** If not all affected partitions are named, any of them may be affected. */
function outageOf(nodeId: string, named: readonly number[], count: number): Outage {
  return { nodeId, topicIds: named.length < count ? undefined : new Set(named) };
}

function toleranceWith(node: LocalNode, outages: readonly Outage[]): FailureTolerance | undefined {
  const { catalogue, directory } = node;
  const members = catalogue.state.members();
  const up = members.filter(({ nodeId }) => directory.isUp(nodeId) !== false);
  const zonesOfUp = new Map(up.map(({ nodeId, zone }) => [nodeId, zone]));
  const hasZones = members.every(({ zone }) => zone !== "");
  const outagesByNode = Map.groupBy(outages, ({ nodeId }) => nodeId);
  const seen = new Set<string>();
  let lowest: FailureTolerance | undefined;
  const consider = (partitionId: number, placement: PartitionPlacement, limitedBy: string) => {
    const isOut = ({ topicIds }: Outage) => topicIds?.has(partitionId) ?? true;
    for (const voters of quorumsOf(node, partitionId, placement)) {
      const working = voters.filter(
        (id) => zonesOfUp.has(id) && !outagesByNode.get(id)?.some(isOut),
      );
      // Thousands of partitions usually share a few combinations of servers.
      const key = `${voters.length} ${working}`;
      if (seen.has(key)) continue;
      seen.add(key);
      const zones = working.map((nodeId) => zonesOfUp.get(nodeId) ?? "");
      const figure = {
        servers: toleratedLosses(working, voters.length),
        zones: hasZones ? toleratedLosses(zones, voters.length) : undefined,
        limitedBy,
      };
      lowest = lower(lowest ?? figure, figure);
    }
  };
  consider(CATALOGUE_PARTITION_ID, catalogue.state.cluster, "");
  for (const entry of catalogue.state.entries()) consider(entry.id, entry, entry.name);
  return lowest;
}

/** The sets of servers of which a partition needs a majority. Where another server leads, these are the planned voters. */
function quorumsOf(
  { directory, replicas }: LocalNode,
  partitionId: number,
  placement: PartitionPlacement,
): string[][] {
  const raft = replicas.checkpointer(partitionId)?.raft;
  if (!raft?.isLeaderReady)
    return [placement.replicas.filter(({ role }) => role === "voter").map(({ nodeId }) => nodeId)];
  return [raft.conf.voters, raft.conf.votersOutgoing]
    .filter((ids) => ids.length > 0)
    .map((ids) => ids.map((replicaId) => directory.nodeOf(partitionId, replicaId) ?? ""));
}

function lower(left: FailureTolerance, right: FailureTolerance): FailureTolerance {
  const zones =
    left.zones === undefined || right.zones === undefined
      ? undefined
      : Math.min(left.zones, right.zones);
  const order = right.servers - left.servers || (right.zones ?? 0) - (left.zones ?? 0);
  return { ...(order < 0 ? right : left), zones };
}
