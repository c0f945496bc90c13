/** Measures calls and tails in the protocols of Connect's clients, beside a connect-go server that stores nothing. */
import { loadavg } from "node:os";
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { Comparison } from "../compare/comparison.ts";
import { buildGenerator, generateMessages } from "../compare/generator.ts";
import { runTool } from "../compare/install.ts";
import { writeFiles } from "../compare/publish.ts";
import { BASELINE, encodeResults, withoutBaseline } from "../compare/results.ts";
import { checkMachine, settingsOf } from "../compare/setup.ts";
import { methodOf } from "../compare/tables.ts";
import { withBench } from "../rpc/bench-folder.ts";
import { RESULTS_PATH, tablesOf } from "./report.ts";
import { GENERATOR, OTHER_RUNTIMES, proglogForPages, REFERENCE } from "./systems.ts";
import { measureCalls, PACED_TURN } from "./turns.ts";

const USAGE = `Usage: npm run bench:calls -- [OPTIONS]

Measures calls in JSON, gRPC-Web and gRPC, and 500 tails, in about six minutes. It needs Linux and Go.

  --rounds N         the turns of each server (default 3)
  --seconds N        the time of a turn, which also scales the warm-up (default 1)
  --quick            one short round, to test the benchmark
  --publish          replace ${RESULTS_PATH}
  --executable FILE  measure this executable instead of building one; Node.js and Deno run this checkout
  --baseline FILE    also measure this executable, such as the previous release; it is not published
`;

function parseOptions() {
  return parseArgs({
    options: {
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

async function main(options: ReturnType<typeof parseOptions>): Promise<void> {
  const settings = settingsOf(options, { rounds: 3, seconds: 1 }, 20);
  const { rounds, seconds } = settings;
  const machine = checkMachine();
  if (options.executable === undefined) runTool([process.execPath, "scripts/build/executable.ts"]);
  generateMessages();
  buildGenerator(GENERATOR);
  const systems = [
    proglogForPages("proglog", resolve(options.executable ?? "dist/proglog")),
    ...(options.baseline ? [proglogForPages(BASELINE, resolve(options.baseline))] : []),
    ...OTHER_RUNTIMES,
    REFERENCE,
  ].map((system) => ({ ...system, program: system.install(resolve("dist/peers")) }));

  await withBench("calls", async (bench) => {
    const comparison = new Comparison(bench, systems, settings);
    await measureCalls(comparison);
    const run = {
      date: new Date().toISOString().slice(0, 10),
      machine: `${machine}, load average ${loadavg()[0]?.toFixed(1)}`,
      rounds,
      seconds,
      notes: [`At one record per second: one turn of ${Math.ceil(PACED_TURN * seconds)} s`],
      systems: systems.map(({ name, title, configuration, program: { version } }) => {
        return { name, title, configuration, version };
      }),
    };
    const results = { run, measurements: comparison.measurements };
    process.stdout.write(`${tablesOf(results)}\n\n${methodOf(results)}\n`);
    if (comparison.failures.length > 0) throw new Error(comparison.failures.join("\n"));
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
