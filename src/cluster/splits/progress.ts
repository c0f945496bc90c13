/* What remains to be done for the last split of a partition (ADR 109). */

import { partitionName } from "../../base/partitions.ts";
import type { CatalogueEntry } from "../../metadata/catalogue-topics.ts";
import { placeOn } from "../../metadata/members.ts";
import type { PartitionMachine } from "../../topics/replica/partition-machine.ts";
import { splitCountOf } from "../../topics/state/splits.ts";
import type { SplitStatus } from "../cluster-view.ts";
import type { LocalNode } from "../local-node.ts";
import { callReplicas } from "../peers/replica-calls.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";

/** The work that a replica has left. This is the only definition of an unfinished split. */
export function splitWorkOf({ divider, state }: PartitionMachine) {
  const isPruning = state.lineage?.isPruned === false;
  let awaitedCount = state.splitTransactions.unfinishedCount;
  for (const { state: group } of state.groups.all()) {
    const { handover } = group;
    // A child's frozen jobs count in the parent, which keeps them until every child has their outcomes.
    if (handover?.isFrozen === false) awaitedCount += handover.running.size + handover.ended.size;
  }
  const pendingBytes = divider.remainingBytes;
  const isDone =
    !isPruning && awaitedCount === 0 && !state.groups.hasHandover && pendingBytes === 0;
  return { isPruning, awaitedCount, pendingBytes, isDone };
}

/** The bytes that the replica here has yet to rewrite; undefined unless it has the split to `count` partitions. */
export function pendingBytesOf(
  { replicas }: LocalNode,
  { partitionId, count }: { readonly partitionId: number; readonly count: number },
): number | undefined {
  const machine = replicas.get(partitionId)?.machine;
  const hasSplit = splitCountOf(machine?.state.lineage) === count;
  return machine && hasSplit ? splitWorkOf(machine).pendingBytes : undefined;
}

/** Asks the partition's other replicas. @returns undefined if its last split has finished, or it has had none */
export async function splitStatusOf(
  node: LocalNode,
  { entry, machine }: LocalReplica,
): Promise<SplitStatus | undefined> {
  const { isSplitUnfinished, lineage } = machine.state;
  if (!isSplitUnfinished) return undefined;
  const asked = { partitionId: entry.id, count: splitCountOf(lineage) };
  const places = node.catalogue.state.byId(entry.id)?.replicas ?? [];
  const ask = async (nodeId: string) => {
    if (nodeId === node.server.nodeId) return pendingBytesOf(node, asked);
    if (node.directory.isUp(nodeId) === false) return undefined;
    const asking = callReplicas(node.peers, { nodeId, signal: undefined }, "splitProgress", asked);
    return await asking.catch(node.errors.tolerate("attempt"));
  };
  const replicas = await Promise.all(
    places.map(async ({ nodeId }) => ({ nodeId, pendingBytes: await ask(nodeId) })),
  );
  const { isPruning, awaitedCount } = splitWorkOf(machine);
  return { isPruning, awaitedCount, replicas: replicas.filter((one) => one.pendingBytes !== 0) };
}

/** Whether the replica here has not applied a split, or this server has not created one of the children that begin here. */
export function isSplitHeldUp(node: LocalNode, replica: LocalReplica): boolean {
  if (replica.handle.splitGate.isClosed) return true;
  return childrenHere(node, replica).some(({ id }) => !node.replicas.isHere(id));
}

/** Whether a majority of a child's replicas may still lack its records. Its first commit shows that they have them. */
export function hasNewbornChild(node: LocalNode, replica: LocalReplica): boolean {
  const { isSplitUnfinished, lineage } = replica.machine.state;
  if (!isSplitUnfinished) return false;
  return childrenHere(node, replica).some(({ id }) => {
    const appliedIndex = node.replicas.get(id)?.raft.appliedIndex ?? 0;
    return appliedIndex <= (lineage?.raftIndex ?? 0) && node.replicas.damage(id) === undefined;
  });
}

/** The partition's children by the last split that are placed on this server. */
function childrenHere(
  { catalogue, server }: LocalNode,
  { handle: { partition, splitGate } }: LocalReplica,
): CatalogueEntry[] {
  const countBefore = partition?.topic.generations?.at(-2)?.partitionCount ?? 0;
  if (partition === undefined || !splitGate.hasSplit || partition.index >= countBefore) return [];
  const children: CatalogueEntry[] = [];
  for (let at = partition.index + countBefore; at < splitGate.partitionCount; at += countBefore) {
    const child = catalogue.state.get(partitionName(partition.topic.name, at));
    if (child && placeOn(child, server.nodeId)) children.push(child);
  }
  return children;
}
