import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../src/sdk/node.ts";
import type { Topic } from "../../src/sdk/types.ts";
import type { Bench } from "../rpc/bench-folder.ts";
import { compare, type Entrant, sumOf } from "../rpc/rounds.ts";
import { clientsOf, type LoadOptions, startCluster, usedBy } from "./cluster.ts";

const PARTITIONS = 12;
const KEYS = 10_000;
const VALUE = new Uint8Array(100);
/** Records are appended in bursts, like those of one busy producer that lingers for this time. */
const BURST_MS = 20;
/** The runtimes compile, and the client finds the leaders. */
const WARM_SECONDS = 15;

/** The same load on three and on six servers: the share of each server, and the CPU time of all. */
export async function measureShares(bench: Bench, options: LoadOptions, rate: number) {
  const entrants: Entrant[] = [];
  for (const serverCount of [3, 6]) {
    const name = `on-${serverCount}`;
    const servers = await startCluster(bench, options.runtime, name, serverCount);
    const { topics } = clientsOf(servers[0]);
    await topics.createTopic({ topic: "events", settings: { partitions: PARTITIONS } });
    const log = connect(servers.map(({ address }) => `http://${address}`));
    bench.onEnd(() => log.close());
    const topic = log.topic("events");
    const warm = await usedBy(servers, () => load(topic, rate, WARM_SECONDS));
    const run = async () => {
      const used = await usedBy(servers, () => load(topic, rate, options.seconds));
      const records = sumOf(used("records"));
      return {
        cpuNs: (1e9 * sumOf(used("cpuSeconds"))) / records,
        cpuOffPercent: offPercentOf(used("cpuSeconds")),
        diskOffPercent: offPercentOf(used("diskBytes")),
        ledOffPercent: offPercentOf(used("records")),
        cpuPercentEach: (100 * sumOf(used("cpuSeconds"))) / options.seconds / serverCount,
        diskBytesPerRecord: sumOf(used("diskBytes")) / records,
        recordsPerBatch: records / sumOf(used("batches")),
        syncs: sumOf(used("syncs")),
        forwarded: sumOf(used("forwarded")),
      };
    };
    const fields = { rate, forwardedAtStart: sumOf(warm("forwarded")) };
    entrants.push({ name, fields, run, ratios: serverCount === 3 ? {} : { cpuToThree: "on-3" } });
  }
  await compare(entrants, { what: "shares", rounds: options.rounds, rate: "cpuNs" });
}

/** The largest deviation from an equal share. */
function offPercentOf(amounts: readonly number[]): number {
  const share = sumOf(amounts) / amounts.length;
  return 100 * Math.max(...amounts.map((amount) => Math.abs(amount / share - 1)));
}

/** Appends at a fixed rate, whether or not earlier records are acknowledged. */
async function load(topic: Topic, rate: number, seconds: number): Promise<void> {
  const beganMs = performance.now();
  const bursts: Promise<unknown>[] = [];
  let sentCount = 0;
  for (let atMs = 0; atMs < 1_000 * seconds; atMs += BURST_MS) {
    await sleep(Math.max(0, beganMs + atMs - performance.now()));
    const appends = Array.from({ length: (rate * BURST_MS) / 1_000 }, () => {
      sentCount += 1;
      return topic.append({ key: `customer-${sentCount % KEYS}`, value: VALUE });
    });
    bursts.push(Promise.all(appends).then(() => undefined));
  }
  await Promise.all(bursts);
}
