/**
 * Measures share groups on proglog and on Kafka, and proglog's own workers.
 *
 *   node bench/groups/shares.ts [--peers-dir dist/peers] [--rounds 3] [--records 200000]
 *     [--members 1,10,100] [--keys 0,1000,skewed,mixed] [--systems shares,kafka,workers] [--profile DIR]
 *     [--executable dist/proglog]
 *
 * It needs `npm run build`, Go, Java and Maven. `--profile` runs proglog from its sources with Bun's CPU profiler.
 *
 * The members of one group accept a backlog of 100 B records in one partition, on one server. Each cell has the records per
 * second, and the server's CPU time per record. Share groups use franz-go with its defaults, and proglog's own workers use
 * gRPC with the same limits. proglog syncs each lease and acknowledgement, and keeps the order of each key. Kafka does neither.
 *
 * `--keys skewed` has records of 1 kB in LZ4 batches of 1 MB, with 10,000 keys that roughly follow Zipf's distribution. The
 * most frequent key has 7.5% of the records, and a share group needs one round trip for each of them. With `--keys mixed`,
 * every hundredth record also has 100 kB, and other clients append and fetch meanwhile.
 */
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { Comparison } from "../compare/comparison.ts";
import type { Deployment } from "../compare/deployment.ts";
import { buildGenerator as buildComparisonGenerator } from "../compare/generator.ts";
import { formatNumber } from "../compare/results.ts";
import { select } from "../compare/setup.ts";
import { configureKafka, KAFKA, proglogSystem, type System } from "../compare/systems.ts";
import { withBench } from "../rpc/bench-directory.ts";
import { median } from "../rpc/rounds.ts";
import { describeMachine } from "../support/banner.ts";
import { buildGenerator, runGenerator } from "./generator.ts";

const WARM_UP_MEMBERS = "10";

const { values: options } = parseArgs({
  options: {
    "peers-dir": { type: "string", default: "dist/peers" },
    rounds: { type: "string", default: "3" },
    records: { type: "string", default: "200000" },
    members: { type: "string", default: "1,10,100" },
    keys: { type: "string", default: "0,1000,skewed,mixed" },
    systems: { type: "string", default: "shares,kafka,workers" },
    executable: { type: "string", default: "dist/proglog" },
    profile: { type: "string" },
  },
});

/** @param keys their number, or the name of a backlog with larger and therefore fewer records */
function backlogOf(keys: string): { readonly title: string; readonly flags: readonly string[] } {
  const skewed = [
    "-keys=10000",
    "-skewed",
    "-compressed",
    "-size=1000",
    `-records=${Math.ceil(Number(options.records) / 2)}`,
  ];
  if (keys === "skewed") return { title: "Skewed", flags: skewed };
  if (keys === "mixed")
    return { title: "Skewed, mixed load", flags: [...skewed, "-mixed", "-beside"] };
  const title = keys === "0" ? "None" : formatNumber(Number(keys));
  return { title, flags: [`-keys=${keys}`, `-records=${options.records}`] };
}

function ownSystem(name: string, title: string): System {
  const system = { ...proglogSystem(name, resolve(options.executable)), title };
  if (options.profile === undefined) return system;
  const flags = ["--cpu-prof-md", `--cpu-prof-dir=${resolve(options.profile, name)}`];
  const command = [resolve("node_modules/.bin/bun"), ...flags, resolve("src/main.ts")];
  return { ...system, install: () => ({ command, version: "from its sources" }) };
}

const SYSTEMS: readonly System[] = [
  ownSystem("shares", "proglog, share group"),
  {
    ...KAFKA,
    title: "Kafka, share group",
    configure: (setup, program) =>
      configureKafka(setup, program, [
        "offsets.topic.num.partitions=1",
        "share.coordinator.state.topic.num.partitions=1",
        "offsets.topic.replication.factor=1",
        "share.coordinator.state.topic.replication.factor=1",
        "share.coordinator.state.topic.min.isr=1",
        // Members then get their partitions with the first heartbeat. Joining is not measured.
        "group.share.assignment.interval.ms=0",
        "group.share.assignor.offload.enable=false",
      ]),
  },
  ownSystem("workers", "proglog, own workers"),
];

async function drain(deployment: Deployment, members: string, keys: string) {
  // The workers get the limits of a share group, and also fetch ahead.
  const client =
    deployment.system.name === "workers"
      ? ["-system=proglog", "-take=500", "-open=2000", "-calls=2"]
      : ["-system=shares"];
  const {
    records,
    recordsPerSecond,
    serverCpuSeconds = Number.NaN,
  } = await runGenerator([
    ...[...client, `-addr=${deployment.clientAddress(0)}`, `-pids=${deployment.pids}`],
    ...[`-members=${members}`, ...backlogOf(keys).flags],
  ]);
  return { recordsPerSecond, cpuUs: (serverCpuSeconds * 1e6) / records };
}

function sectionOf({ measurements, systems }: Comparison): string {
  const header = ["Keys", "Members", ...systems.map(({ title }) => title)];
  const rows = Array.from(
    Map.groupBy(measurements, ({ workload }) => workload),
    ([workload, own]) => [
      workload,
      ...own.map(({ figures }) => {
        const [rate, cpu] = ["recordsPerSecond", "cpuUs"].map((name) =>
          formatNumber(median(figures[name] ?? [])),
        );
        return `${rate} (${cpu} µs)`;
      }),
    ],
  );
  const versions = new Set(
    systems.map(({ program, title }) => `${title.split(",")[0]} ${program.version}`),
  );
  return [
    ...[header, header.map(() => "---"), ...rows].map((cells) => `| ${cells.join(" | ")} |`),
    "",
    `- Machine: ${describeMachine("dist")}`,
    `- Versions: ${[...versions].join(", ")}`,
    `- Medians of ${options.rounds} rounds with ${formatNumber(Number(options.records))} records each`,
  ].join("\n");
}

const systems = select(
  "system",
  options.systems,
  new Map(SYSTEMS.map((one) => [one.name, one])),
).map((system) => ({ ...system, program: system.install(resolve(options["peers-dir"])) }));
buildGenerator();
// A deployment uses this generator to find out when its servers are ready.
buildComparisonGenerator();
await withBench("shares", async (bench) => {
  const comparison = new Comparison(bench, systems, {
    rounds: Number(options.rounds),
    seconds: 0,
    scale: 1,
  });
  await comparison.deploy({ serverCount: 1, isSynced: true }, async (deployments) => {
    for (const keys of options.keys.split(",")) {
      const warm = await comparison.prepare("warm-up", deployments, async (one) => {
        for (let round = 0; round < comparison.settings.rounds; round += 1)
          await drain(one, WARM_UP_MEMBERS, keys);
      });
      for (const members of options.members.split(",")) {
        const workload = `${backlogOf(keys).title} | ${members}`;
        await comparison.measure(workload, warm, (one) => drain(one, members, keys));
      }
    }
    // A profiler writes its output only if the server exits normally.
    if (options.profile !== undefined)
      await Promise.all(deployments.map(({ servers }) => servers[0]?.kill("SIGTERM")));
  });
  if (comparison.failures.length > 0) throw new Error(comparison.failures.join("\n"));
  process.stdout.write(`${sectionOf(comparison)}\n`);
});
