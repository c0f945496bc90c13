import type { Stats } from "node:fs";
import { readFile, stat } from "node:fs/promises";
import { QUOTAS } from "./thread-pool.ts";

/** The file that is read if no other is named. Windows has none, because every user can create `C:\etc`. */
export const DEFAULT_SETTINGS_FILE =
  process.platform === "win32" ? undefined : "/etc/proglog/proglog.toml";

/** Reads a file with settings, certificates or secrets. Such files are often on a mount that can hang. */
export function readSettingsFile(path: string): Promise<Buffer> {
  return QUOTAS.settings.run(path, () => readFile(path));
}

export function statSettingsFile(path: string): Promise<Stats> {
  return QUOTAS.settings.run(path, () => stat(path));
}
