import { Journal } from "../../journal/journal.ts";
import { type DirectoryLock, lockDirectory } from "../../storage/directory-lock.ts";
import { LocalServer } from "../local-server.ts";
import { ALONE, type NodeOptions, type NodeSettings } from "../node-options.ts";
import { Reserve } from "./reserve.ts";
import { UnsyncedMark } from "./unsynced-mark.ts";

/** The data directory while this process holds it: locked, with its identity read and its journal open. */
export interface DataDirectory {
  readonly lock: DirectoryLock;
  readonly reserve: Reserve;
  readonly server: LocalServer;
  readonly unsynced: UnsyncedMark;
  readonly journal: Journal;
}

/**
 * @param onFailure called when the disk fails afterwards
 * @throws DATA_DIR_LOCKED, DATA_DIR_INVALID, JOURNAL_CORRUPT, DISK_FULL, DISK_FAILED
 */
export async function openDataDirectory(
  options: NodeOptions,
  { sync, journalFileBytes: fileBytes }: NodeSettings,
  onFailure: (error: unknown) => void,
): Promise<DataDirectory> {
  const { fs, clock, random, logger, identity, isAlive, cluster = ALONE } = options;
  const reserve = new Reserve(fs, random);
  const lock = await reserve.orWithAll(() => lockDirectory(fs, identity, isAlive));
  if (!lock.isSure) {
    logger.warn(
      "The file system of the data directory does not support locks; make sure that no other machine or container uses the directory",
    );
  }
  try {
    const server = await LocalServer.open(fs, random, clock.wallUs(), cluster);
    const unsynced = await reserve.orWithAll(() => UnsyncedMark.open(fs, identity.bootId, sync));
    if (unsynced.mayHaveLost) {
      logger.warn(
        "The machine stopped before data was synced to disk; recently acknowledged records may be missing here and are recovered from other replicas, if any",
      );
    }
    const journalOptions = { fs, clock, random, logger, fileBytes, sync, reserve, onFailure };
    const journal = await reserve.orWithAll(() => Journal.open(journalOptions));
    // Everything that the previous process has written is synced now.
    if (!unsynced.mayHaveLost) await unsynced.settle();
    return { lock, reserve, server, unsynced, journal };
  } catch (error) {
    await lock.release().catch(() => {});
    throw error;
  }
}
