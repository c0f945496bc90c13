/** Counts the leader changes of a healthy cluster under full load. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Program } from "../compare/install.ts";
import { startLoad } from "./load.ts";
import { ProglogCluster } from "./proglog-cluster.ts";
import { addressList, type Testbed } from "./testbed.ts";

export interface Elections {
  readonly minutes: number;
  readonly recordsPerSecond: number;
  readonly leaderChanges: number;
}

export async function measureElections(
  testbed: Testbed,
  program: Program,
  minutes: number,
): Promise<Elections> {
  const cluster = await ProglogCluster.start(testbed, program, false);
  const retention = ["--retention-bytes", "64MiB", "--max-segment-bytes", "16MiB"];
  cluster.run("topic", "create", "load", "--partitions", "12", ...retention);
  await cluster.settle();
  const before = await cluster.countElections();
  testbed.note("The load starts");
  const args = [addressList(testbed.hosts), "load", "append"];
  const loads = await Promise.all(
    ["1", "1000"].map((size) => startLoad(testbed, cluster.token, [...args, size])),
  );
  const count = () => loads.reduce((sum, load) => sum + load.count(), 0);
  const [first, startMs] = [count(), performance.now()];
  let records = 0;
  while (performance.now() - startMs < minutes * 60_000) {
    await sleep(1_000);
    records = count() - first;
  }
  const recordsPerSecond = Math.round((records * 1_000) / (performance.now() - startMs));
  return { minutes, recordsPerSecond, leaderChanges: (await cluster.countElections()) - before };
}
