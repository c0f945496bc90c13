/** Controls the latency of a server's disk, through the program in `disk/`. */
import assert from "node:assert/strict";
import { renameSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Host } from "./testbed.ts";

export const DISK_PROGRAM = "pauses/disk";
export const SLOW_SYNC_MS = 500;

type Operation = "sync" | "read";

export function delayDisk({ dir }: Host, operation: Operation, delayMs: number): void {
  const stem = join(dir, operation);
  writeFileSync(`${stem}.count`, "");
  writeFileSync(`${stem}.next`, `${delayMs}ms`);
  renameSync(`${stem}.next`, `${stem}.delay`);
}

/** Guards against a measurement in which the server bypassed the delay. */
export function assertDelayed({ dir }: Host, operation: Operation, countMin = 1): void {
  const { size } = statSync(join(dir, `${operation}.count`));
  assert(
    size >= countMin,
    `Only ${size} ${operation}s were delayed, instead of ${countMin} or more`,
  );
}
