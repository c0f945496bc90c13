/** Compares the median append under a disturbance with the median before it. */
import { randomBytes, randomInt } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../src/sdk/node.ts";
import type { Program } from "../compare/install.ts";
import { median } from "../rpc/rounds.ts";
import { assertDelayed, delayDisk, SLOW_SYNC_MS } from "./disk.ts";
import { startLoad } from "./load.ts";
import { ProglogCluster } from "./proglog-cluster.ts";
import { addressList, type Testbed } from "./testbed.ts";

const HISTORY_RECORDS = 20_000;

export interface Latency {
  readonly condition: string;
  readonly normalMs: number;
  readonly disturbedMs: number;
}

export async function measureSlowDisk(testbed: Testbed, program: Program): Promise<Latency[]> {
  await using appender = await startAppender(
    testbed,
    await ProglogCluster.start(testbed, program, true),
  );
  const normalMs = await appender.normalMs(10);
  delayDisk(appender.leader, "sync", SLOW_SYNC_MS);
  const [firstMs, laterMs] = [await appender.medianMs(5), await appender.medianMs(25)];
  assertDelayed(appender.leader, "sync");
  return [
    {
      condition: `The leader's syncs take ${SLOW_SYNC_MS} ms instead of 10 ms: the first 5 s`,
      normalMs,
      disturbedMs: firstMs,
    },
    { condition: "The same: the next 25 s", normalMs, disturbedMs: laterMs },
  ];
}

export async function measureColdReaders(testbed: Testbed, program: Program): Promise<Latency[]> {
  const cluster = await ProglogCluster.start(testbed, program, true);
  cluster.run("topic", "create", "history");
  await using appender = await startAppender(testbed, cluster);
  const { hosts } = testbed;
  await appender.log.topic("history").appendAll(Array(HISTORY_RECORDS).fill(randomBytes(2_000)));
  const normalMs = await appender.normalMs(2);
  // The readers use all servers, because an undisturbed majority would hide their effect.
  // The newer half of the topic may be in the server's memory.
  const args = [addressList(hosts), "history", "read", `${HISTORY_RECORDS / 2}`];
  const load = await startLoad(testbed, cluster.token, args);
  const latencies: Latency[] = [];
  // Slow reads show whether appends queue behind them. Fast ones also compete for the CPU.
  for (const readMs of [5, 50, 500]) {
    for (const host of hosts) delayDisk(host, "read", readMs);
    await sleep(2_000);
    const before = load.count();
    const disturbedMs = await appender.medianMs(8);
    const reads = load.count() - before;
    for (const host of hosts) assertDelayed(host, "read", Math.max(1, reads / hosts.length / 2));
    const condition = `16 cold readers, with reads of ${readMs} ms and syncs of 2 ms (${Math.round(reads / 8)} reads/s)`;
    latencies.push({ condition, normalMs, disturbedMs });
  }
  return latencies;
}

async function startAppender(testbed: Testbed, cluster: ProglogCluster) {
  const { topic: name, leader } = await cluster.createTopicAtClusterLeader();
  const urls = [...new Set([leader, ...testbed.hosts])].map(({ client }) => `http://${client}`);
  const log = connect(urls, { token: cluster.token });
  const topic = log.topic(name);

  /** Appends start regardless of earlier ones. Otherwise a slow period would contribute too few samples. */
  async function medianMs(seconds: number): Promise<number> {
    const samples: Promise<number>[] = [];
    for (const endMs = performance.now() + seconds * 1_000; performance.now() < endMs;) {
      const startMs = performance.now();
      const sample = topic.append("x").then(() => performance.now() - startMs);
      // A failure is reported below.
      sample.catch(() => {});
      samples.push(sample);
      await sleep(randomInt(25, 75));
    }
    return Number(median(await Promise.all(samples)).toFixed(2));
  }

  async function normalMs(syncMs: number): Promise<number> {
    for (let warmUp = 0; warmUp < 1_000; warmUp += 1) await topic.append("x");
    for (const host of testbed.hosts) delayDisk(host, "sync", syncMs);
    return await medianMs(8);
  }

  return { leader, log, medianMs, normalMs, [Symbol.asyncDispose]: () => log.close() };
}
