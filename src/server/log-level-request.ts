import { rm } from "node:fs/promises";
import { join } from "node:path";
import { ifThere } from "../base/errors.ts";
import type { LogLevel } from "../observability/logger.ts";
import { diskFileSystem } from "../platform/disk-file-system.ts";
import { readSettingsFile } from "../platform/settings-files.ts";
import { writeAtomically } from "../storage/atomic-file.ts";

export const LOG_LEVELS = ["debug", "info", "warn", "error"] as const satisfies readonly LogLevel[];

/** In the data directory: the level that `proglog config log-level` asks for, until the server has taken it. */
export const LOG_LEVEL_FILE = "log-level";

/** Leaves a level for the server that uses the directory. It takes it at the next SIGHUP. */
export async function requestLogLevel(dataDir: string, level: LogLevel): Promise<void> {
  const fs = diskFileSystem(dataDir);
  await writeAtomically(fs, { dir: "", name: LOG_LEVEL_FILE }, Buffer.from(level));
}

/** Takes the level that was asked for, and removes the request; undefined when there is none. */
export async function takeLogLevel(dataDir: string): Promise<LogLevel | undefined> {
  const path = join(dataDir, LOG_LEVEL_FILE);
  const text = await ifThere(readSettingsFile(path).then(String));
  if (text === undefined) return undefined;
  await rm(path, { force: true });
  return LOG_LEVELS.find((level) => level === text.trim());
}
