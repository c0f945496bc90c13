// @tiers ci
// @runtimes node
// @needs python
// @schedule real-timers

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { ClusterProcesses } from "../../../support/child-process/cluster.ts";
import type { ClusterNode } from "../../../support/child-process/cluster-node.ts";
import { makeDirectory, removeDirectory } from "../../../support/child-process/server.ts";
import { eventually } from "../../../support/eventually.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../../../support/prng.ts";
import { confluentPackages } from "../../clients/kafka/clients.ts";
import { Bookkeeper } from "./bookkeeper.ts";
import { createBank, PARTITIONS, TOPICS } from "./books.ts";
import { Links } from "./links.ts";
import { WAIT_MS_MAX, Workload } from "./workload.ts";

/** The faults are repeated for this long. Each happens at least once. */
const MINUTES = Number(process.env["MINUTES"] ?? 0);
const [SEED = 1] = seedsFromEnv([1]);

/** Small, so that faults also meet checkpoints and snapshots. */
const FLAGS = ["--journal-file-bytes", "2MiB", "--checkpoint-bytes", "4MiB"];

function faultsOf(
  cluster: ClusterProcesses,
  links: Links,
  keepers: readonly Bookkeeper[],
  random: () => number,
) {
  const pick = <T>(items: readonly T[]) =>
    items[integerFrom(random, 0, items.length - 1)] ?? assert.fail();
  const pickPartition = () => `${pick(TOPICS)}~${integerFrom(random, 0, PARTITIONS - 1)}`;
  const kill = async (nodes: readonly ClusterNode[]) => {
    await Promise.all(nodes.map((node) => node.kill()));
    await pause(integerFrom(random, 0, 4_000));
    await Promise.all(nodes.map((node) => cluster.restart(node)));
  };
  const cutOff = async () => {
    const partition = pickPartition();
    const leader = await cluster.leaderOf(partition);
    await links.whileIsolated(leader, async () => {
      await eventually(
        `another leader of ${partition}`,
        async () => (await cluster.leaderOf(partition, WAIT_MS_MAX)) !== leader,
        { deadlineMs: WAIT_MS_MAX },
      );
      await pause(integerFrom(random, 0, 5_000));
    });
    return leader;
  };
  return {
    "kill -9 of a leader": async () => kill([await cluster.leaderOf(pickPartition())]),
    "network partitions": cutOff,
    "kill -9 of a bookkeeper": async () => pick(keepers).signal("SIGKILL"),
    "network partitions that end with kill -9": async () => kill([await cutOff()]),
    async "stalls of a bookkeeper beyond its session"() {
      const keeper = pick(keepers);
      keeper.signal("SIGSTOP");
      await pause(9_000);
      keeper.signal("SIGCONT");
    },
    "kill -9 of all servers": () => kill(cluster.nodes),
  };
}

test("a bank makes and books each transfer exactly once under kill -9 and network partitions", async (context) => {
  const counts: Record<string, number> = {};
  const count = (what: string) => {
    counts[what] = (counts[what] ?? 0) + 1;
  };
  const [env, dir, random, links] = [
    await confluentPackages(),
    makeDirectory("bank"),
    makeRandom(SEED),
    new Links(),
  ];
  context.after(() => links.close());
  context.diagnostic(`A failed run keeps its logs and data in ${dir}`);
  const flagsOf = async (address: string) => [
    "--advertise",
    await links.add(address),
    "--kafka-advertise",
    address,
  ];
  const cluster = await ClusterProcesses.start({ dir, flags: FLAGS, flagsOf });
  const parts: { close(): Promise<void> }[] = [];
  try {
    await createBank(cluster.nodes[0]?.calls ?? assert.fail());
    const servers = cluster.nodes.map(({ address }) => address);
    const keepers = ["one", "two"].map(
      (name) => new Bookkeeper({ name, servers, dir, env, count }),
    );
    const workload = new Workload(
      servers.map((address) => `http://${address}`),
      random,
      count,
    );
    parts.push(workload, ...keepers);
    const endMs = performance.now() + MINUTES * 60_000;
    do {
      for (const [name, fault] of Object.entries(faultsOf(cluster, links, keepers, random))) {
        await workload.whenProgressing();
        await pause(integerFrom(random, 1_000, 5_000));
        await fault();
        count(name);
      }
    } while (performance.now() < endMs);
    await workload.verify();
    assert.ok(counts["audits"]);
    assert.ok(cluster.nodes.every(({ isRunning }) => isRunning));
  } finally {
    context.diagnostic(JSON.stringify(counts));
    await Promise.allSettled(parts.map((part) => part.close()));
    await cluster.close();
  }
  removeDirectory(dir);
});
