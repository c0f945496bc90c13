/** Everything that {@link SimFileSystem} and its files do, as faults and steps name it. */
export type SimOperation =
  | "list"
  | "makeDir"
  | "open"
  | "rename"
  | "link"
  | "remove"
  | "removeDir"
  | "exists"
  | "syncDir"
  | "size"
  | "read"
  | "write"
  | "truncate"
  | "sync"
  | "close";

/** Thrown by a step's callback to lose power there, and by everything of a life that has ended. */
export class SimCrash extends Error {
  override readonly name = "SimCrash";

  constructor(message = "The simulated machine has stopped") {
    super(message);
  }
}

/** Names of system calls that differ from those here. */
const SYSCALLS: Readonly<Partial<Record<SimOperation, string>>> = {
  truncate: "ftruncate",
  sync: "fdatasync",
  syncDir: "fsync",
};

/** An error as the platform would throw it: without the frames of its caller. */
export function simError(code: string, op: SimOperation, path: string): Error {
  const syscall = SYSCALLS[op] ?? op;
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 0;
  const error = new Error(`${code}: simulated, ${op} "${path}"`);
  Error.stackTraceLimit = stackTraceLimit;
  return Object.assign(error, { code, syscall });
}
