/**
 * Workers that share a topic: proglog's groups beside pull consumers of JetStream and XREADGROUP with XACK of Redis,
 * each with its stock Go client, on disk before an append is answered.
 *
 *   node bench/groups/run.ts [--peers-dir dist/peers] [--rounds 3] [--members 1,10,100] [--systems proglog,nats,redis]
 *     [--only 'drain|one'] [--warm 8] [--calls 2] [--rate 500]
 *
 * A member of proglog or Redis has so many calls under way: with two it gets the next records while it settles the last
 * ones. JetStream's client fetches ahead by itself, and waits for no settlement.
 *
 * - drain: 50,000 records of 100 B are there; the members take and settle them, up to 100 at once.
 * - deliver: so many appends a second, of one record or of 100; the time from the start of an append until a member has
 *   each record.
 *
 * Needs `npm run build` and Go, and installs the other systems like `npm run bench -- compare`. Prints JSON lines, medians
 * of the rounds; ratios are those of records a second, or of the p99. It takes about 5 minutes.
 */
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { Deployment } from "../compare/deployment.ts";
import { buildGenerator as buildComparisonGenerator } from "../compare/generator.ts";
import { allSystems, installAll } from "../compare/systems.ts";
import { withBench } from "../rpc/bench-directory.ts";
import { compare, type Entrant, type Sample } from "../rpc/rounds.ts";
import { cpuSecondsOf } from "../rpc/servers.ts";
import { printBanner } from "../support/banner.ts";
import { buildGenerator, runGenerator } from "./generator.ts";

const LOADS = {
  drain: { flags: ["-load", "drain", "-records", "50000"], rate: "recordsPerSecond" },
  "deliver one": { flags: ["-load", "deliver", "-seconds", "2"], rate: "p99Ms" },
  "deliver 100": { flags: ["-load", "deliver", "-seconds", "2", "-batch", "100"], rate: "p99Ms" },
} as const;

const { values } = parseArgs({
  options: {
    "peers-dir": { type: "string", default: "dist/peers" },
    rounds: { type: "string", default: "3" },
    members: { type: "string", default: "1,10,100" },
    systems: { type: "string", default: "proglog,nats,redis" },
    only: { type: "string", default: "" },
    warm: { type: "string", default: "8" },
    rate: { type: "string", default: "500" },
    calls: { type: "string", default: "2" },
  },
});

async function run(deployment: Deployment, flags: readonly string[]): Promise<Sample> {
  const [pid = -1] = deployment.pids;
  const before = cpuSecondsOf(pid);
  const { records, recordsPerSecond, p50Ms, p99Ms } = await runGenerator([
    ...["-system", deployment.system.name, "-addr", deployment.clientAddress(0)],
    ...["-calls", values.calls, "-rate", values.rate, ...flags],
  ]);
  const serverCpuUs = ((cpuSecondsOf(pid) - before) * 1e6) / records;
  return {
    recordsPerSecond,
    serverCpuUs,
    ...(p50Ms === undefined || p99Ms === undefined ? {} : { p50Ms, p99Ms }),
  };
}

const known = allSystems(resolve("dist/proglog"));
const systems = values.systems.split(",").map((name) => {
  const system = known.find((one) => one.name === name);
  if (system === undefined) throw new Error(`No system is called ${name}`);
  return system;
});
const installed = installAll(systems, resolve(values["peers-dir"]));
buildGenerator();
// A deployment uses this generator to find out when its servers are ready.
buildComparisonGenerator();
await withBench("groups", async (bench) => {
  printBanner({ disk: bench.dir, sync: "always", runtimes: ["bun"] });
  const deployments: Deployment[] = [];
  for (const system of installed) {
    deployments.push(await Deployment.start(bench, system, { serverCount: 1, isSynced: true }));
  }
  // Bun compiles what runs often, so that the first runs of proglog say little. The others are compiled.
  for (const deployment of deployments) {
    const runCount = deployment.system.name === "proglog" ? Number(values.warm) : 1;
    for (let at = 0; at < runCount; at += 1) {
      await run(deployment, [...LOADS.drain.flags, "-members", "1"]);
      if (deployment.system.name !== "proglog") continue;
      await run(deployment, [...LOADS["deliver 100"].flags, "-members", "1"]);
    }
  }
  for (const [what, { flags, rate }] of Object.entries(LOADS)) {
    if (!new RegExp(values.only).test(what)) continue;
    for (const members of values.members.split(",")) {
      const entrants = deployments.map((deployment): Entrant => {
        const { name } = deployment.system;
        return {
          name,
          fields: { members: Number(members) },
          ...(name === "proglog" ? {} : { ratios: { toProglog: "proglog" } }),
          run: () => run(deployment, [...flags, "-members", members]),
        };
      });
      await compare(entrants, { what: `groups, ${what}`, rounds: Number(values.rounds), rate });
    }
  }
});
