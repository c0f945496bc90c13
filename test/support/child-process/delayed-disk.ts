import { statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { ClusterNode } from "./cluster-node.ts";

/**
 * Writes a command for `ClusterOptions.executable`, which runs a server whose syncs {@link delaySyncs} can delay.
 * @param disk the compiled program of `bench/pauses/disk`
 * @returns `path`
 */
export function writeDelayedServer(path: string, disk: string, executable: string): string {
  // The arguments begin with `serve --listen ADDRESS --data-dir DIR`.
  const script = [
    "#!/bin/sh",
    'address="$3" dir="$5"; shift 5; mkdir -p "$dir"',
    `exec "${disk}" "$dir" "${executable}" serve --listen "$address" --data-dir "$dir/data" "$@"`,
  ];
  writeFileSync(path, `${script.join("\n")}\n`, { mode: 0o755 });
  return path;
}

/** @param duration such as `100ms` or `1h` */
export function delaySyncs({ place }: ClusterNode, duration: string): void {
  writeFileSync(join(place.dataDir, "sync.delay"), duration);
}

/**
 * Stalls every read that would start I/O, including by readahead.
 * @returns a function that counts the stalled reads
 */
export function stallMisses({ place }: ClusterNode): () => number {
  const counter = join(place.dataDir, "miss.count");
  writeFileSync(counter, "");
  writeFileSync(join(place.dataDir, "miss.delay"), "1h");
  return () => statSync(counter).size;
}
