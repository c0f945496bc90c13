/* The *relatives* of a partition are the others that have inherited records from the same parent (ADR 109). */

import { topicOfName } from "../../base/partitions.ts";
import type { CatalogueEntry } from "../../metadata/catalogue-topics.ts";
import { placeOn } from "../../metadata/members.ts";
import { splitCountOf } from "../../topics/state/splits.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";

/** A partition, and the growth of its topic from one number of partitions to another. */
interface Growth {
  readonly partitionId: number;
  readonly countBefore: number;
  readonly count: number;
}

/** The partition and its relatives. @returns undefined unless the topic has `count` partitions in the catalogue here */
export function familyOf(
  { catalogue: { state } }: LocalNode,
  { partitionId, countBefore, count }: Growth,
): CatalogueEntry[] | undefined {
  const all = state.partitionsOf(topicOfName(state.byId(partitionId)?.name ?? ""));
  if (all.length !== count) return undefined;
  const parent = all.findIndex(({ id }) => id === partitionId) % countBefore;
  return all.filter((_, partition) => partition % countBefore === parent);
}

/**
 * See `CleanerHost.relativesEnd`. A child commits its pruning only when a majority of its replicas have its records, so the parent's
 * copy is not needed after that.
 */
export function relativesEndOf(node: LocalNode, replica: LocalReplica): number | undefined {
  const split = replica.machine.state.lineage?.splits.at(-1);
  const family = split && familyOf(node, { ...split, partitionId: replica.entry.id });
  if (split === undefined || family === undefined) return undefined;
  let end = Number.POSITIVE_INFINITY;
  for (const entry of family) {
    if (placeOn(entry, node.server.nodeId) === undefined) continue;
    const machine = node.replicas.get(entry.id)?.machine;
    const lineage = machine?.state.lineage;
    if (splitCountOf(lineage) !== split.count || lineage?.isPruned !== true) return undefined;
    if (machine?.state.groups.needsForeignRecords) return undefined;
    if (machine?.divider.isDue) end = Math.min(end, machine.divider.endOffset);
  }
  return end;
}
