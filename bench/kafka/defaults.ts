/** Compares proglog with Kafka's defaults, with keyed JSON records in 12 partitions. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Comparison } from "../compare/comparison.ts";
import type { Deployment } from "../compare/deployment.ts";
import { duration, type Flags } from "../compare/generator.ts";
import type { Sample } from "../compare/results.ts";
import { configureKafka, KAFKA, type System } from "../compare/systems.ts";
import { median } from "../rpc/rounds.ts";
import { bytesIn, journalMbOf, peakMbOf, watchNewPartitions } from "./footprint.ts";
import { timePlainWrite } from "./plain-write.ts";
import type { Stage } from "./stage.ts";

export const CLIENT = "kafka/client";
export const CODECS = ["none", "gzip", "snappy", "lz4", "zstd"] as const;
export const SERVER_COUNTS = [1, 3] as const;
const DELETION_MS_MAX = 240_000;

export const KAFKA_DEFAULTS = kafkaDefaultsWith([]);

export function kafkaDefaultsWith(settings: readonly string[]): System {
  const listed = settings.map((setting) => `\`${setting}\`, `).join("");
  return {
    ...KAFKA,
    configuration: `Defaults, ${listed}and \`min.insync.replicas=2\` on three servers`,
    configure: (setup, program) =>
      configureKafka(setup, program, [
        `min.insync.replicas=${Math.floor(setup.all.length / 2) + 1}`,
        // These are the defaults on three servers. One server cannot meet them.
        `transaction.state.log.replication.factor=${setup.all.length}`,
        `transaction.state.log.min.isr=${Math.min(setup.all.length, 2)}`,
        // Otherwise Kafka removes a deleted topic's files a minute later, during another turn.
        "log.segment.delete.delay.ms=100",
        "log.initial.task.delay.ms=100",
        ...settings,
      ]),
    // The clients find the leaders themselves.
    findLeader: async () => 0,
  };
}

export interface DefaultsOptions {
  readonly codecs: readonly string[];
  /** For each system on one server. Three servers share the cores, so they get twice as long. */
  readonly warmUpSeconds: number;
  /** The records per second at which latency is measured. With 0, it is not measured. */
  readonly rate: number;
  /** How many times a turn consumes its topic. */
  readonly reads: number;
  /** The topics' `compression.type`. If it is empty, the server's default applies. */
  readonly compressionType: string;
}

export function workloadOf(serverCount: number, codec: string): string {
  return `${serverCount}-${codec}`;
}

/** The workload that the disk limits most. It is also compared with a plain write, and timed until its records are on disk. */
export const DISK_WORKLOAD = workloadOf(1, "none");

/** Measures one system once. */
export type Turn = (
  comparison: Comparison,
  deployment: Deployment,
  codec: string,
  options: DefaultsOptions,
) => Promise<Sample>;

export function defaultsStage(
  serverCount: number,
  options: DefaultsOptions,
  turns: { readonly warmUp: Turn; readonly measured: Turn } = {
    warmUp: takeTurn,
    measured: takeTurnBesideDisk,
  },
): Stage {
  let warm: readonly Deployment[] = [];
  return {
    serverCount,
    workloads: options.codecs.map((codec) => ({
      id: workloadOf(serverCount, codec),
      async measure(comparison, deployments, isFirst) {
        if (isFirst) {
          warm = await comparison.prepare("warm-up", deployments, (one) =>
            warmUp(comparison, one, options, turns.warmUp),
          );
        }
        await comparison.measure(this.id, warm, (one) =>
          turns.measured(comparison, one, codec, options),
        );
      },
    })),
  };
}

/** A cluster accepts appends before its last server has started and created the directories of its partitions. */
export async function awaitAllServers(deployment: Deployment): Promise<void> {
  await deployment.run(CLIENT, { topic: "ready", mode: "create", partitions: 1 });
  await deployment.run(CLIENT, { topic: "ready", mode: "steady", rate: 1 });
}

/** Takes turns until the time is over and every codec has had one. */
async function warmUp(
  comparison: Comparison,
  deployment: Deployment,
  options: DefaultsOptions,
  take: Turn,
): Promise<void> {
  const { codecs, warmUpSeconds } = options;
  await awaitAllServers(deployment);
  if (warmUpSeconds === 0) return;
  process.stderr.write(`Warming up ${deployment.system.title}\n`);
  const endMs = performance.now() + warmUpSeconds * (deployment.servers.length > 1 ? 2_000 : 1_000);
  for (let turn = 0; turn < codecs.length || performance.now() < endMs; turn += 1) {
    await take(comparison, deployment, codecs[turn % codecs.length] ?? "", options);
  }
}

/** Produces to a new topic at the fixed rate and then at full speed, and consumes it. */
function takeTurn(
  comparison: Comparison,
  deployment: Deployment,
  codec: string,
  { rate, reads, compressionType }: DefaultsOptions,
): Promise<Sample> {
  const { seconds } = comparison.settings;
  return withTopic(
    deployment,
    { "compression-type": compressionType },
    async ({ run, storedBytes }) => {
      const steady =
        rate === 0 ? [] : [await run({ mode: "steady", codec, rate, dur: duration(seconds / 2) })];
      const bytesBefore = storedBytes();
      const produced = await run({ mode: "produce", codec, dur: duration(seconds) });
      const sent = (figure: string) =>
        [...steady, produced].reduce((sum, sample) => sum + (sample[figure] ?? 0), 0);
      const flushStartMs = performance.now();
      comparison.flushDisk();
      const flushSeconds = (performance.now() - flushStartMs) / 1_000;
      const { records = NaN, recordsPerSecond = NaN } = produced;
      const consumed: Sample[] = [];
      while (consumed.length < reads) {
        consumed.push(
          await run({ mode: "consume", records: sent("records"), bytes: sent("bytes") }),
        );
      }
      return {
        ...mediansOf("steady", steady),
        ...mediansOf("produce", [produced]),
        ...mediansOf("consume", consumed),
        "flushed.recordsPerSecond": records / (records / recordsPerSecond + flushSeconds),
        // The small batches of the fixed rate compress less, and would weigh more on the slower system.
        storedPerByte: (storedBytes() - bytesBefore) / (produced["bytes"] ?? NaN),
        journalMb: journalMbOf(deployment),
        peakMb: peakMbOf(deployment),
      };
    },
  );
}

/** After a turn of {@link DISK_WORKLOAD}, also writes as many bytes as it has produced to a plain file. */
async function takeTurnBesideDisk(...turn: Parameters<Turn>): Promise<Sample> {
  const [comparison, deployment, codec] = turn;
  const sample = await takeTurn(...turn);
  if (workloadOf(deployment.servers.length, codec) !== DISK_WORKLOAD) return sample;
  const { "produce.bytes": bytes = NaN, "produce.records": records = NaN } = sample;
  comparison.flushDisk();
  const seconds = timePlainWrite(deployment.dir, bytes);
  return {
    ...sample,
    "plain.mbPerSecond": bytes / seconds / 1e6,
    "plain.ratio": (sample["produce.recordsPerSecond"] ?? NaN) / (records / seconds),
  };
}

/** Names each figure `ACTION.FIGURE`. */
export function mediansOf(action: string, samples: readonly Sample[]): Sample {
  return Object.fromEntries(
    Object.keys(samples[0] ?? {}).map((name) => [
      `${action}.${name}`,
      median(samples.map((sample) => sample[name] ?? NaN)),
    ]),
  );
}

interface Topic {
  /** Runs the client on this topic. */
  run(flags: Flags): Promise<Sample>;
  /** The mean size of the topic's files on a server. */
  storedBytes(): number;
}

let topicCount = 0;

/** Resolves when the topic's files are gone, so that neither their compression nor their removal slows the next turn. */
export async function withTopic(
  deployment: Deployment,
  topicFlags: Flags,
  body: (topic: Topic) => Promise<Sample>,
): Promise<Sample> {
  topicCount += 1;
  const topic = `orders-${topicCount}`;
  const run = (flags: Flags) => deployment.run(CLIENT, { topic, ...topicFlags, ...flags });
  const ownDirs = watchNewPartitions(deployment);
  await run({ mode: "create" });
  const sample = await body({
    run,
    storedBytes: () => bytesIn(ownDirs()) / deployment.servers.length,
  });
  await run({ mode: "delete" });
  const deadlineMs = performance.now() + DELETION_MS_MAX;
  while (ownDirs().length > 0) {
    if (performance.now() > deadlineMs) throw new Error(`${ownDirs()[0]} was not deleted`);
    await sleep(100);
  }
  return sample;
}
