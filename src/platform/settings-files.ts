import type { Stats } from "node:fs";
import { readFile, stat } from "node:fs/promises";
import { QUOTAS } from "./thread-pool.ts";

/** Reads a file with settings, certificates or secrets. Such files are often on a mount that can hang. */
export function readSettingsFile(path: string): Promise<Buffer> {
  return QUOTAS.settings.run(path, () => readFile(path));
}

export function statSettingsFile(path: string): Promise<Stats> {
  return QUOTAS.settings.run(path, () => stat(path));
}
