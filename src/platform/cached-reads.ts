/// <reference path="../../node_modules/bun-types/ffi.d.ts" />
/*
 * Small reads from the page cache on the main thread, for Bun on Linux. The way through the thread pool costs many times
 * as much as such a read. With RWF_NOWAIT, the kernel refuses a read of data that is not cached (ADR 48).
 */
import { KIB } from "../base/units.ts";
import { libcPath } from "./libc.ts";

/** Whoever reads more also processes more, and should let other work run in between. */
const READ_BYTES_MAX = 8 * KIB;

/** Further reads use the thread pool, so that a loop of reads cannot keep the event loop from its next turn. */
const TURN_READS_MAX = 128;

/** After a refusal, this many reads use the thread pool. A miss starts readahead, which blocks if the disk's queue is full. */
const SKIPPED_READS = 1_000;

const RWF_NOWAIT = 8;

type Read = (fd: number, target: Uint8Array, at: number) => number;

let read: Read | "unloaded" | "unavailable" =
  process.platform === "linux" ? "unloaded" : "unavailable";
let turnReadCount = 0;
let skipCount = 0;

/** @returns false unless it has filled `target`. An ordinary read then finds the reason: a miss, the end, or an error */
export function tryCachedRead(fd: number, target: Uint8Array, at: number): boolean {
  if (target.length === 0 || target.length > READ_BYTES_MAX) return false;
  if (read === "unloaded") void load();
  if (typeof read === "string" || turnReadCount === TURN_READS_MAX) return false;
  if (skipCount > 0) {
    skipCount -= 1;
    return false;
  }
  if (turnReadCount === 0) setImmediate(endTurn);
  turnReadCount += 1;
  const count = read(fd, target, at);
  if (count < 0) skipCount = SKIPPED_READS;
  return count === target.length;
}

function endTurn(): void {
  turnReadCount = 0;
}

async function load(): Promise<void> {
  read = "unavailable";
  try {
    const { dlopen, FFIType, ptr } = await import("bun:ffi");
    const { preadv2 } = dlopen(libcPath(), {
      preadv2: { args: ["i32", "ptr", "i32", FFIType.i64_fast, "i32"], returns: "i32" },
    }).symbols;
    // A `struct iovec`, on the little-endian 64-bit processors that Bun supports.
    const vector = new Uint32Array(new ArrayBuffer(16));
    read = (fd, target, at) => {
      const address = ptr(target);
      vector[0] = address % 2 ** 32;
      vector[1] = Math.floor(address / 2 ** 32);
      vector[2] = target.length;
      return preadv2(fd, vector, 1, at, RWF_NOWAIT);
    };
  } catch {
    // musl has this function only from version 1.2.5 on.
  }
}
