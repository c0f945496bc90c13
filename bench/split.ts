/**
 * What a split costs three servers while keyed appends continue. Linux only.
 *
 *   node bench/split.ts [--splits 100:2,100:8,5000:2]
 *
 * A split is given as megabytes and partitions. Each has a new cluster with default settings, and one partition of 1 KB records that do not compress. The TypeScript library
 * then appends single records to 32 keys, each after the previous one of its key. The pause is the longest of these calls from
 * the request until no partition reports the split any more, which includes the cleaner. `beforeMs` is the longest in the five
 * seconds before. The bytes are the mean `wchar` of /proc/PID/io, and include the appends. (`write_bytes` counts a whole folio of the
 * page cache for each sync of the journal, which can be a hundred times what is written.) At the end, each key must end with its last record.
 *
 * Prints JSON lines. The disk needs six times the largest size.
 */
import { randomBytes } from "node:crypto";
import { rmSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { encodeText } from "../src/base/bytes.ts";
import { allPartitions, partitionName } from "../src/base/partitions.ts";
import { connect } from "../src/sdk/node.ts";
import type { Topic } from "../src/sdk/types.ts";
import { clientsOf, secondsOf, startCluster, usedBy } from "./partitions/cluster.ts";
import { type Bench, withBench } from "./rpc/bench-directory.ts";
import { printBanner } from "./support/banner.ts";

const { values } = parseArgs({
  options: { splits: { type: "string", default: "100:2,100:8,5000:2" } },
});

const TOPIC = "t";
const SERVERS = 3;
const VALUE_BYTES = 1_000;
const BATCH_RECORDS = 20_000;
const FILLED_KEYS = 100_000;
const WRITERS = 32;
const WRITER_PAUSE_MS = 50;
const CALM_MS = 5_000;
const POLL_MS = 250;
const WAIT_MS_MAX = 3_600_000;

type Clients = ReturnType<typeof clientsOf>;

/** Appends to some keys until it is stopped. */
class Writers {
  #longestMs = 0;
  #isStopped = false;
  readonly #topic: Topic;
  readonly #counts: Promise<number[]>;

  constructor(topic: Topic) {
    this.#topic = topic;
    this.#counts = Promise.all(Array.from({ length: WRITERS }, (_, at) => this.#write(`w${at}`)));
  }

  async #write(key: string): Promise<number> {
    let count = 0;
    for (; !this.#isStopped; count += 1) {
      const seconds = await secondsOf(() => this.#topic.append({ key, value: `${count}` }));
      this.#longestMs = Math.max(this.#longestMs, seconds * 1_000);
      await sleep(WRITER_PAUSE_MS);
    }
    return count;
  }

  /** The longest call that has ended since the last time. */
  takeLongestMs(): number {
    const longestMs = this.#longestMs;
    this.#longestMs = 0;
    return Math.round(longestMs);
  }

  /** @returns the number of records of each key */
  stop(): Promise<number[]> {
    this.#isStopped = true;
    return this.#counts;
  }
}

async function fill(topic: Topic, recordCount: number): Promise<void> {
  const bytes = randomBytes(BATCH_RECORDS * VALUE_BYTES);
  for (let first = 0; first < recordCount; first += BATCH_RECORDS) {
    const length = Math.min(BATCH_RECORDS, recordCount - first);
    const records = Array.from({ length }, (_, at) => ({
      key: `k${(first + at) % FILLED_KEYS}`,
      value: bytes.subarray(at * VALUE_BYTES, (at + 1) * VALUE_BYTES),
    }));
    await topic.appendAll(records);
  }
}

async function split({ topics }: Clients, partitions: number): Promise<void> {
  const endMs = performance.now() + WAIT_MS_MAX;
  await topics.addPartitions({ topic: TOPIC, partitions });
  for (const partition of allPartitions(partitions)) {
    const topic = partitionName(TOPIC, partition);
    while ((await topics.getTopic({ topic })).status?.split !== undefined) {
      if (performance.now() > endMs) throw new Error(`The split of ${topic} has not finished`);
      await sleep(POLL_MS);
    }
  }
}

async function checkRecords({ log }: Clients, counts: readonly number[]): Promise<void> {
  for (const [at, count] of counts.entries()) {
    const start = { case: "lastRecords", value: 1n } as const;
    const { records } = await log.consume({ topic: TOPIC, key: encodeText(`w${at}`), start });
    const last = Buffer.from(records[0]?.record?.value ?? []).toString();
    if (last !== `${count - 1}`) throw new Error(`Key w${at} ends with "${last}" of ${count}`);
  }
}

async function measure(bench: Bench, topicMb: number, partitions: number) {
  const name = `${topicMb}-${partitions}`;
  const servers = await startCluster(bench, "bun", name, SERVERS);
  const clients = clientsOf(servers[0]);
  await clients.topics.createTopic({ topic: TOPIC });
  const client = connect(servers.map(({ address }) => `http://${address}`));
  await fill(client.topic(TOPIC), (topicMb * 1e6) / VALUE_BYTES);
  const topicBytes = Number((await clients.topics.getTopic({ topic: TOPIC })).status?.diskBytes);
  const writers = new Writers(client.topic(TOPIC));
  await sleep(CALM_MS);
  writers.takeLongestMs();
  await sleep(CALM_MS);
  const beforeMs = writers.takeLongestMs();
  let seconds = 0;
  const used = await usedBy(servers, async () => {
    seconds = await secondsOf(() => split(clients, partitions));
  });
  const counts = await writers.stop();
  const pauseMs = writers.takeLongestMs();
  await checkRecords(clients, counts);
  await client.close();
  await Promise.all(servers.map((server) => server.stop()));
  for (const at of servers.keys()) rmSync(bench.directory(`${name}-${at}`), { recursive: true });
  const writtenBytes = Math.round(used("writtenBytes").reduce((sum, one) => sum + one) / SERVERS);
  return {
    topicBytes,
    partitions,
    pauseMs,
    beforeMs,
    seconds: Number(seconds.toFixed(1)),
    writtenBytes,
  };
}

await withBench("split", async (bench) => {
  printBanner({ disk: bench.dir, sync: "always", runtimes: ["bun"] });
  for (const one of values.splits.split(",")) {
    const [topicMb = 0, partitions = 2] = one.split(":").map(Number);
    const row = await measure(bench, topicMb, partitions);
    process.stdout.write(`${JSON.stringify({ what: "split", ...row })}\n`);
  }
});
