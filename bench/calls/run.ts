/** Measures calls and tails in the protocols of Connect's clients, beside a connect-go server that stores nothing. */
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { buildGenerator, generateMessages } from "../compare/generator.ts";
import { runTool } from "../compare/install.ts";
import { writeFiles } from "../compare/publish.ts";
import { BASELINE, encodeResults, withoutBaseline } from "../compare/results.ts";
import { checkMachine, describeRun, select, settingsOf } from "../compare/setup.ts";
import type { System } from "../compare/systems.ts";
import { methodOf } from "../compare/tables.ts";
import { withBench } from "../rpc/bench-directory.ts";
import { RESULTS_PATH, tablesOf } from "./report.ts";
import { GENERATOR, OTHER_RUNTIMES, proglogForPages, REFERENCE } from "./systems.ts";
import { measureCalls, PACED_TURN } from "./turns.ts";
import { FIRST_CALL, ROWS, type Row } from "./workloads.ts";

const USAGE = `Usage: npm run bench -- calls [OPTIONS]

Measures calls in JSON, gRPC-Web and gRPC, and 500 tails, in about seven minutes. It needs Linux and Go.

  --rows LIST        the rows to measure (default all)
  --systems LIST     proglog,proglog-node,proglog-deno,connect-go; without this option, Node.js and Deno
                     take part only in ${FIRST_CALL.id}
  --rounds N         the turns of each server (default 3)
  --seconds N        the time of a turn, which also scales the warm-up (default 1)
  --quick            one short round, to test the benchmark
  --publish          replace ${RESULTS_PATH}; it needs all rows and systems
  --executable FILE  measure this executable instead of building one; Node.js and Deno run this checkout
  --baseline FILE    also measure this executable, such as the previous release; it is not published

Rows:
${ROWS.map(({ id, label }) => `  ${id.padEnd(32)}${label}`).join("\n")}
`;

function parseOptions() {
  return parseArgs({
    options: {
      rows: { type: "string" },
      systems: { type: "string" },
      rounds: { type: "string" },
      seconds: { type: "string" },
      quick: { type: "boolean", default: false },
      publish: { type: "boolean", default: false },
      executable: { type: "string" },
      baseline: { type: "string" },
      help: { type: "boolean", short: "h", default: false },
    },
  }).values;
}

type Options = ReturnType<typeof parseOptions>;

function selectRows({ rows }: Options): readonly Row[] {
  if (rows === undefined) return ROWS;
  return select("row", rows, new Map(ROWS.map((row) => [row.id, row])));
}

function selectSystems({ systems, executable = "dist/proglog", baseline }: Options): System[] {
  const known = [proglogForPages("proglog", resolve(executable)), ...OTHER_RUNTIMES, REFERENCE];
  const byName = new Map(known.map((system) => [system.name, system]));
  const selected = systems === undefined ? known : select("system", systems, byName);
  if (baseline === undefined) return selected;
  return selected.toSpliced(1, 0, proglogForPages(BASELINE, resolve(baseline)));
}

async function main(options: Options): Promise<void> {
  if (options.publish && (options.rows ?? options.systems) !== undefined)
    throw new Error("--publish replaces all results, so it excludes --rows and --systems");
  const settings = settingsOf(options, { rounds: 3, seconds: 1 }, 20);
  const [rows, selected] = [selectRows(options), selectSystems(options)];
  const takesPart = ({ name }: System, row: Row) => {
    if (name === REFERENCE.name) return !row.isProglogOnly;
    const isOtherRuntime = OTHER_RUNTIMES.some((other) => other.name === name);
    return !isOtherRuntime || row === FIRST_CALL || options.systems !== undefined;
  };
  const machine = checkMachine();
  if (options.executable === undefined) runTool([process.execPath, "scripts/build/executable.ts"]);
  generateMessages();
  buildGenerator(GENERATOR);
  const systems = selected
    .filter((system) => rows.some((row) => takesPart(system, row)))
    .map((system) => ({ ...system, program: system.install(resolve("dist/peers")) }));

  await withBench("calls", async (bench) => {
    const comparisons = await measureCalls(bench, { settings, systems, rows, takesPart });
    const notes = rows.some(({ unpaced }) => unpaced !== undefined)
      ? [`At one record per second: one turn of ${Math.ceil(PACED_TURN * settings.seconds)} s`]
      : [];
    const run = describeRun(machine, settings, systems, notes);
    const results = { run, measurements: comparisons.flatMap((one) => one.measurements) };
    process.stdout.write(`${tablesOf(results)}\n\n${methodOf(results)}\n`);
    const failures = comparisons.flatMap((one) => one.failures);
    if (failures.length > 0) throw new Error(failures.join("\n"));
    if (options.publish)
      writeFiles(new Map([[RESULTS_PATH, encodeResults(withoutBaseline(results))]]));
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
