/// <reference path="../../node_modules/bun-types/ffi.d.ts" />
import { availableParallelism } from "node:os";
import { libcPath } from "./libc.ts";
import { replaceProcess } from "./replace-process.ts";
import { IS_BUN } from "./runtime.ts";

/** Both runtimes read this variable once, when they first use their pool. */
const SIZE_VARIABLE = "UV_THREADPOOL_SIZE";

/** The size of a server's pool. Nearly all of its threads wait, so it does not depend on the number of processors. */
export const SERVER_THREADS = 64;

const NODE_DEFAULT_THREADS = 4;
const BUN_THREADS_MIN = 2;
const THREADS_MAX = 1_024;

/** A path such as the one that a shell substitutes for `<(command)`. */
const DESCRIPTOR_PATH = /\/(dev|proc\/self)\/fd\//;

/** The number of threads on which the runtime runs file operations, DNS lookups, compression and WebCrypto. */
export function threadPoolSize(): number {
  const size = Number.parseInt(process.env[SIZE_VARIABLE] ?? "", 10);
  if (size > 0) return Math.min(size, THREADS_MAX);
  return IS_BUN ? Math.max(BUN_THREADS_MIN, availableParallelism()) : NODE_DEFAULT_THREADS;
}

/**
 * Gives the pool {@link SERVER_THREADS} threads, unless the user has chosen a size or it cannot be changed.
 *
 * Call it before anything else, because it may start the program again in the same process. Only the executable reaches
 * this point with an unused pool: a runtime that loads modules from files may have used it for that.
 */
export async function enlargeThreadPool(): Promise<void> {
  if (process.env[SIZE_VARIABLE]) return;
  const size = String(SERVER_THREADS);
  const isExecutable = process.argv[1]?.startsWith("/$bunfs/") === true;
  if (isExecutable && (await setNativeVariable(SIZE_VARIABLE, size))) return;
  if (needsInheritedDescriptors()) return;
  const args = isExecutable
    ? process.argv.slice(2)
    : [...process.execArgv, ...process.argv.slice(1)];
  replaceProcess(args, { ...process.env, [SIZE_VARIABLE]: size });
}

/** Only the standard streams survive {@link replaceProcess}. */
function needsInheritedDescriptors(): boolean {
  const values = [...process.argv, ...Object.values(process.env)];
  return process.send !== undefined || values.some((value = "") => DESCRIPTOR_PATH.test(value));
}

/** On Bun, `process.env` is a copy that the runtime's native code does not read. @returns false if it failed */
async function setNativeVariable(name: string, value: string): Promise<boolean> {
  try {
    const { dlopen } = await import("bun:ffi");
    const { symbols } = dlopen(libcPath(), {
      setenv: { args: ["ptr", "ptr", "i32"], returns: "i32" },
    });
    if (symbols.setenv(Buffer.from(`${name}\0`), Buffer.from(`${value}\0`), 1) !== 0) return false;
    process.env[name] = value;
    return true;
  } catch {
    return false;
  }
}
