import { readFileSync } from "node:fs";
import { totalmem } from "node:os";
import { IS_DENO } from "./runtime.ts";

/**
 * Where each version of Linux's control groups has its hierarchy for memory, and the file with the limit. Only version 1
 * also reports the limit of the parents that a container cannot see, in `memory.stat`.
 */
const CGROUPS = [
  { line: /^0::(\/.*)$/m, root: "/sys/fs/cgroup", file: "memory.max" },
  {
    line: /^\d+:(?:[^:]*,)?memory(?:,[^:]*)?:(\/.*)$/m,
    root: "/sys/fs/cgroup/memory",
    file: "memory.limit_in_bytes",
  },
];

const INHERITED_LIMIT = /^hierarchical_memory_limit (\d+)$/m;

/**
 * The memory that this process may use: the lowest limit of its control group and the groups above it, as containers
 * and systemd's `MemoryMax=` set it, or else the memory of the machine.
 *
 * @param read returns the text of a file, or "" when there is none
 */
export function availableMemoryBytes(read = readText, machineBytes = runtimeBytes()): number {
  const groups = read("/proc/self/cgroup");
  const limits = CGROUPS.flatMap(({ file, line, root }) => {
    const names = line
      .exec(groups)?.[1]
      ?.split("/")
      .filter((name) => name !== "");
    if (names === undefined) return [];
    // A container may see only its own group, at the root, although the path names it as the host does.
    const paths = [[], ...names.map((_, at) => names.slice(0, at + 1))];
    return paths.flatMap((path) => {
      const dir = [root, ...path].join("/");
      const inherited = INHERITED_LIMIT.exec(read(`${dir}/memory.stat`))?.[1];
      return [Number(read(`${dir}/${file}`)), Number(inherited)];
    });
  });
  return Math.min(machineBytes, ...limits.filter((bytes) => bytes > 0));
}

/** Deno lets a program read /proc and /sys only with --allow-all, but reports the limit of its own control group. */
function runtimeBytes(): number {
  return Math.min(totalmem(), (IS_DENO && process.constrainedMemory()) || Number.POSITIVE_INFINITY);
}

function readText(path: string): string {
  if (process.platform !== "linux") return "";
  try {
    return readFileSync(path, "utf8");
  } catch {
    return "";
  }
}
