/* Decides whether an archive has the tokens and grants that protected its records. */

import { type FoundList, findList, lastClusterSequence } from "./cluster-archive.ts";
import { lastReceipt, wasListOpen } from "./list-receipts.ts";
import { archivedTopics } from "./restore.ts";
import type { ArchiveStore } from "./store.ts";

export interface ArchivedAccess extends FoundList {
  /** Why the archive may lack tokens and grants, as a clause. Undefined: it has them, or shows that there were none. */
  readonly lack: string | undefined;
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
): Promise<string | undefined> {
  if (damage !== undefined) {
    const sequence = Math.max(
      await lastReceipt(store, clusterId),
      await lastClusterSequence(store, clusterId),
    );
    if (!(await wasListOpen(store, clusterId, sequence)))
      return "the newest list of tokens and grants is damaged or missing";
  } else if (cluster?.access !== undefined) return undefined;
  const topics = await archivedTopics(store, clusterId);
  if (topics.some(({ state }) => state?.guarded === true))
    return "the archived cluster had tokens or grants, but the archive has no list of them";
  if (cluster !== undefined || damage !== undefined) return undefined;
  // A topic without a complete backup cannot be restored.
  if (topics.every(({ state }) => state === undefined || state.guarded === false)) return undefined;
  return "the archive has no list of tokens and grants, and does not show whether the archived cluster had any";
}
