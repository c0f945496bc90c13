import { SILENT_LOGGER } from "../../base/environment.ts";
import { Recovery } from "../../journal/recovery.ts";
import type { FileSystem } from "../../platform/file-system.ts";
import { ENTRY_COMMAND } from "../../raft/entries.ts";
import { decodeEntry } from "../../topics/state/commands.ts";

/**
 * Whether the journal of a data directory has transactional records of a partition. Nothing else shows them until the
 * checkpoint after the first one. @throws if the journal is missing or corrupt
 */
export async function hasJournalledTransaction(
  fs: FileSystem,
  partitionId: number,
): Promise<boolean> {
  const recovery = new Recovery(fs, SILENT_LOGGER, "read");
  await recovery.run();
  try {
    for await (const { kind, payload } of recovery.entriesOf(partitionId)) {
      const commands = kind === ENTRY_COMMAND ? decodeEntry(payload).commands : [];
      if (commands.some((one) => one.kind === "append" && one.transaction !== undefined))
        return true;
    }
    return false;
  } finally {
    await recovery.closeAll();
  }
}
