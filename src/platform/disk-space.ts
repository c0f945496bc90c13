import type { StatsFs } from "node:fs";

type Counts = Pick<StatsFs, "bavail" | "blocks" | "bsize"> & Partial<Pick<StatsFs, "frsize">>;

/**
 * Converts the result of `statfs` to bytes. Its counts are in units of `frsize`, which older runtimes lack. `bsize` is the
 * preferred size of a transfer, which on virtiofs is 256 times as large.
 */
export function spaceOf({ bavail, blocks, bsize, frsize }: Counts) {
  const unitBytes = frsize || bsize;
  return { freeBytes: bavail * unitBytes, totalBytes: blocks * unitBytes };
}
