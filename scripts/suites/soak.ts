/**
 * Runs three servers under a light mixed load, and reports how their use of resources develops. Needs Linux and
 * `npm run build`. See docs/internals/testing.md.
 *
 *   npm run suite -- soak [--minutes 120] [--only WORKLOAD,WORKLOAD] [--speed 1]
 */
import { randomUUID } from "node:crypto";
import { appendFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { parseArgs } from "node:util";
import { createAdmin } from "../../src/sdk/admin.ts";
import { ClusterProcesses } from "../../test/support/child-process/cluster.ts";
import { makeDirectory } from "../../test/support/child-process/server.ts";
import { kafkaLoad } from "../../test/system/soak/kafka-load.ts";
import { churnLoad, createTopics, open, steadyLoad } from "../../test/system/soak/native-load.ts";
import { Progress } from "../../test/system/soak/progress.ts";
import { directoryMib, sampleServer } from "../../test/system/soak/samples.ts";
import { type Sample, trendOf } from "../../test/system/soak/trend.ts";

const { values } = parseArgs({
  options: {
    minutes: { type: "string", default: "120" },
    only: { type: "string" },
    speed: { type: "string", default: "1" },
  },
});
const [minutes, speed] = [Number(values.minutes), Number(values.speed)];
if (![minutes, speed].every((value) => value > 0 && Number.isFinite(value))) {
  process.stderr.write("--minutes and --speed must be positive numbers\n");
  process.exit(2);
}
const sampleMs = minutes < 10 ? 15_000 : 60_000;
const dir = makeDirectory("soak");
const samples: Sample[] = [];

function say(line: string): void {
  process.stdout.write(`${new Date().toISOString().slice(11, 19)} ${line}\n`);
}

async function startCluster(): Promise<ClusterProcesses> {
  writeFileSync(join(dir, "secret"), randomUUID(), { mode: 0o600 });
  Object.assign(process.env, {
    BUN_OPTIONS: `--preload ${resolve("test/system/soak/probe.ts")}`,
    SOAK_DIR: dir,
    SOAK_SAMPLE_MS: `${sampleMs}`,
  });
  const flags = [
    ...["--access", "closed", "--cluster-secret-file", join(dir, "secret")],
    ...["--archive", join(dir, "archive"), "--archive-retention", "5m"],
    ...["--journal-file-bytes", "16MiB", "--checkpoint-bytes", "16MiB", "--memory-limit", "512MiB"],
  ];
  const started = await ClusterProcesses.start({ dir, flags, hasPings: false, isClosed: true });
  process.once("exit", () => void started.close());
  for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => process.exit(1));
  // Forced collections could hide growth, so the last server runs without them.
  for (const { pid } of started.nodes.slice(0, -1)) writeFileSync(join(dir, `collect-${pid}`), "");
  return started;
}

async function keepReading(read: () => Promise<void>): Promise<void> {
  for (;;) {
    await read().catch((error) => say(`A reader restarts: ${error}`));
    await pause(1_000);
  }
}

async function prepareWorkloads({ nodes }: ClusterProcesses) {
  const addresses = nodes.map(({ address }) => address);
  const urls = addresses.map((address) => `http://${address}`);
  const first = open(urls.slice(0, 1), nodes[0]?.adminToken ?? "", false);
  const grants = [{ actions: ["admin"] as const, topic: "*" }];
  const { secret } = await createAdmin(first).createToken("soak", { grants });
  await first.close();
  const log = open(urls, secret);
  await createTopics(log);
  const all = {
    ...steadyLoad(log, (read) => void keepReading(read)),
    ...churnLoad(log, urls, secret),
    ...(await kafkaLoad(addresses, secret)),
  };
  return (values.only?.split(",") ?? Object.keys(all)).map((name) => {
    const workload = all[name];
    if (workload === undefined) throw new Error(`--only accepts ${Object.keys(all).join(", ")}`);
    return { ...workload, intervalMs: workload.intervalMs / speed, progress: new Progress(name) };
  });
}

const cluster = await startCluster();
const workloads = await prepareWorkloads(cluster);
const startMs = performance.now();
const running = new Set(workloads.map(({ progress }) => progress));
say(`Samples, logs and data are in ${dir}`);
for (const { progress, ...workload } of workloads) {
  void progress.run(workload, startMs + minutes * 60_000, say).then(() => running.delete(progress));
}

function record(source: string, measured: Pick<Sample, "figures"> & { details: unknown }): void {
  const sample = { minute: (performance.now() - startMs) / 60_000, source, ...measured };
  samples.push(sample);
  appendFileSync(join(dir, "samples.jsonl"), `${JSON.stringify(sample)}\n`);
}

while ([...running].some(({ isStalled }) => !isStalled)) {
  await pause(sampleMs);
  if (cluster.nodes.some(({ isRunning }) => !isRunning)) break;
  for (const node of cluster.nodes) {
    await sampleServer(node, dir).then(
      (measured) => record(node.name, measured),
      (error) => say(`No sample of ${node.name}: ${error}`),
    );
  }
  const figures = { "disk (MiB)": directoryMib(join(dir, "archive")) };
  record("archive", { figures, details: workloads.map(({ progress }) => progress) });
}

process.stdout.write(`${trendOf(samples, minutes)}\n`);
const failures = workloads.flatMap(({ progress }) => progress.failure ?? []);
for (const { progress } of workloads) {
  say(`${progress.name}: ${progress.rounds} rounds, ${progress.errors} transient errors`);
}
for (const { name, isRunning } of cluster.nodes) {
  if (!isRunning) failures.push(`${name} has ended`);
  if (!samples.some(({ source }) => source === name)) failures.push(`${name} has no samples`);
}
say(failures.length === 0 ? "Passed" : `Failed: ${failures.join("; ")}`);
await cluster.close();
process.exit(failures.length === 0 ? 0 : 1);
