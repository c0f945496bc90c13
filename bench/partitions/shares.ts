import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../src/sdk/node.ts";
import type { Topic } from "../../src/sdk/types.ts";
import type { Bench } from "../rpc/bench-directory.ts";
import { compare, type Entrant, type Sample, sumOf } from "../rpc/rounds.ts";
import type { Server } from "../rpc/servers.ts";
import { clientsOf, type LoadOptions, startCluster, usedBy } from "./cluster.ts";

const PARTITIONS = 12;
const KEYS = Array.from({ length: 10_000 }, (_, at) => `customer-${at}`);
const VALUE = new Uint8Array(100);
/** Each server compiles its code for several seconds of CPU time, and the client finds the leaders. */
const WARM_SECONDS = 30;

/** The time between two bursts of records, for small and for large batches. */
const BURSTS_MS = [50, 500];

/** The same load on three and on six servers: the share of each server, and the CPU time of all. */
export async function measureShares(bench: Bench, options: LoadOptions, rate: number) {
  const clusters: { servers: readonly Server[]; topic: Topic; forwardedAtStart: number }[] = [];
  for (const serverCount of [3, 6]) {
    const servers = await startCluster(bench, options.runtime, `on-${serverCount}`, serverCount);
    const { topics } = clientsOf(servers[0]);
    await topics.createTopic({ topic: "events", settings: { partitions: PARTITIONS } });
    const log = connect(servers.map(({ address }) => `http://${address}`));
    bench.onEnd(() => log.close());
    const topic = log.topic("events");
    const warm = await usedBy(servers, () =>
      load(topic, rate, Math.min(...BURSTS_MS), WARM_SECONDS),
    );
    clusters.push({ servers, topic, forwardedAtStart: sumOf(warm("forwarded")) });
  }
  for (const burstMs of BURSTS_MS) {
    const entrants = clusters.map(
      ({ servers, topic, forwardedAtStart }): Entrant => ({
        name: `on-${servers.length}`,
        fields: { rate, burstMs, forwardedAtStart },
        run: () => measureRun(servers, () => load(topic, rate, burstMs, options.seconds)),
        ratios: servers.length === 3 ? {} : { cpuToThree: "on-3" },
      }),
    );
    await compare(entrants, { what: "shares", rounds: options.rounds, rate: "cpuNs" });
  }
}

async function measureRun(servers: readonly Server[], load: () => Promise<void>): Promise<Sample> {
  const used = await usedBy(servers, load);
  const records = sumOf(used("records"));
  return {
    records,
    cpuNs: (1e9 * sumOf(used("cpuSeconds"))) / records,
    cpuOffPercent: offPercentOf(used("cpuSeconds")),
    diskOffPercent: offPercentOf(used("diskBytes")),
    recordsPerBatch: records / sumOf(used("batches")),
    recordsPerSync: records / sumOf(used("syncs")),
    forwarded: sumOf(used("forwarded")),
  };
}

/** The largest deviation from an equal share. */
function offPercentOf(amounts: readonly number[]): number {
  const share = sumOf(amounts) / amounts.length;
  return 100 * Math.max(...amounts.map((amount) => Math.abs(amount / share - 1)));
}

/** Appends bursts at a fixed rate, whether or not earlier records are acknowledged. */
async function load(topic: Topic, rate: number, burstMs: number, seconds: number): Promise<void> {
  const beganMs = performance.now();
  const bursts: Promise<unknown>[] = [];
  let sentCount = 0;
  for (let atMs = 0; atMs < 1_000 * seconds; atMs += burstMs) {
    await sleep(Math.max(0, beganMs + atMs - performance.now()));
    const appends = Array.from({ length: (rate * burstMs) / 1_000 }, () => {
      sentCount += 1;
      return topic.append({ key: KEYS[sentCount % KEYS.length] ?? "", value: VALUE });
    });
    bursts.push(Promise.all(appends).then(() => undefined));
  }
  await Promise.all(bursts);
}
