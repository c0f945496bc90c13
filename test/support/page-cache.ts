import { execFileSync } from "node:child_process";
import { statfsSync } from "node:fs";

/** ext4, XFS and btrfs. */
const TYPES_WITH_NOWAIT = [0xef53, 0x58465342, 0x9123683e];

/** Whether `File.tryRead` must be able to read cached files in this directory. */
export function canReadPageCache(dir: string): boolean {
  return process.platform === "linux" && TYPES_WITH_NOWAIT.includes(statfsSync(dir).type >>> 0);
}

/** Removes a file from the page cache of Linux. */
export function evict(path: string): void {
  execFileSync("dd", [
    `of=${path}`,
    "oflag=nocache",
    "conv=notrunc,fdatasync",
    "count=0",
    "status=none",
  ]);
}
