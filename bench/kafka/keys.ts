/**
 * Measures how long it takes to read a key's last ten records from a compressed topic in the page cache.
 *
 *   npm run build && node bench/kafka/keys.ts [--executable FILE] [--cases uncompressed,lz4,zstd,native] [--reads 300]
 *
 * - lz4, zstd: franz-go produced the records at full speed, so its batches hold up to 1 MB.
 * - native: `Produce` appended the same records, and the server has compressed all their segments.
 * - uncompressed: like native, in a topic without the setting `compression`.
 *
 * A topic has one partition, in which a key occurs once in 10,000 records, so each of the ten records is in another
 * batch. Each read is a gRPC call for another key. Prints one line of JSON for each case.
 */
import assert from "node:assert/strict";
import { resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { type Client, createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { LogService } from "../../src/gen/proglog/v1/log_service_pb.ts";
import { Deployment } from "../compare/deployment.ts";
import { buildGenerator } from "../compare/generator.ts";
import { runTool } from "../compare/install.ts";
import { proglogSystem } from "../compare/systems.ts";
import { withBench } from "../rpc/bench-directory.ts";
import { median, rounded } from "../rpc/rounds.ts";
import { cpuSecondsOf } from "../rpc/servers.ts";
import { printBanner } from "../support/banner.ts";
import { CLIENT } from "./defaults.ts";
import { bytesIn, watchNewPartitions } from "./footprint.ts";
import { choose } from "./options.ts";

const RECORDS = 150_000;
const SEGMENT_RECORDS = 50_000;
/** The client's keys are `k0` to `k9999`, in turn. */
const KEY_COUNT = 10_000;
/** A prime, so that successive reads use distant keys and reach all of them. */
const KEY_STEP = 3_571;
const LAST_RECORDS = 10;
/** A topic stores more than this per byte as long as one of its three segments is uncompressed. */
const COMPRESSED_RATIO_MAX = 0.45;
const COMPRESSION_MS_MAX = 120_000;
const SOURCE = "source";

type Log = Client<typeof LogService>;

/** @returns the bytes of all keys and values */
async function produceWithKafka(server: Deployment, topic: string, codec: string): Promise<number> {
  await server.run(CLIENT, { mode: "create", topic, partitions: 1 });
  const sample = await server.run(CLIENT, {
    mode: "produce",
    topic,
    codec,
    records: RECORDS,
    dur: "2m",
  });
  return sample["bytes"] ?? NaN;
}

async function copyNatively(server: Deployment, log: Log, topic: string, flags: readonly string[]) {
  runTool([
    ...[...server.system.program.command, "topic", "create", topic, ...flags],
    ...["--max-segment-records", `${SEGMENT_RECORDS}`, "--server", server.clientAddress(0)],
  ]);
  for (let offset = 0n; offset < RECORDS;) {
    const page = await log.consume({ topic: SOURCE, start: { case: "offset", value: offset } });
    await log.produce({ topic, records: page.records.flatMap(({ record }) => record ?? []) });
    offset = page.resumeOffset;
  }
  // One more record closes the last full segment.
  await log.produce({ topic, records: [{ value: Buffer.from("end") }] });
}

async function awaitCompression(storedPerByte: () => number): Promise<void> {
  const deadlineMs = performance.now() + COMPRESSION_MS_MAX;
  while (storedPerByte() > COMPRESSED_RATIO_MAX) {
    assert(performance.now() < deadlineMs, "The server did not compress the closed segments");
    await sleep(250);
  }
}

/** @returns the milliseconds of each read */
async function readKeys(log: Log, topic: string, first: number, count: number): Promise<number[]> {
  const times: number[] = [];
  const start = { case: "lastRecords", value: BigInt(LAST_RECORDS) } as const;
  for (let read = first; read < first + count; read += 1) {
    const number = (read * KEY_STEP) % KEY_COUNT;
    const startMs = performance.now();
    const { records } = await log.consume({ topic, key: Buffer.from(`k${number}`), start });
    times.push(performance.now() - startMs);
    assert.deepEqual(
      records.map(({ offset }) => Number(offset)),
      Array.from(
        { length: LAST_RECORDS },
        (_, at) => RECORDS - (LAST_RECORDS - at) * KEY_COUNT + number,
      ),
    );
  }
  return times;
}

const { values } = parseArgs({
  options: {
    executable: { type: "string", default: "dist/proglog" },
    cases: { type: "string" },
    reads: { type: "string", default: "300" },
  },
});
const cases = choose("case", values.cases, ["uncompressed", "lz4", "zstd", "native"]);
const reads = Number(values.reads);
assert(Number.isInteger(reads) && reads > 0, "--reads must be a positive integer");

await withBench("kafka-keys", async (bench) => {
  const system = proglogSystem("proglog", resolve(values.executable));
  const program = system.install("");
  printBanner({ disk: bench.dir, sync: "always", runtimes: [program.version] });
  buildGenerator();
  buildGenerator(CLIENT);
  const server = await Deployment.start(
    bench,
    { ...system, program },
    { serverCount: 1, isSynced: true },
  );
  const log = createClient(
    LogService,
    createGrpcTransport({ baseUrl: `http://${server.clientAddress(0)}` }),
  );
  const [pid = -1] = server.pids;
  const bytes = await produceWithKafka(server, SOURCE, "lz4");
  for (const topic of cases) {
    const dirs = watchNewPartitions(server);
    const storedPerByte = () => bytesIn(dirs()) / bytes;
    if (topic === "native") {
      await copyNatively(server, log, topic, ["--compression", "on"]);
      await awaitCompression(storedPerByte);
    } else if (topic === "uncompressed") {
      await copyNatively(server, log, topic, []);
    } else {
      await produceWithKafka(server, topic, topic);
    }
    // The first read builds the key index, and the others warm the server up.
    const [firstMs = NaN] = await readKeys(log, topic, 0, reads);
    const cpuBefore = cpuSecondsOf(pid);
    const times = (await readKeys(log, topic, reads, reads)).sort((left, right) => left - right);
    const line = {
      what: "a key's last ten records",
      case: topic,
      p50Ms: rounded(median(times)),
      p99Ms: rounded(times[Math.floor(0.99 * (reads - 1))] ?? NaN),
      serverCpuMs: rounded(((cpuSecondsOf(pid) - cpuBefore) * 1_000) / reads),
      firstMs: rounded(firstMs),
      storedPerByte: rounded(storedPerByte()),
    };
    process.stdout.write(`${JSON.stringify(line)}\n`);
  }
});
