import { hasReason } from "../../base/errors.ts";
import type { DeletionCause } from "../../topics/records/deletion-cause.ts";
import { encodeRecords, SERVER_WRITER } from "../../topics/records/record.ts";
import { DELETED_LABEL } from "../../topics/records/stream-keys.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";

/**
 * Appends a tombstone for each key.
 * @param cause needs feature level 26
 * @returns false if it has appended none, because one of the keys may have a record from `since` on
 * @throws as `Partition.produce`
 */
export async function deleteKeys(
  { handle }: LocalReplica,
  keys: readonly Uint8Array[],
  since: number,
  cause?: DeletionCause,
): Promise<boolean> {
  if (keys.length === 0) return true;
  const records = encodeRecords(
    keys.map((key) => ({ key, label: DELETED_LABEL, isTombstone: true, cause })),
  );
  try {
    await handle.produce(
      { records, unchanged: { keys, since } },
      { sender: { writer: SERVER_WRITER }, usesHeadroom: true },
    );
    return true;
  } catch (thrown) {
    if (hasReason(thrown, "KEY_CHANGED") || hasReason(thrown, "CONDITION_EXPIRED")) return false;
    throw thrown;
  }
}
