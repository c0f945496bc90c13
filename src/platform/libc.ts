/// <reference path="../../node_modules/bun-types/ffi.d.ts" />
import { readFileSync } from "node:fs";
import type { Server } from "node:net";
import { IS_BUN } from "./runtime.ts";

/** The C library of this process among the files that it has mapped: glibc of any age, or musl. */
const MAPPED_LIBC = /\S*\/(?:libc[.-]|ld-musl-)[^/\s]*$/m;
const MACOS_LIBC = "/usr/lib/libSystem.B.dylib";

/** A whole path: Bun looks for a bare name in the working directory too, where anything may lie. */
export function libcPath(): string {
  if (process.platform === "darwin") return MACOS_LIBC;
  // On Windows, any user could create a file of the following name.
  if (process.platform !== "linux") throw new Error("The C library of this system is unknown");
  // An asynchronous read would start the thread pool before its size is set.
  const found = MAPPED_LIBC.exec(readFileSync("/proc/self/maps", "utf8"))?.[0];
  if (found === undefined) throw new Error("No C library is mapped");
  return found;
}

const [SOL_SOCKET, SO_RCVBUF] = [1, 8];

/**
 * Limits what the kernel buffers for each connection that a listener accepts from now on. Bun 1.4 reads all of that
 * buffer at once, even from a socket that is paused meanwhile, so its size decides what a waiting client costs. Other
 * runtimes read 64 KiB at a time.
 *
 * @returns false when it is not needed or not possible
 */
export async function limitReceiveBuffers(listener: Server, bytes: number): Promise<boolean> {
  const { _handle: handle } = listener as { readonly _handle?: { readonly fd?: number } };
  if (!IS_BUN || process.platform !== "linux" || handle?.fd === undefined) return false;
  try {
    const { dlopen, ptr } = await import("bun:ffi");
    const { symbols } = dlopen(libcPath(), {
      setsockopt: { args: ["i32", "i32", "i32", "ptr", "u32"], returns: "i32" },
    });
    const value = Int32Array.of(bytes);
    return symbols.setsockopt(handle.fd, SOL_SOCKET, SO_RCVBUF, ptr(value), value.byteLength) === 0;
  } catch {
    return false;
  }
}
