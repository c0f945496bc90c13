import { randomBytes } from "node:crypto";
import { realpathSync } from "node:fs";
import { access, constants, unlink } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import type { DatabaseSync } from "node:sqlite";
import { messageOf } from "../base/errors.ts";
import type { FileLock } from "./file-system.ts";
import { LoadError } from "./platform-errors.ts";

/** Keeps databases from being collected, which would close them and release their locks. */
const HELD = new Set<DatabaseSync>();

/** Longest time that {@link isFileLocked} of another process keeps this one from locking the file. */
const LOOK_MS = 300;

/**
 * Has the system lock a file, which stays empty.
 *
 * By SQLite, which every runtime has and which knows how each system locks files: no runtime has a call for
 * it. A transaction that is never committed writes nothing. On POSIX the lock is lost when this process opens
 * and closes the file in any other way.
 *
 * @returns "taken": another process has it; "unsupported": the file system has no locks
 * @throws the platform's error when the file may not be written to
 */
export async function lockFile(path: string): Promise<FileLock | "taken" | "unsupported"> {
  await access(path, constants.R_OK | constants.W_OK);
  const found = tryLock(path);
  if (found !== "taken") return found;
  // A file system without locks may give the same error. A new file is locked by nobody, so it tells which.
  const unknown = `${path}.${randomBytes(8).toString("hex")}`;
  const own = tryLock(unknown);
  if (typeof own === "object") own.release();
  await unlink(unknown).catch(() => undefined);
  return typeof own === "object" ? "taken" : "unsupported";
}

/** Releases all locks of this thread, when it ends and the process does not. */
export function releaseLocks(): void {
  for (const database of HELD) database.close();
  HELD.clear();
}

/** True when a process has locked the file by {@link lockFile}. Changes nothing. */
export async function isFileLocked(path: string): Promise<boolean> {
  let database: DatabaseSync | undefined;
  try {
    await access(path, constants.R_OK);
    database = openDatabase(path, true);
    database.exec("SELECT 1 FROM sqlite_schema");
    return false;
  } catch (error) {
    if (error instanceof LoadError) throw error;
    return isBusy(error);
  } finally {
    database?.close();
  }
}

function tryLock(path: string): FileLock | "taken" | "unsupported" {
  const database = openDatabase(path, false);
  try {
    database.exec(
      `PRAGMA busy_timeout = ${LOOK_MS}; PRAGMA journal_mode = MEMORY; BEGIN EXCLUSIVE`,
    );
    HELD.add(database);
    return {
      release: () => {
        if (HELD.delete(database)) database.close();
      },
    };
  } catch (error) {
    database.close();
    if (isBusy(error)) return "taken";
    if (/disk I\/O error/.test(messageOf(error))) return "unsupported";
    throw error;
  }
}

function openDatabase(path: string, readOnly: boolean): DatabaseSync {
  const sqlite = process.getBuiltinModule("node:sqlite");
  if (sqlite === undefined) {
    const advice = "Use the executable, or a build of Node.js in which SQLite is enabled";
    throw new LoadError(
      "node:sqlite, which locks the data directory",
      advice,
      "the runtime lacks it",
    );
  }
  // Deno refuses a path that has a symbolic link.
  return new sqlite.DatabaseSync(join(realpathSync(dirname(path)), basename(path)), { readOnly });
}

/** Recognised by SQLite's message, since each runtime has another code for it. */
function isBusy(error: unknown): boolean {
  return /database is locked/.test(messageOf(error));
}
