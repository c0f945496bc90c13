/// <reference path="../../node_modules/bun-types/ffi.d.ts" />
import { libcPath } from "./libc.ts";
import { IS_BUN, IS_DENO, withoutWarnings } from "./runtime.ts";

/** System calls of Linux that `node:fs` lacks. They are made by number, because not every C library wraps them. */
export interface LinuxCalls {
  readonly pageBytes: number;
  /** `preadv2` with RWF_NOWAIT. The range must lie within `target`. @returns the bytes read, or -1 */
  readNow(fd: number, target: Uint8Array, start: number, length: number, at: number): number;
  /** `cachestat`. @returns how many pages of the range are in the page cache, or -1 */
  countCachedPages(fd: number, at: number, length: number): number;
  /** Sets O_NOATIME, which only the file's owner may. @returns whether it is set */
  keepAccessTime(fd: number): boolean;
}

const NUMBERS: Partial<Record<NodeJS.Architecture, { fcntl: number; preadv2: number }>> = {
  x64: { fcntl: 72, preadv2: 327 },
  arm64: { fcntl: 25, preadv2: 286 },
};
const CACHESTAT = 451;
const [RWF_NOWAIT, F_SETFL, O_NOATIME] = [8, 4, 0o1000000];

/** What differs between the runtimes. */
interface Binding {
  readonly pageBytes: number;
  syscall(number: number, a: number, b: number, c: number, d: number, e: number, f: number): number;
  /** Valid until other code runs, or as long as the array lives if it was made from an `ArrayBuffer`. */
  addressOf(bytes: Uint8Array): number;
}

/** Undefined on other systems, and where the runtime cannot call C. Deno would need a permission for it. */
export function loadLinuxCalls(): LinuxCalls | undefined {
  const numbers = NUMBERS[process.arch];
  if (process.platform !== "linux" || numbers === undefined || IS_DENO) return undefined;
  try {
    return callsOf(IS_BUN ? bindBun() : bindNode(), numbers.preadv2, numbers.fcntl);
  } catch {
    return undefined;
  }
}

function callsOf(binding: Binding, preadv2: number, fcntl: number): LinuxCalls {
  const { addressOf, pageBytes, syscall } = binding;
  // Two 64-bit arguments (an iovec or a cachestat_range), followed by the five 64-bit results of cachestat.
  const words = new Uint32Array(new ArrayBuffer(7 * 8));
  const address = addressOf(new Uint8Array(words.buffer));
  const setPair = (first: number, second: number) => {
    words[0] = first;
    words[1] = first / 2 ** 32;
    words[2] = second;
  };
  return {
    pageBytes,
    readNow(fd, target, start, length, at) {
      setPair(addressOf(target) + start, length);
      return syscall(preadv2, fd, address, 1, at, 0, RWF_NOWAIT);
    },
    countCachedPages(fd, at, length) {
      setPair(at, length);
      return syscall(CACHESTAT, fd, address, address + 16, 0, 0, 0) === 0 ? (words[4] ?? 0) : -1;
    },
    keepAccessTime: (fd) => syscall(fcntl, fd, F_SETFL, O_NOATIME, 0, 0, 0) === 0,
  };
}

const SYSCALL_ARGUMENTS = ["i64", "i64", "i64", "i64", "i64", "i64", "i64"] as const;

function bindBun(): Binding {
  const { dlopen, ptr } = process.getBuiltinModule("bun:ffi") as typeof import("bun:ffi");
  const { getpagesize, syscall } = dlopen(libcPath(), {
    getpagesize: { args: [], returns: "i32" },
    syscall: { args: SYSCALL_ARGUMENTS, returns: "i32" },
  }).symbols;
  return { pageBytes: getpagesize(), syscall, addressOf: (bytes) => Number(ptr(bytes)) };
}

function bindNode(): Binding {
  const { dlopen, getRawPointer } = withoutWarnings(() => process.getBuiltinModule("node:ffi"));
  const { getpagesize, syscall } = dlopen(libcPath(), {
    getpagesize: { arguments: [], return: "i32" },
    syscall: { arguments: SYSCALL_ARGUMENTS, return: "i32" },
  }).functions;
  return {
    pageBytes: getpagesize(),
    syscall: (number, a, b, c, d, e, f) =>
      syscall(BigInt(number), BigInt(a), BigInt(b), BigInt(c), BigInt(d), BigInt(e), BigInt(f)),
    addressOf: (bytes) => Number(getRawPointer(bytes)),
  };
}
