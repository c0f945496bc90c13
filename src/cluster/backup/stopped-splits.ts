/* Reads the data directory of a server that has stopped during a split (ADR 109), so that each record is in one partition. */

import { isMalformed } from "../../base/bytes.ts";
import { hasReason } from "../../base/errors.ts";
import type { Journal } from "../../journal/journal.ts";
import type { CatalogueEntry } from "../../metadata/catalogue-topics.ts";
import { ENTRY_COMMAND } from "../../raft/entries.ts";
import { decodeEntry } from "../../topics/state/commands.ts";
import { splitCountOf } from "../../topics/state/splits.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import { splitOfChild } from "../replicas/seeds.ts";

/** Creates the children whose seeds are on this server, as a start does. */
export async function createChildren(node: LocalNode, entries: readonly CatalogueEntry[]) {
  const { replicas } = node;
  for (const entry of entries.toSorted((left, right) => left.id - right.id)) {
    const parent = parentOf(node, entry);
    if (parent === undefined || replicas.isHere(entry.id)) continue;
    await parent.machine.whenSeeded;
    if (isUnborn(node, entry)) continue;
    await replicas.settle(entry.id).catch((error) => {
      // The replica is set aside, and reported as missing.
      if (!hasReason(error, "STORE_CORRUPT")) throw error;
    });
  }
}

/** Whether this is a child whose parent here has not split, and so has all of its records. */
export function isUnborn(node: LocalNode, entry: CatalogueEntry): boolean {
  const { count = 0 } = splitOfChild(entry) ?? {};
  const parent = parentOf(node, entry);
  if (parent === undefined || parent.raft.appliedIndex === 0) return false;
  return splitCountOf(parent.machine.state.lineage) < count;
}

function parentOf({ catalogue, replicas }: LocalNode, entry: CatalogueEntry) {
  const split = splitOfChild(entry);
  const parent = split && catalogue.state.partitionsOf(split.topic)[split.parent];
  return parent && replicas.get(parent.id);
}

/** The first entry beyond the commit index that splits the partition. It would hide records whose children cannot be created. */
export async function findSplitIndex(
  journal: Journal,
  { checkpointer, raft, machine }: LocalReplica,
): Promise<number | undefined> {
  const count = machine.state.settings.partitions ?? 1;
  for await (const entry of journal.entries(checkpointer.replicaId, raft.appliedIndex + 1)) {
    try {
      const [command] = entry.kind === ENTRY_COMMAND ? decodeEntry(entry.payload).commands : [];
      if (command?.kind === "split" && command.count > count) return entry.index;
    } catch (error) {
      // Applying the entry skips or reports it.
      if (!isMalformed(error)) throw error;
    }
  }
  return undefined;
}
