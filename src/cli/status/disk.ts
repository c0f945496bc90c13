import { randomUUID } from "node:crypto";
import { statfs } from "node:fs/promises";
import { toPosition } from "../../base/units.ts";
import { diskFileSystem } from "../../platform/disk-file-system.ts";
import { spaceOf } from "../../platform/disk-space.ts";

/** As large as a small batch in the journal. */
const WRITE_BYTES = 4_096;

/** The file is written over and over, as the journal's are. */
const FILE_WRITES = 64;

/** Where a kind of file system differs from a local disk, and what to do about it. */
interface FileSystemLimit {
  readonly isLoss: boolean;
  readonly what: string;
  readonly fix: string;
}

const NETWORK: FileSystemLimit = {
  isLoss: false,
  what: "this is a network file system, so every fsync takes a round trip, and locking the data directory depends on the mount options",
  fix: "Use a local disk, or read the notes on NFS in docs/operations/one-server.md.",
};

const COPY_ON_WRITE: FileSystemLimit = {
  isLoss: false,
  what: "this is a copy-on-write file system, so even overwriting or deleting a file can fail when it is full",
  fix: "Keep a few GiB free, and set an alert on free space.",
};

const MEMORY: FileSystemLimit = {
  isLoss: true,
  what: "this file system is held in memory, so all data is lost when the machine restarts",
  fix: "Move the data directory to a persistent disk.",
};

const CONTAINER: FileSystemLimit = {
  isLoss: true,
  what: "this is the container's writable layer, which is deleted with the container",
  fix: "Mount a volume at the data directory.",
};

const USER_SPACE: FileSystemLimit = {
  isLoss: false,
  what: "this is a user-space file system, so an fsync may not reach the disk",
  fix: "Use a local disk, or confirm that the file system honors fsync.",
};

/** By their magic numbers, which Linux gives in `statfs`. */
const FILE_SYSTEMS: Readonly<Record<number, readonly [name: string, limit?: FileSystemLimit]>> = {
  61267: ["ext4"],
  1481003842: ["xfs"],
  4076150800: ["f2fs"],
  2435016766: ["btrfs", COPY_ON_WRITE],
  801189825: ["zfs", COPY_ON_WRITE],
  3393526350: ["bcachefs", COPY_ON_WRITE],
  26985: ["nfs", NETWORK],
  4283649346: ["cifs", NETWORK],
  4266872130: ["smb", NETWORK],
  16914836: ["tmpfs", MEMORY],
  2035054128: ["overlayfs", CONTAINER],
  1702057286: ["fuse", USER_SPACE],
};

export async function readDisk(dir: string) {
  const stats = await statfs(dir);
  const { type, files, ffree } = stats;
  // Some runtimes give the number with a sign.
  const kind = type >>> 0;
  const isLinux = process.platform === "linux";
  const [name, limit] = (isLinux ? FILE_SYSTEMS[kind] : undefined) ?? [];
  return {
    /** `ext4`; its number in hex when it is not known, `unknown` where the system does not say. */
    fileSystem: name ?? (isLinux ? `0x${kind.toString(16)}` : "unknown"),
    limit,
    ...spaceOf(stats),
    /** Files that can still be made; undefined where there is no such limit. */
    freeFiles: files === 0 ? undefined : ffree,
  };
}

/** @param share 0 to 1 @param sorted ascending */
export function percentile(sorted: readonly number[], share: number): number {
  return sorted[Math.min(sorted.length - 1, Math.ceil(sorted.length * share) - 1)] ?? 0;
}

/**
 * Measures syncs: writes 4 KiB over a part of a file and waits until the disk has it, again and again. The file is
 * removed. Rejects with the platform's own error.
 *
 * @param forMs how long, but for the last one
 * @returns milliseconds of each, ascending
 */
export async function measureSyncs(
  dir: string,
  forMs: number,
  signal: AbortSignal,
): Promise<readonly number[]> {
  const fs = diskFileSystem(dir);
  const name = `.proglog-sync-${randomUUID()}`;
  const file = await fs.open(name, { mode: "create-new" });
  const took: number[] = [];
  try {
    await file.write([new Uint8Array(WRITE_BYTES * FILE_WRITES)], toPosition(0));
    await file.sync();
    const block = new Uint8Array(WRITE_BYTES).fill(1);
    const endMs = performance.now() + forMs;
    while (performance.now() < endMs && !signal.aborted) {
      const startMs = performance.now();
      const at = toPosition((took.length % FILE_WRITES) * WRITE_BYTES);
      await file.write([block], at);
      await file.sync();
      took.push(performance.now() - startMs);
    }
  } finally {
    await file.close();
    await fs.remove(name);
  }
  return took.sort((left, right) => left - right);
}

/** `0.41ms`, `12ms`: three digits are more than such a measurement has. */
export function printMs(ms: number): string {
  return `${ms < 10 ? ms.toFixed(2) : Math.round(ms)}ms`;
}
