import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";

/** Each version of Linux's control groups, with the files that cap memory and that forbid swapping. */
const VERSIONS = [
  {
    line: /^\d+:(?:[^:]*,)?memory(?:,[^:]*)?:(\/.*)$/m,
    root: "/sys/fs/cgroup/memory",
    files: ["memory.limit_in_bytes", "memory.swappiness"],
  },
  { line: /^0::(\/.*)$/m, root: "/sys/fs/cgroup", files: ["memory.max", "memory.swap.max"] },
] as const;

/** A control group in which the kernel kills a process that needs more memory. It is nested in that of this process. */
export class MemoryCap {
  readonly #dir: string;

  private constructor(dir: string) {
    this.#dir = dir;
  }

  /** @returns why there can be none, if this process may not create a control group with a memory limit */
  static create(bytes: number): MemoryCap | string {
    let cap: MemoryCap | undefined;
    try {
      const groups = readFileSync("/proc/self/cgroup", "utf8");
      const version = VERSIONS.find(({ line }) => line.test(groups));
      if (version === undefined) return "there is no memory controller";
      const [limit, swap] = version.files;
      const dir = join(
        version.root,
        version.line.exec(groups)?.[1] ?? "",
        `proglog-${process.pid}`,
      );
      mkdirSync(dir);
      cap = new MemoryCap(dir);
      writeFileSync(join(dir, limit), `${bytes}`, { flag: "r+" });
      if (existsSync(join(dir, swap))) writeFileSync(join(dir, swap), "0");
      return cap;
    } catch (error) {
      cap?.remove();
      return (error as Error).message;
    }
  }

  /** The command that runs `command` in the group, with the same process ID. */
  wrap(command: readonly string[]): string[] {
    return ["sh", "-c", 'echo $$ > "$0" && exec "$@"', join(this.#dir, "cgroup.procs"), ...command];
  }

  /** Its processes must have exited. */
  remove(): void {
    rmdirSync(this.#dir);
  }
}
