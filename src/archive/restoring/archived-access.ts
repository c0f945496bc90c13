/* Decides whether an archive has the tokens and grants that protected its records. */

import { archivedTopics } from "../format/archived-topics.ts";
import { type FoundList, findList, lastClusterSequence } from "../format/cluster-archive.ts";
import { lastReceipt, wasListOpen } from "../format/list-receipts.ts";
import type { ArchiveStore } from "../stores/store.ts";

export interface AccessLack {
  /** Why the archive may lack tokens and grants, as a clause. */
  readonly why: string;
  /** The archive shows that it should have them. Otherwise it may be intact, as a backup of named topics is. */
  readonly isLoss: boolean;
}

export interface ArchivedAccess extends FoundList {
  /** Undefined if the archive has the tokens and grants, or shows that there were none. */
  readonly lack: AccessLack | undefined;
}

/** @throws what the store throws */
export async function findAccess(store: ArchiveStore, clusterId: string): Promise<ArchivedAccess> {
  const found = await findList(store, clusterId);
  return { ...found, lack: await findLack(store, clusterId, found) };
}

async function findLack(
  store: ArchiveStore,
  clusterId: string,
  { cluster, damage }: FoundList,
): Promise<AccessLack | undefined> {
  if (damage !== undefined) {
    const sequence = Math.max(
      await lastReceipt(store, clusterId),
      await lastClusterSequence(store, clusterId),
    );
    if (!(await wasListOpen(store, clusterId, sequence)))
      return { why: "the newest list of tokens and grants is damaged or missing", isLoss: true };
  } else if (cluster?.access !== undefined) return undefined;
  // A topic without a complete backup cannot be restored.
  const states = (await archivedTopics(store, clusterId)).flatMap(({ state }) => state ?? []);
  const guarded = states.filter((state) => state.guarded === true);
  if (guarded.length > 0) {
    const why = "the archived cluster had tokens or grants, but the archive has no list of them";
    return { why, isLoss: guarded.some((state) => state.withoutList !== true) };
  }
  if (cluster !== undefined || damage !== undefined) return undefined;
  if (states.every((state) => state.guarded === false)) return undefined;
  const why =
    "the archive has no list of tokens and grants, and does not show whether the archived cluster had any";
  return { why, isLoss: false };
}
