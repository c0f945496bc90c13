/*
 * Evidence that a cluster has saved a list of topics and tokens. Without it, an archive that has lost its newest list would
 * look like an older one, with revoked tokens or with none (ADR 64).
 */

import { bytesEqual, encodeText } from "../../base/bytes.ts";
import type { ArchiveStore } from "../stores/store.ts";
import { readObject, unlessDamaged } from "./damaged-objects.ts";
import { padded } from "./heads.ts";
import { putVersion, versionsOf } from "./status-objects.ts";

const [GUARDED, OPEN] = [encodeText("guarded\n"), encodeText("open\n")];

/** Outside the directory of the lists, so that it survives the loss of that directory. */
function receiptKey(clusterId: string): string {
  return `${clusterId}/listed`;
}

/** To be called after the list with this sequence has been written. */
export async function putReceipt(
  store: ArchiveStore,
  clusterId: string,
  sequence: number,
  hasAccess: boolean,
): Promise<void> {
  await putVersion(store, receiptKey(clusterId), hasAccess ? GUARDED : OPEN, sequence);
}

/** The highest sequence of a list that has a receipt; 0 if there is none. */
export async function lastReceipt(store: ArchiveStore, clusterId: string): Promise<number> {
  return (await versionsOf(store, receiptKey(clusterId))).at(-1)?.number ?? 0;
}

/** True if an intact receipt says that this list had neither tokens nor grants. */
export async function wasListOpen(
  store: ArchiveStore,
  clusterId: string,
  sequence: number,
): Promise<boolean> {
  const bytes = await unlessDamaged(
    readObject(store, `${receiptKey(clusterId)}-${padded(sequence)}`),
  );
  return bytes !== undefined && bytesEqual(bytes, OPEN);
}

/** Objects that only a continuous archive or a backup of everything writes. Both also save a list. */
const LIST_EVIDENCE = /^(cluster\/|identity(-\d+)?$|visit-|topics\/\d+\/deleted\/)/;

/** For an archive without lists or receipts: whether its other objects show that it had a list. */
export async function shouldHaveList(store: ArchiveStore, clusterId: string): Promise<boolean> {
  const root = `${clusterId}/`;
  for await (const { key } of store.list(root))
    if (LIST_EVIDENCE.test(key.slice(root.length))) return true;
  return false;
}
