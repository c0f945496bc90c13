/** Measures the memory and the files of a deployment of proglog or Kafka. */
import { existsSync, readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import type { Deployment } from "../compare/deployment.ts";
import { memoryBytesOf } from "../rpc/servers.ts";

/** The highest resident memory that any of the servers has had since it started. */
export function peakMbOf({ pids }: Deployment): number {
  return Math.max(...pids.map((pid) => memoryBytesOf(pid, "VmHWM"))) / 1e6;
}

/** @returns a function that lists the directories of the partitions that were created after this call */
export function watchNewPartitions(deployment: Deployment): () => string[] {
  const old = new Set(partitionDirsOf(deployment));
  return () => partitionDirsOf(deployment).filter((dir) => !old.has(dir));
}

/** The directories of all partitions on all servers, including those that are being deleted. */
function partitionDirsOf(deployment: Deployment): string[] {
  const parents = dirsOf(deployment, deployment.system.name === "kafka" ? "logs" : "data/topics");
  return parents
    .flatMap((parent) => readdirSync(parent, { withFileTypes: true }))
    .filter((entry) => entry.isDirectory())
    .map(({ parentPath, name }) => join(parentPath, name));
}

/** The mean size of a server's journal. Kafka has none. */
export function journalMbOf(deployment: Deployment): number {
  return bytesIn(dirsOf(deployment, "data/journal")) / deployment.servers.length / 1e6;
}

/** The size of the files, without holes such as the preallocated part of Kafka's indexes. */
export function bytesIn(dirs: readonly string[]): number {
  return dirs
    .flatMap((dir) => readdirSync(dir).map((name) => join(dir, name)))
    .flatMap((path) => statSync(path, { throwIfNoEntry: false }) ?? [])
    .reduce((sum, { size, blocks }) => sum + Math.min(size, blocks * 512), 0);
}

function dirsOf({ dir, servers }: Deployment, name: string): string[] {
  return servers.map((_, index) => join(dir, `${index}`, name)).filter(existsSync);
}
