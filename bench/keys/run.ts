/** Measures look-ups by key beside JetStream, and what the index costs a cluster. */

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
import { checkMachine, describeRun, select, settingsOf, warmUpOf } from "../compare/setup.ts";
import { type InstalledSystem, NATS, proglogSystem, type System } from "../compare/systems.ts";
import { methodOf } from "../compare/tables.ts";
import { withBench } from "../rpc/bench-directory.ts";
import { EXPIRY_CONFIGURATIONS, EXPIRY_ROWS, measureExpiry } from "./expiry.ts";
import { describeLibraries, LIBRARY_ROWS, measureLibraries } from "./libraries.ts";
import { LIBRARIES_PATH, libraryTableOf } from "./library-report.ts";
import {
  CONFIGURATIONS,
  measurePrefixes,
  GENERATOR as PREFIX_GENERATOR,
  PREFIX_ROWS,
} from "./prefixes.ts";
import {
  EXPIRY_PATH,
  expiryTableOf,
  PREFIXES_PATH,
  prefixTablesOf,
  RESULTS_PATH,
  tablesOf,
} from "./report.ts";
import {
  CONNECTIONS,
  GENERATOR,
  LOOK_UP_ROWS,
  measureClusters,
  measureLookUps,
} from "./workloads.ts";

const ROWS_BY_PART = new Map([
  ["look-ups", LOOK_UP_ROWS],
  ["libraries", LIBRARY_ROWS],
  ["cluster", ["cluster"]],
  ["prefixes", PREFIX_ROWS],
  ["expiry", EXPIRY_ROWS],
]);

const USAGE = `Usage: npm run bench -- keys [OPTIONS]

Measures look-ups by key, reads by prefix and expiry, in about 75 minutes. It needs Linux, Go, Python, and 12 GB of memory.

  --parts LIST            look-ups,libraries,cluster,prefixes,expiry
  --rows LIST             only these rows of the parts (default all)
  --systems LIST          proglog,proglog-default,nats; proglog has 256 MiB, and proglog-default, which
                          takes part only in the look-ups, has the default memory limit
  --millions LIST         the numbers of keys for look-ups (default 1,10,100)
  --connections LIST      shared,separate: one connection for all look-ups in flight, or one for each (default shared)
  --peer-millions N       JetStream and proglog-default get at most this many keys or records (default 10)
  --cluster-millions N    the keys on three servers (default 10)
  --prefix-millions LIST  the numbers of records under prefixes (default 10,100)
  --expiry-millions N     the keys that expire or are held, and ten times the keys that are renewed (default 10)
  --rounds N              the turns of each server (default 5)
  --seconds N             the time of a turn (default 4)
  --warm-up N             the seconds of load that proglog gets before each kind of read (default three turns)
  --quick                 one short round with a twentieth of the keys, to test the benchmark
  --publish               replace the results of the parts that were run; it excludes --rows
  --executable FILE       measure this executable instead of building one
  --baseline FILE         also measure this executable, such as the previous release; it is not published
  --peers-dir DIR         where NATS is installed (default dist/peers)

Rows:
${[...ROWS_BY_PART].map(([part, rows]) => `  ${part.padEnd(24)}${rows}`).join("\n")}
`;

function parseOptions() {
  return parseArgs({
    options: {
      parts: { type: "string", default: "look-ups,libraries,cluster,prefixes,expiry" },
      rows: { type: "string" },
      systems: { type: "string", default: "proglog,proglog-default,nats" },
      millions: { type: "string", default: "1,10,100" },
      connections: { type: "string", default: "shared" },
      "peer-millions": { type: "string", default: "10" },
      "cluster-millions": { type: "string", default: "10" },
      "prefix-millions": { type: "string", default: "10,100" },
      "expiry-millions": { type: "string", default: "10" },
      rounds: { type: "string" },
      seconds: { type: "string" },
      "warm-up": { type: "string" },
      quick: { type: "boolean", default: false },
      publish: { type: "boolean", default: false },
      executable: { type: "string" },
      baseline: { type: "string" },
      "peers-dir": { type: "string", default: "dist/peers" },
      help: { type: "boolean", short: "h", default: false },
    },
  }).values;
}

type Options = ReturnType<typeof parseOptions>;

const hasDefaultLimit = ({ name }: System) => name.endsWith("-default");

function withBothLimits(name: string, executable: string): System[] {
  const proglog = proglogSystem(name, resolve(executable));
  const limited: System = {
    ...proglog,
    configuration: "`--memory-limit 256MiB`, `GetLatest`",
    configure: (setup, program) => [...proglog.configure(setup, program), "--memory-limit=256MiB"],
  };
  const configuration = "The default memory limit, `GetLatest`";
  const title = `${name}, default limit`;
  return [limited, { ...proglog, name: `${name}-default`, title, configuration }];
}

/** The baseline runs with the same memory limits as proglog. */
function selectSystems({ systems, executable = "dist/proglog", baseline }: Options): System[] {
  const known = [
    ...withBothLimits("proglog", executable),
    { ...NATS, configuration: "File storage, a subject for each key, direct gets" },
  ];
  const selected = select("system", systems, new Map(known.map((one) => [one.name, one])));
  const baselines = baseline === undefined ? [] : withBothLimits(BASELINE, baseline);
  const isWanted = (one: System) => !hasDefaultLimit(one) || selected.some(hasDefaultLimit);
  return [...selected, ...baselines.filter(isWanted)];
}

function selectRows({ parts, rows, publish }: Options): string[] {
  const all = select("part", parts, ROWS_BY_PART).flat();
  if (rows === undefined) return all;
  if (publish)
    throw new Error("--publish replaces the results of whole parts, so it excludes --rows");
  return select("row", rows, new Map(all.map((row) => [row, row])));
}

async function main(options: Options): Promise<void> {
  const settings = settingsOf(options, { rounds: 5, seconds: 4 });
  const warmUp = warmUpOf(options["warm-up"], 3 * settings.seconds);
  const countOf = (millions: string) => {
    const count = Math.round(Number(millions) * 1e6 * settings.scale);
    if (!(count >= 1)) throw new Error(`"${millions}" is not a positive number of millions`);
    return count;
  };
  const peerCountMax = countOf(options["peer-millions"]);
  const clusterCount = countOf(options["cluster-millions"]);
  const rows = selectRows(options);
  const hasAny = (part: readonly string[]) => part.some((row) => rows.includes(row));
  const connections = select(
    "kind of connection",
    options.connections,
    new Map(CONNECTIONS.map((kind) => [kind, kind])),
  );
  if (options.publish && !connections.includes("shared"))
    throw new Error("--publish needs the shared connection, whose result is in the README");
  const selected = selectSystems(options);
  const machine = checkMachine();
  if (options.executable === undefined) runTool([process.execPath, "scripts/build/executable.ts"]);
  for (const generator of [GENERATOR, PREFIX_GENERATOR]) buildGenerator(generator);
  const peersDir = resolve(options["peers-dir"]);
  const systems = selected.map((system) => ({ ...system, program: system.install(peersDir) }));
  const prefixSystems = systems
    .filter((system) => !hasDefaultLimit(system))
    .map((one) => ({ ...one, configuration: CONFIGURATIONS[one.client ?? one.name] ?? "" }));
  const casesOf = (some: readonly InstalledSystem[], millions: string) =>
    some
      .flatMap((system) => millions.split(",").map((one) => ({ system, count: countOf(one) })))
      .filter(
        ({ system, count }) => count <= peerCountMax || ["proglog", BASELINE].includes(system.name),
      );
  const keyCases = casesOf(systems, options.millions);
  const prefixCases = casesOf(prefixSystems, options["prefix-millions"]);
  const clustered = rows.includes("cluster")
    ? systems.filter(({ name }) => ["proglog", BASELINE].includes(name))
    : [];

  const resultsOf = (measurements: Measurement[], some: InstalledSystem[], notes: string[]) => ({
    run: describeRun(machine, settings, some, notes),
    measurements,
  });
  const report = (path: string, results: Results, tables: (results: Results) => string) => {
    if (results.measurements.length === 0) return;
    process.stdout.write(`${tables(results)}\n\n${methodOf(results)}\n`);
    if (options.publish) writeFiles(new Map([[path, encodeResults(withoutBaseline(results))]]));
  };

  await withBench("keys", async (bench) => {
    const plan = { ...settings, bench, warmUp, rows };
    const ofKeys = [
      ...(hasAny(LOOK_UP_ROWS) ? await measureLookUps(plan, keyCases, connections) : []),
      ...(await measureClusters(plan, clustered, clusterCount)),
    ];
    const notes =
      clustered.length > 0
        ? [`The three servers begin with ${formatNumber(clusterCount)} keys`]
        : [];
    report(RESULTS_PATH, resultsOf(ofKeys, systems, notes), tablesOf);
    if (hasAny(LIBRARY_ROWS)) {
      const limited = systems.filter((system) => !hasDefaultLimit(system));
      // The libraries refuse the servers of earlier releases.
      const current = limited.filter(({ name }) => name !== BASELINE);
      const ofLibraries = await measureLibraries(plan, casesOf(current, "1"));
      const results = resultsOf(ofLibraries, current, [describeLibraries()]);
      report(LIBRARIES_PATH, results, libraryTableOf);
    }
    const ofPrefixes = hasAny(PREFIX_ROWS) ? await measurePrefixes(plan, prefixCases) : [];
    report(PREFIXES_PATH, resultsOf(ofPrefixes, prefixSystems, []), prefixTablesOf);
    const expiring = prefixSystems.map((one) => ({
      ...one,
      configuration: EXPIRY_CONFIGURATIONS[one.client ?? one.name] ?? "",
    }));
    const measurements = await measureExpiry(plan, casesOf(expiring, options["expiry-millions"]));
    const run = describeRun(machine, { rounds: 1, seconds: 0 }, expiring, []);
    report(EXPIRY_PATH, { run, measurements }, expiryTableOf);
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
