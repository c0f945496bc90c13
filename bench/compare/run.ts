/** Compares proglog with other systems on this machine. bench/README.md describes the method. */
import { readFileSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { withBench } from "../rpc/bench-directory.ts";
import { Comparison } from "./comparison.ts";
import { buildGenerator } from "./generator.ts";
import { measureIdle } from "./idle.ts";
import { runTool } from "./install.ts";
import { publishedFiles, RESULTS_PATH, writeFiles } from "./publish.ts";
import { measureCopy, measureFailover, measureRestart } from "./recovery.ts";
import { BASELINE, decodeResults, encodeResults, type Results } from "./results.ts";
import { checkMachine, select, settingsOf } from "./setup.ts";
import { countSyncs } from "./syncs.ts";
import { allSystems, installAll, proglogSystem, type System } from "./systems.ts";
import { sectionsOf } from "./tables.ts";
import { APPEND_ROWS, measureAppends, measureCatchUp, WARM_UP_CALLS } from "./throughput.ts";
import type { Workload } from "./workloads.ts";

const DEFAULT_SYSTEMS = "proglog,redis,nats,kafka";
const DEFAULT_PARTS = "one,three,catch-up,idle";
const LAST_RUN_PATH = "dist/compare.jsonl";

const ROWS = new Map(APPEND_ROWS.map((row) => [row.id, row]));

type Part = (comparison: Comparison, rows: readonly Workload[]) => Promise<void>;

const PARTS = new Map<string, Part>([
  ["one", (comparison, rows) => measureAppends(comparison, 1, rows)],
  ["three", (comparison, rows) => measureAppends(comparison, 3, rows)],
  ["catch-up", measureCatchUp],
  ["idle", measureIdle],
  ["failover", measureFailover],
  ["restart", measureRestart],
  ["copy", measureCopy],
  ["syncs", countSyncs],
]);

const USAGE = `Usage: npm run bench -- compare [OPTIONS]

Installs the other systems, builds proglog, measures all of them and prints the tables. A run
without --parts, --rows and --quick also replaces ${RESULTS_PATH}.
Every run leaves its raw results in ${LAST_RUN_PATH}.

  --systems LIST     default ${DEFAULT_SYSTEMS}; also proglog-stream, etcd
  --parts LIST       default ${DEFAULT_PARTS}; also failover, restart, copy, syncs
  --rows LIST        only these rows of the parts one and three, which are then the default:
                     ${[...ROWS.keys()].join(", ")}
  --rounds N         turns per system and workload (default 5)
  --seconds N        measured time of a turn, at most 30 (default 1)
  --quick            one short round with little warm-up, to check that everything works
  --baseline FILE    add another proglog executable as a column, which is not published
  --executable FILE  measure this executable instead of building one
  --peers-dir DIR    where the other systems are installed (default dist/peers)
  --from FILE        replace the published results with these, without measuring
`;

function parseOptions() {
  const { values } = parseArgs({
    options: {
      systems: { type: "string", default: DEFAULT_SYSTEMS },
      parts: { type: "string" },
      rows: { type: "string" },
      rounds: { type: "string" },
      seconds: { type: "string" },
      quick: { type: "boolean", default: false },
      baseline: { type: "string" },
      executable: { type: "string" },
      "peers-dir": { type: "string", default: "dist/peers" },
      from: { type: "string" },
      help: { type: "boolean", short: "h", default: false },
    },
  });
  return values;
}

type Options = ReturnType<typeof parseOptions>;

function systemsOf(options: Options): System[] {
  const known = allSystems(resolve(options.executable ?? "dist/proglog"));
  const byName = new Map(known.map((system) => [system.name, system]));
  const systems = select("system", `proglog,${options.systems}`, byName);
  if (options.baseline === undefined) return systems;
  return systems.toSpliced(1, 0, proglogSystem(BASELINE, resolve(options.baseline)));
}

async function measure(options: Options): Promise<void> {
  const settings = settingsOf(options, { rounds: 5, seconds: 1 });
  const partList = options.parts ?? (options.rows === undefined ? DEFAULT_PARTS : "one,three");
  const parts = select("part", partList, PARTS);
  const rows = options.rows === undefined ? APPEND_ROWS : select("row", options.rows, ROWS);
  const systems = systemsOf(options);
  const machine = checkMachine();

  process.stderr.write("Building\n");
  buildGenerator();
  if (options.executable === undefined) runTool([process.execPath, "scripts/build/executable.ts"]);
  const installed = installAll(systems, resolve(options["peers-dir"]));
  const infos = systems.map(({ name, title, client, configuration }) => {
    const version = installed.find((system) => system.name === name)?.program.version;
    if (version !== undefined) return { name, title, version, configuration };
    if (client === "proglog") throw new Error(`Cannot run the executable of ${title}`);
    return { name, title, configuration };
  });

  await withBench("compare", async (bench) => {
    const comparison = new Comparison(bench, installed, settings);
    const { rounds, seconds, scale } = settings;
    const date = new Date().toISOString().slice(0, 10);
    const warmUpCalls = Math.ceil(WARM_UP_CALLS * scale);
    const results: Results = {
      run: { date, machine, rounds, seconds, warmUpCalls, systems: infos },
      measurements: comparison.measurements,
    };
    for (const part of parts) {
      await part(comparison, rows);
      writeFileSync(LAST_RUN_PATH, encodeResults(results));
    }
    const sections = Object.values(sectionsOf(results)).filter((section) => section !== "");
    process.stdout.write(`${sections.join("\n\n")}\n`);
    const isPublished = (options.parts ?? options.rows) === undefined && !options.quick;
    if (comparison.failures.length > 0) {
      const hint = `Nothing was published. To publish the other results, run with --from ${LAST_RUN_PATH}.`;
      throw new Error([...comparison.failures, ...(isPublished ? [hint] : [])].join("\n"));
    }
    if (isPublished) publish(results);
  });
}

function publish(results: Results): void {
  writeFiles(publishedFiles(results));
}

try {
  const options = parseOptions();
  if (options.help) process.stdout.write(USAGE);
  else if (options.from === undefined) await measure(options);
  else publish(decodeResults(readFileSync(options.from, "utf8")));
} catch (error) {
  process.stderr.write(`${(error as Error).message}\n`);
  process.exitCode = 1;
}
