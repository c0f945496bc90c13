/** Measures look-ups by key beside JetStream, and what the index costs a cluster. */
import { loadavg } from "node:os";
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { buildGenerator } from "../compare/generator.ts";
import { runTool } from "../compare/install.ts";
import { writeFiles } from "../compare/publish.ts";
import {
  BASELINE,
  encodeResults,
  formatNumber,
  type Measurement,
  type Results,
  withoutBaseline,
} from "../compare/results.ts";
import { checkMachine, select, settingsOf } from "../compare/setup.ts";
import { NATS, proglogSystem, type System } from "../compare/systems.ts";
import { methodOf } from "../compare/tables.ts";
import { withBench } from "../rpc/bench-directory.ts";
import { CONFIGURATIONS, measurePrefixes, GENERATOR as PREFIX_GENERATOR } from "./prefixes.ts";
import { PREFIXES_PATH, prefixTablesOf, RESULTS_PATH, tablesOf } from "./report.ts";
import { CONNECTIONS, GENERATOR, measureCluster, measureLookUps } from "./workloads.ts";

const USAGE = `Usage: npm run bench -- keys [OPTIONS]

Measures look-ups by key and reads by prefix, in about 40 minutes. It needs Linux, Go, and 12 GB of memory.

  --parts LIST            look-ups,cluster,prefixes
  --systems LIST          proglog,nats
  --millions LIST         the numbers of keys for look-ups (default 1,10,100)
  --connections LIST      shared,separate: one connection for all look-ups in flight, or one for each (default shared)
  --peer-millions N       JetStream gets at most this many keys or records (default 10)
  --cluster-millions N    the keys on three servers (default 10)
  --prefix-millions LIST  the numbers of records under prefixes (default 10,100)
  --rounds N              the turns of each server (default 5)
  --seconds N             the time of a turn (default 4)
  --quick                 one short round with a twentieth of the keys, to test the benchmark
  --publish               replace the results of the parts that were run
  --executable FILE       measure this executable instead of building one
  --baseline FILE         also measure the look-ups of this executable, such as the previous release
  --peers-dir DIR         where NATS is installed (default dist/peers)
`;

function parseOptions() {
  return parseArgs({
    options: {
      parts: { type: "string", default: "look-ups,cluster,prefixes" },
      systems: { type: "string", default: "proglog,nats" },
      millions: { type: "string", default: "1,10,100" },
      connections: { type: "string", default: "shared" },
      "peer-millions": { type: "string", default: "10" },
      "cluster-millions": { type: "string", default: "10" },
      "prefix-millions": { type: "string", default: "10,100" },
      rounds: { type: "string" },
      seconds: { type: "string" },
      quick: { type: "boolean", default: false },
      publish: { type: "boolean", default: false },
      executable: { type: "string" },
      baseline: { type: "string" },
      "peers-dir": { type: "string", default: "dist/peers" },
      help: { type: "boolean", short: "h", default: false },
    },
  }).values;
}

function limitedProglog(name: string, executable: string): System {
  const proglog = proglogSystem(name, executable);
  return {
    ...proglog,
    configuration: "`--memory-limit 256MiB`, `GetLatest` with one key",
    configure: (setup, program) => [...proglog.configure(setup, program), "--memory-limit=256MiB"],
  };
}

function allSystems(executable: string): System[] {
  return [
    limitedProglog("proglog", executable),
    { ...NATS, configuration: "File storage, a subject for each key, direct gets" },
  ];
}

async function main(options: ReturnType<typeof parseOptions>): Promise<void> {
  const { rounds, seconds, scale } = settingsOf(options, { rounds: 5, seconds: 4 });
  const countOf = (millions: string) => {
    const count = Math.round(Number(millions) * 1e6 * scale);
    if (!(count >= 1)) throw new Error(`"${millions}" is not a positive number of millions`);
    return count;
  };
  const peerCountMax = countOf(options["peer-millions"]);
  const clusterCount = countOf(options["cluster-millions"]);
  const parts = select(
    "part",
    options.parts,
    new Map(["look-ups", "cluster", "prefixes"].map((id) => [id, id])),
  );
  const connections = select(
    "kind of connection",
    options.connections,
    new Map(CONNECTIONS.map((kind) => [kind, kind])),
  );
  if (options.publish && !connections.includes("shared"))
    throw new Error("--publish needs the shared connection, whose result is in the README");
  const known = allSystems(resolve(options.executable ?? "dist/proglog"));
  const selected = select("system", options.systems, new Map(known.map((one) => [one.name, one])));
  if (options.baseline !== undefined)
    selected.push(limitedProglog(BASELINE, resolve(options.baseline)));
  const machine = checkMachine();
  if (options.executable === undefined) runTool([process.execPath, "scripts/build/executable.ts"]);
  for (const generator of [GENERATOR, PREFIX_GENERATOR]) buildGenerator(generator);
  const peersDir = resolve(options["peers-dir"]);
  const systems = selected.map((system) => ({ ...system, program: system.install(peersDir) }));
  const casesOf = (millions: string) =>
    systems
      .flatMap((system) => millions.split(",").map((one) => ({ system, count: countOf(one) })))
      .filter(({ system, count }) => system.client === "proglog" || count <= peerCountMax);
  const [keyCases, prefixCases] = [casesOf(options.millions), casesOf(options["prefix-millions"])];
  const proglog = parts.includes("cluster") && systems.find(({ name }) => name === "proglog");

  const resultsOf = (
    measurements: Measurement[],
    notes: string[],
    configurationOf: (system: System) => string,
  ): Results => {
    const run = {
      date: new Date().toISOString().slice(0, 10),
      machine: `${machine}, load average ${loadavg()[0]?.toFixed(1)}`,
      rounds,
      seconds,
      notes,
      systems: systems.map((system) => {
        const { name, title, program } = system;
        return { name, title, configuration: configurationOf(system), version: program.version };
      }),
    };
    return { run, measurements };
  };
  const report = (path: string, results: Results, tables: (results: Results) => string) => {
    if (results.measurements.length === 0) return;
    process.stdout.write(`${tables(results)}\n\n${methodOf(results)}\n`);
    if (options.publish) writeFiles(new Map([[path, encodeResults(withoutBaseline(results))]]));
  };

  await withBench("keys", async (bench) => {
    const plan = { bench, rounds, seconds };
    const ofKeys = [
      ...(parts.includes("look-ups") ? await measureLookUps(plan, keyCases, connections) : []),
      ...(proglog ? await measureCluster(plan, proglog, clusterCount) : []),
    ];
    const notes = proglog
      ? [`The three servers begin with ${formatNumber(clusterCount)} keys`]
      : [];
    report(
      RESULTS_PATH,
      resultsOf(ofKeys, notes, (system) => system.configuration),
      tablesOf,
    );
    const ofPrefixes = parts.includes("prefixes") ? await measurePrefixes(plan, prefixCases) : [];
    const configurationOf = (system: System) => CONFIGURATIONS[system.client ?? system.name] ?? "";
    report(PREFIXES_PATH, resultsOf(ofPrefixes, [], configurationOf), prefixTablesOf);
  });
}

try {
  const options = parseOptions();
  if (options.help) process.stdout.write(USAGE);
  else await main(options);
} catch (error) {
  process.stderr.write(`${(error as Error).message}\n`);
  process.exitCode = 1;
}
