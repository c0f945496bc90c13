import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { ClusterService } from "../../src/gen/proglog/v1/cluster_service_pb.ts";
import { LogService } from "../../src/gen/proglog/v1/log_service_pb.ts";
import { TopicService } from "../../src/gen/proglog/v1/topic_service_pb.ts";
import type { Bench } from "../rpc/bench-directory.ts";
import { cpuSecondsOf, type Runtime, type Server, startProglog } from "../rpc/servers.ts";

const POLL_MS = 250;
const WAIT_MS_MAX = 180_000;

export function clientsOf({ address }: Server) {
  const transport = createGrpcTransport({ baseUrl: `http://${address}` });
  return {
    cluster: createClient(ClusterService, transport),
    log: createClient(LogService, transport),
    topics: createClient(TopicService, transport),
  };
}

/** Starts a cluster on loopback. Server `n` has the data directory `NAME-n`. */
export async function startCluster(
  bench: Bench,
  runtime: Runtime,
  name: string,
  serverCount: number,
): Promise<[Server, ...Server[]]> {
  const first = await bench.start(startProglog(runtime, bench.directory(`${name}-0`)));
  const servers: [Server, ...Server[]] = [first];
  for (let at = 1; at < serverCount; at += 1) {
    const flags = ["--join", first.address];
    servers.push(await bench.start(startProglog(runtime, bench.directory(`${name}-${at}`), flags)));
  }
  const { cluster } = clientsOf(first);
  await secondsUntil("the cluster is complete", async () => {
    const status = await cluster.getStatus({});
    return status.servers === serverCount && status.topicsUnderReplicated === 0;
  });
  return servers;
}

/** Returns a function that sums the series of a metric whose lines contain `label`. */
export async function metricsOf({ address }: Server) {
  const lines = (await (await fetch(`http://${address}/metrics`)).text()).split("\n");
  return (name: string, label = ""): number =>
    lines
      .filter((line) => line.startsWith(`${name} `) || line.startsWith(`${name}{`))
      .filter((line) => line.includes(label))
      .reduce((sum, line) => sum + Number(line.slice(line.lastIndexOf(" "))), 0);
}

export async function secondsUntil(
  what: string,
  isSo: () => Promise<boolean>,
  pollMs = POLL_MS,
): Promise<number> {
  const beganMs = performance.now();
  while (!(await isSo())) {
    if (performance.now() - beganMs > WAIT_MS_MAX)
      throw new Error(`Timed out waiting until ${what}`);
    await sleep(pollMs);
  }
  return (performance.now() - beganMs) / 1_000;
}

export async function secondsOf(work: () => Promise<unknown>): Promise<number> {
  const beganMs = performance.now();
  await work();
  return (performance.now() - beganMs) / 1_000;
}

export interface LoadOptions {
  readonly runtime: Runtime;
  readonly rounds: number;
  /** Of one run. */
  readonly seconds: number;
}

/** What a server has used and done since its start. */
async function usageOf(server: Server) {
  const metric = await metricsOf(server);
  const io = readFileSync(`/proc/${server.pid}/io`, "utf8");
  return {
    cpuSeconds: cpuSecondsOf(server.pid),
    diskBytes: Number(/^write_bytes: (\d+)/m.exec(io)?.[1]),
    /** What it has passed to `write`. Sockets use other calls. */
    writtenBytes: Number(/^wchar: (\d+)/m.exec(io)?.[1]),
    records: metric("proglog_log_append_records_total"),
    batches: metric("proglog_log_append_batches_total"),
    syncs: metric("proglog_journal_sync_duration_seconds_count"),
    forwarded: metric("proglog_rpc_forwarded_total"),
  };
}
type Usage = Awaited<ReturnType<typeof usageOf>>;

/** Returns a function that gives, for each server, by how much a figure has grown during `work`. */
export async function usedBy(servers: readonly Server[], work: () => Promise<unknown>) {
  const before = await Promise.all(servers.map(usageOf));
  await work();
  const after = await Promise.all(servers.map(usageOf));
  return (name: keyof Usage): number[] =>
    after.map((one, at) => one[name] - (before[at]?.[name] ?? 0));
}
