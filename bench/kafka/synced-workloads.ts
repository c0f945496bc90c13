/** The workloads against a Kafka that syncs. Each uses one partition, and records without keys or compression. */
import type { Deployment } from "../compare/deployment.ts";
import { duration } from "../compare/generator.ts";
import { cpuSecondsOf } from "../rpc/servers.ts";
import type { ToolRunner } from "./tool-runner.ts";

export type Turn = {
  readonly recordsPerSecond: number;
  /** The server's CPU time per record. */
  readonly cpuUs: number;
};

export interface Workload {
  readonly id: string;
  /** Creates the topic, and fills it if the workload reads. */
  prepare(deployment: Deployment): Promise<void>;
  /** Produces for about this time, or reads the whole topic. */
  run(deployment: Deployment, seconds: number): Promise<Turn>;
}

const SIZES = [
  { bytes: 100, storedRecords: 2_000_000 },
  { bytes: 1024, storedRecords: 400_000 },
] as const;
const GO_BATCH = 100;
const GO_IN_FLIGHT = 8;
/** kafka-producer-perf-test takes a number of records, not a time. This rate sizes its first turn. */
const ASSUMED_BYTES_PER_SECOND = 5e6;

type Size = (typeof SIZES)[number];

/**
 * @param tools returns the JVM of Kafka's tools. All systems share it, so they meet the same compiled code.
 * @param scale a factor for the size of the topics that are read
 */
export function allWorkloads(tools: () => ToolRunner, scale: number): Workload[] {
  return SIZES.flatMap((size) => {
    const stored = storedTopic(size, Math.ceil(size.storedRecords * scale));
    return [
      javaProducer(size, tools),
      goProducer(size),
      javaConsumer(size, stored, tools),
      goConsumer(size, stored),
    ];
  });
}

function javaProducer(size: Size, tools: () => ToolRunner): Workload {
  const topic = `java-produce-${size.bytes}`;
  const lastRates = new Map<Deployment, number>();
  return {
    id: topic,
    prepare: (deployment) => fill(deployment, topic, size, 1),
    async run(deployment, seconds) {
      const rate = lastRates.get(deployment) ?? ASSUMED_BYTES_PER_SECOND / size.bytes;
      const records = Math.ceil(rate * seconds);
      const turn = await measureTool(deployment, records, async (address) => {
        const output = await tools().run("kafka-producer-perf-test", address, [
          ...["--topic", topic, "--num-records", records, "--record-size", size.bytes],
          ...["--throughput", -1],
        ]);
        // The summary is the only line with percentiles, and it counts only acknowledged records.
        const [, sent, found] = /^(\d+) records sent, ([\d.]+) records.* 50th/m.exec(output) ?? [];
        if (Number(sent) !== records) throw new Error(`Expected ${records} records: ${output}`);
        return Number(found);
      });
      lastRates.set(deployment, turn.recordsPerSecond);
      return turn;
    },
  };
}

function goProducer(size: Size): Workload {
  const topic = `go-produce-${size.bytes}`;
  return {
    id: topic,
    prepare: (deployment) => fill(deployment, topic, size, 1),
    async run(deployment, seconds) {
      const load = { size: size.bytes, batch: GO_BATCH, inflight: GO_IN_FLIGHT };
      const sample = await deployment.load({ topic, ...load, dur: duration(seconds) });
      const { recordsPerSecond = NaN, serverCpuUs = NaN } = sample;
      return { recordsPerSecond, cpuUs: serverCpuUs / GO_BATCH };
    },
  };
}

interface StoredTopic {
  readonly topic: string;
  readonly records: number;
  readonly prepare: Workload["prepare"];
}

/** Both consumers read the same topic, which is filled once. */
function storedTopic(size: Size, records: number): StoredTopic {
  const topic = `stored-${size.bytes}`;
  const filled = new Set<Deployment>();
  const prepare = async (deployment: Deployment) => {
    if (!filled.has(deployment)) await fill(deployment, topic, size, records);
    filled.add(deployment);
  };
  return { topic, records, prepare };
}

function javaConsumer(size: Size, stored: StoredTopic, tools: () => ToolRunner): Workload {
  const { topic, records, prepare } = stored;
  let groupCount = 0;
  return {
    id: `java-consume-${size.bytes}`,
    prepare,
    run: (deployment) =>
      measureTool(deployment, records, async (address) => {
        groupCount += 1;
        const args = [
          "--topic",
          topic,
          "--num-records",
          records,
          "--group",
          `${topic}-${groupCount}`,
        ];
        const output = await tools().run("kafka-consumer-perf-test", address, args);
        const lines = output.split("\n").map((line) => line.split(", "));
        // The tool's log can follow its result, which begins with a date.
        const row = lines.findLast(([first = ""]) => /^\d{4}-\d\d-\d\d /.test(first));
        const column = (name: string) => {
          const at = lines.find(([first]) => first === "start.time")?.indexOf(name) ?? -1;
          return Number(row?.[at]);
        };
        const isComplete = column("data.consumed.in.nMsg") >= records;
        if (!isComplete) throw new Error(`Expected ${records} records: ${output}`);
        // This rate excludes the time to join the group.
        return column("fetch.nMsg.sec");
      }),
  };
}

function goConsumer(size: Size, { topic, records, prepare }: StoredTopic): Workload {
  return {
    id: `go-consume-${size.bytes}`,
    prepare,
    async run(deployment) {
      const sample = await deployment.load({ mode: "scan", topic, records, size: size.bytes });
      const { recordsPerSecond = NaN, serverCpuUs = NaN } = sample;
      return { recordsPerSecond, cpuUs: serverCpuUs / 1_000 };
    },
  };
}

async function fill(deployment: Deployment, topic: string, size: Size, records: number) {
  const batch = Math.min(records, 500);
  await deployment.load({ mode: "fill", topic, records, size: size.bytes, batch, inflight: 4 });
}

/** @param run returns the rate that the tool reports */
async function measureTool(
  deployment: Deployment,
  records: number,
  run: (address: string) => Promise<number>,
): Promise<Turn> {
  const [pid = -1] = deployment.pids;
  const before = cpuSecondsOf(pid);
  const recordsPerSecond = await run(deployment.clientAddress(0));
  return { recordsPerSecond, cpuUs: ((cpuSecondsOf(pid) - before) * 1e6) / records };
}
