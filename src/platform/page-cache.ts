/// <reference path="../../node_modules/bun-types/ffi.d.ts" />
import { KIB } from "../base/units.ts";
import { libcPath } from "./libc.ts";
import { IS_BUN } from "./runtime.ts";

const RWF_NOWAIT = 8;

/** A larger read costs more than the way through the thread pool. */
const READ_BYTES_MAX = 64 * KIB;

const iovec = new Uint32Array(new ArrayBuffer(16));

type Read = (fd: number, target: Uint8Array, start: number, length: number, at: number) => number;

let read: Read | "unavailable" | undefined;

function load(): Read | "unavailable" {
  if (!IS_BUN || process.platform !== "linux") return "unavailable";
  try {
    const { dlopen, ptr } = process.getBuiltinModule("bun:ffi") as typeof import("bun:ffi");
    const { preadv2 } = dlopen(libcPath(), {
      preadv2: { args: ["i32", "ptr", "i32", "i64", "i32"], returns: "i32" },
    }).symbols;
    const iovecAt = ptr(iovec);
    return (fd, target, start, length, at) => {
      const address = ptr(target, start);
      iovec[0] = address >>> 0;
      iovec[1] = Math.floor(address / 2 ** 32);
      iovec[2] = length;
      return preadv2(fd, iovecAt, 1, at, RWF_NOWAIT);
    };
  } catch {
    return "unavailable";
  }
}

/** See `File.tryRead`. */
export function readCached(
  fd: number,
  target: Uint8Array,
  start: number,
  length: number,
  at: number,
): boolean {
  read ??= load();
  if (read === "unavailable" || length === 0 || length > READ_BYTES_MAX) return false;
  if (start + length > target.length) return false;
  return read(fd, target, start, length, at) === length;
}
