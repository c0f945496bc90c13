/** Measures what the disk itself can do, as a reference for the rate of a server that syncs. */
import { randomBytes } from "node:crypto";
import { closeSync, fdatasyncSync, openSync, rmSync, writeSync } from "node:fs";
import { join } from "node:path";

const WRITE_BYTES = 2 ** 20;

/** Writes that many random bytes to a new file in `dir`, syncs it once, and removes it. @returns the seconds until the sync ended */
export function timePlainWrite(dir: string, byteCount: number): number {
  const path = join(dir, "plain-write");
  const bytes = randomBytes(WRITE_BYTES);
  const file = openSync(path, "wx");
  try {
    const startMs = performance.now();
    for (let left = Math.ceil(byteCount); left > 0;)
      left -= writeSync(file, bytes, 0, Math.min(left, WRITE_BYTES));
    fdatasyncSync(file);
    return (performance.now() - startMs) / 1_000;
  } finally {
    closeSync(file);
    rmSync(path);
  }
}
