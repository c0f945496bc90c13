import { readdirSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Code, ConnectError } from "@connectrpc/connect";
import { forEachOf } from "../../src/base/for-each.ts";
import { partitionName } from "../../src/base/partitions.ts";
import { ReplicaRole } from "../../src/gen/proglog/v1/cluster_service_pb.ts";
import type { Bench } from "../rpc/bench-directory.ts";
import { rounded, type Sample, say, sumOf } from "../rpc/rounds.ts";
import {
  cpuSecondsOf,
  memoryBytesOf,
  type Runtime,
  type Server,
  startProglog,
} from "../rpc/servers.ts";
import { clientsOf, metricsOf, secondsOf, secondsUntil, startCluster } from "./cluster.ts";

const TOPIC_PARTITIONS_MAX = 1_024;
const IN_FLIGHT = 128;
const CALL = { timeoutMs: 60_000 };
/** Two rounds of the slowest periodic work. */
const IDLE_SECONDS = 20;
/** The pause between two polls whose cost grows with the partitions. */
const SLOW_POLL_MS = 2_000;
const ELECTION_POLL_MS = 500;

/** Three servers with many partitions: creation, idle cost, the loss of a server, and its return. */
export async function measureMany(bench: Bench, runtime: Runtime, count: number): Promise<void> {
  const [first, second = first, third = first] = await startCluster(bench, runtime, "many", 3);
  const all = [first, second, third];
  const rest = [first, second];
  const { topics } = clientsOf(first);
  const names: string[] = [];
  await step("create", all, async () => {
    const times: number[] = [];
    while (names.length < count) {
      const topic = `many-${times.length}`;
      const partitions = Math.max(2, Math.min(TOPIC_PARTITIONS_MAX, count - names.length));
      times.push(
        await secondsOf(() => topics.createTopic({ topic, settings: { partitions } }, CALL)),
      );
      for (let at = 0; at < partitions; at += 1) names.push(partitionName(topic, at));
    }
    return { partitions: names.length, longestSeconds: Math.max(...times) };
  });
  await step("append to each", all, () => appendToEach(first, names));
  await step("settle", all, () => untilSettled(all));
  await idle("idle", all);

  const led = await ledBy(third);
  const wonBefore = await electionsWon(rest);
  process.kill(third.pid, "SIGKILL");
  await step("elect after kill -9", rest, async () => {
    const isLed = async () => (await electionsWon(rest)) - wonBefore >= led.size;
    await secondsUntil("all partitions have a leader", isLed, ELECTION_POLL_MS);
    return { partitions: led.size };
  });
  await step("append to each of those", rest, () => appendToEach(first, [...led]));
  await step("settle", rest, () => untilQuiesced(rest));
  await idle("idle with a server down", rest);

  const flags = ["--listen", third.address];
  const again = await bench.start(startProglog(runtime, bench.directory("many-2"), flags));
  say({
    what: "restart",
    readySeconds: rounded(again.readyMs / 1_000),
    cpuSeconds: cpuSecondsOf(again.pid),
  });
  await step("catch up and balance", [...rest, again], () => untilSettled([...rest, again]));
  for (const { pid } of [...rest, again]) process.kill(pid, "SIGKILL");
}

/** Prints the time that `work` takes, and what each server uses meanwhile. */
async function step(
  what: string,
  servers: readonly Server[],
  work: () => Promise<Sample | undefined>,
): Promise<void> {
  const before = servers.map(({ pid }) => cpuSecondsOf(pid));
  const beganMs = performance.now();
  const fields = await work();
  const seconds = (performance.now() - beganMs) / 1_000;
  const used = servers.map(({ pid }, at) => cpuSecondsOf(pid) - (before[at] ?? 0));
  say({
    what,
    seconds: rounded(seconds),
    ...Object.fromEntries(
      Object.entries(fields ?? {}).map(([name, value]) => [name, rounded(value)]),
    ),
    cpuSeconds: used.map((one) => one.toFixed(1)).join(" "),
    cpuPercent: used.map((one) => ((100 * one) / seconds).toFixed(1)).join(" "),
    residentMb: servers.map(({ pid }) => Math.round(memoryBytesOf(pid, "VmRSS") / 1e6)).join(" "),
    openFiles: servers.map(({ pid }) => readdirSync(`/proc/${pid}/fd`).length).join(" "),
  });
}

function idle(what: string, servers: readonly Server[]): Promise<void> {
  return step(what, servers, () => sleep(1_000 * IDLE_SECONDS, undefined));
}

/** Appends one record to each partition through one server, which forwards those that others lead. */
async function appendToEach(server: Server, names: readonly string[]): Promise<undefined> {
  const { log } = clientsOf(server);
  const records = [{ value: new Uint8Array(100) }];
  await forEachOf(names, IN_FLIGHT, (topic) =>
    secondsUntil(`${topic} is writable`, () =>
      log.produce({ topic, records }, CALL).then(
        () => true,
        (error) => {
          if (ConnectError.from(error).code !== Code.Unavailable) throw error;
          return false;
        },
      ),
    ),
  );
}

async function ledBy(server: Server): Promise<ReadonlySet<string>> {
  const { cluster } = clientsOf(server);
  const { serverId } = await cluster.getStatus({});
  const names = new Set<string>();
  let pageToken = "";
  do {
    const page = await cluster.listReplicas({ serverId, pageSize: 1_000, pageToken });
    for (const { topic, role } of page.replicas) {
      if (role === ReplicaRole.LEADER && topic.includes("~")) names.add(topic);
    }
    pageToken = page.nextPageToken;
  } while (pageToken !== "");
  return names;
}

async function electionsWon(servers: readonly Server[]): Promise<number> {
  const metrics = await Promise.all(servers.map(metricsOf));
  return sumOf(metrics.map((metric) => metric("proglog_raft_elections_won_total")));
}

async function untilQuiesced(servers: readonly Server[]): Promise<undefined> {
  for (const server of servers) {
    // The catalogue may stay awake.
    const isQuiet = async () => (await metricsOf(server))("proglog_raft_groups_awake") <= 1;
    await secondsUntil("the partitions have quiesced", isQuiet, SLOW_POLL_MS);
  }
}

/** Resolves when the leaders are balanced, and the partitions have quiesced. */
async function untilSettled(servers: readonly Server[]) {
  const [first] = servers;
  if (first === undefined) return undefined;
  const { cluster } = clientsOf(first);
  const isBalanced = async () => {
    const { transfers } = await cluster.rebalance({ validateOnly: true }, CALL);
    return transfers.length === 0;
  };
  const balancedSeconds = await secondsUntil("the leaders are balanced", isBalanced, SLOW_POLL_MS);
  await untilQuiesced(servers);
  return { balancedSeconds };
}
