/**
 * What a group costs beside appends: appends at a fixed rate, with and without members that take and settle everything,
 * in turn. Servers and load generator are processes of their own.
 *
 *   node bench/groups/beside-appends.ts [--servers 1] [--runtime bun] [--rate 500] [--batch 100] [--members 10]
 *     [--take 1000] [--sync always] [--rounds 5] [--seconds 2] [--warm 8]
 *
 * Needs Go. Prints medians as lines of JSON: latencies of appends, processor time of all servers for each appended
 * record, and with a group also the time from the start of an append until a member has its records.
 */
import { parseArgs } from "node:util";
import { type Bench, withBench } from "../rpc/bench-directory.ts";
import { median, say } from "../rpc/rounds.ts";
import { cpuSecondsOf, type Runtime, type Server, startProglog } from "../rpc/servers.ts";
import { buildGenerator, type GeneratorResult, runGenerator } from "./generator.ts";

const KEYS = 100_000;

const { values } = parseArgs({
  options: {
    servers: { type: "string", default: "1" },
    runtime: { type: "string", default: "bun" },
    rate: { type: "string", default: "500" },
    batch: { type: "string", default: "100" },
    members: { type: "string", default: "10" },
    take: { type: "string", default: "1000" },
    sync: { type: "string", default: "always" },
    rounds: { type: "string", default: "5" },
    seconds: { type: "string", default: "2" },
    warm: { type: "string", default: "8" },
  },
});

interface Round extends GeneratorResult {
  readonly cpuUs: number;
}

/** The servers, which are one cluster. */
async function startServers(bench: Bench): Promise<readonly Server[]> {
  const servers: Server[] = [];
  for (let place = 0; place < Number(values.servers); place += 1) {
    const flags = ["--sync", values.sync];
    if (servers[0] !== undefined) flags.push("--join", servers[0].address);
    const dir = bench.directory(`server-${place}`);
    servers.push(await bench.start(startProglog(values.runtime as Runtime, dir, flags)));
  }
  return servers;
}

async function runRound(servers: readonly Server[], members: string): Promise<Round> {
  const cpuSeconds = () => servers.reduce((sum, { pid }) => sum + cpuSecondsOf(pid), 0);
  const before = cpuSeconds();
  const { rate, batch, take, seconds } = values;
  const result = await runGenerator([
    ...["-addr", servers[0]?.address ?? "", "-load", "deliver", "-keys", `${KEYS}`],
    ...["-pause", servers.length > 1 ? "1s" : "0s", "-members", members],
    ...["-rate", rate, "-batch", batch, "-take", take, "-seconds", seconds],
  ]);
  return { ...result, cpuUs: ((cpuSeconds() - before) * 1e6) / result.records };
}

function report(name: string, rounds: readonly Round[]): void {
  const middle = (read: (round: Round) => number | undefined) => {
    return Number(median(rounds.map((round) => read(round) ?? 0)).toFixed(2));
  };
  const deliveryP50Ms = middle(({ p50Ms }) => p50Ms);
  say({
    what: "groups",
    name,
    ...values,
    appendP50Ms: middle(({ appendP50Ms }) => appendP50Ms),
    appendP99Ms: middle(({ appendP99Ms }) => appendP99Ms),
    recordsPerSecond: middle(({ recordsPerSecond }) => recordsPerSecond),
    cpuUsPerRecord: middle(({ cpuUs }) => cpuUs),
    ...(deliveryP50Ms > 0 && { deliveryP50Ms, deliveryP99Ms: middle(({ p99Ms }) => p99Ms) }),
  });
}

buildGenerator();
await withBench("groups", async (bench) => {
  const servers = await startServers(bench);
  for (let round = 0; round < Number(values.warm); round += 1) {
    await runRound(servers, values.members);
  }
  const without: Round[] = [];
  const beside: Round[] = [];
  for (let round = 0; round < Number(values.rounds); round += 1) {
    without.push(await runRound(servers, "0"));
    beside.push(await runRound(servers, values.members));
  }
  report("appends alone", without);
  report("with a group", beside);
});
