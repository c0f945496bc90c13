/** The conditions under which a new protection or optimization is most likely to cost something. */
import assert from "node:assert/strict";
import type { ClusterOptions, ClusterProcesses } from "../../test/support/child-process/cluster.ts";
import type { ClusterNode } from "../../test/support/child-process/cluster-node.ts";
import { delaySyncs, writeDelayedServer } from "../../test/support/child-process/delayed-disk.ts";
import { startDelayingProxy } from "../../test/support/delaying-proxy.ts";
import { pathOf } from "../compare/generator.ts";
import { DISK_PROGRAM } from "../pauses/disk.ts";
import type { Bench } from "../rpc/bench-directory.ts";

const ROUND_TRIP_MS = 100;

export interface Condition {
  readonly name: string;
  /** Further flags of `proglog topic create`. */
  readonly topicFlags?: readonly string[];
  options(executable: string, bench: Bench): Omit<ClusterOptions, "dir">;
  /** Runs after the warm-up, so that the servers have adapted to a healthy cluster. The first server leads the topic. */
  begin?(cluster: ClusterProcesses): Promise<unknown>;
}

export const CONDITIONS: readonly Condition[] = [
  { name: "one-server", options: (executable) => ({ executable, size: 1 }) },
  { name: "three-servers", options: (executable) => ({ executable }) },
  {
    name: "slow-syncs",
    options: (executable, bench) => ({
      executable: writeDelayedServer(
        bench.directory("server.sh"),
        pathOf(DISK_PROGRAM),
        executable,
      ),
    }),
    async begin({ nodes }) {
      for (const node of nodes) delaySyncs(node, "100ms");
    },
  },
  {
    name: "distant-follower",
    options(executable, bench) {
      let count = 0;
      const flagsOf = async (address: string) => {
        count += 1;
        if (count < 3) return [];
        const proxy = await startDelayingProxy(address, ROUND_TRIP_MS);
        bench.onEnd(proxy.close);
        return ["--advertise", new URL(proxy.url).host];
      };
      return { executable, flagsOf };
    },
    // Without the near follower, each commit needs the distant one.
    begin: (cluster) => secondOf(cluster).stop(),
  },
  {
    name: "full-disk",
    topicFlags: ["--compaction", "on", "--conflict-window-records", "10"],
    options: (executable) => ({
      executable,
      diskMib: 4_096,
      flags: ["--retention-interval", "1s"],
    }),
    begin: async (cluster) => (cluster.disks.get(secondOf(cluster)) ?? assert.fail()).fill(),
  },
];

function secondOf({ nodes }: ClusterProcesses): ClusterNode {
  return nodes[1] ?? assert.fail("The cluster has one server");
}
