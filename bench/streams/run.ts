/** Measures appends to and reads of `/streams`, beside Electric's server of the same protocol. */
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { Comparison } from "../compare/comparison.ts";
import type { Deployment } from "../compare/deployment.ts";
import { buildGenerator, duration, runGenerator } from "../compare/generator.ts";
import { installElectric, runTool } from "../compare/install.ts";
import { writeFiles } from "../compare/publish.ts";
import { BASELINE, encodeResults, withoutBaseline } from "../compare/results.ts";
import { checkMachine, describeRun, select, settingsOf, warmUpOf } from "../compare/setup.ts";
import { portOf, proglogSystem, type System } from "../compare/systems.ts";
import { methodOf } from "../compare/tables.ts";
import { withBench } from "../rpc/bench-directory.ts";
import { RESULTS_PATH, tableOf } from "./report.ts";
import { WORKLOADS } from "./workloads.ts";

const USAGE = `Usage: npm run bench -- streams [OPTIONS]

Measures synced POSTs and GETs of HTTP streams, in about three minutes. It needs Linux, Go and Rust.

  --systems LIST     proglog,electric
  --rounds N         the turns of each server (default 5)
  --seconds N        the time of a turn (default 3)
  --warm-up N        the seconds of load that proglog gets before each row (default four turns)
  --quick            one short round, to test the benchmark
  --publish          replace ${RESULTS_PATH}; it needs all systems
  --executable FILE  measure this executable instead of building one
  --baseline FILE    also measure this executable, such as the previous release; it is not published
  --peers-dir DIR    where Electric's server is installed (default dist/peers)
`;

const GENERATOR = "streams/generator";
const PROBE_MS_MAX = 10_000;

const ELECTRIC: System = {
  name: "electric",
  title: "Electric",
  configuration: "The crate `durable-streams`, `--durability wal`",
  install: installElectric,
  configure: ({ dir, own }) => [
    ...["--host", "127.0.0.1", "--port", `${portOf(own.client)}`],
    ...["--data-dir", join(dir, "data"), "--durability", "wal"],
  ],
};

function parseOptions() {
  return parseArgs({
    options: {
      systems: { type: "string" },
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

function selectSystems({ systems, executable = "dist/proglog", baseline }: Options): System[] {
  const proglog = (name: string, path: string) => ({
    ...proglogSystem(name, resolve(path)),
    configuration: "`--sync always`",
  });
  const known = [proglog("proglog", executable), ELECTRIC];
  const byName = new Map(known.map((system) => [system.name, system]));
  const selected = systems === undefined ? known : select("system", systems, byName);
  return baseline === undefined ? selected : selected.toSpliced(1, 0, proglog(BASELINE, baseline));
}

async function measure(comparison: Comparison, warmUp: number): Promise<void> {
  const { seconds } = comparison.settings;
  const probe = async (addr: string) => {
    const flags = { addr, mode: "create", name: "probe", inflight: 1 };
    await runGenerator(flags, AbortSignal.timeout(PROBE_MS_MAX), GENERATOR);
  };
  await comparison.deploy({ serverCount: 1, isSynced: true, probe }, async (all) => {
    for (const { id, flags } of WORKLOADS) {
      const load = (deployment: Deployment, time: number) =>
        deployment.run(GENERATOR, { ...flags, dur: duration(time) });
      const warm = await comparison.prepare(`warm-up of ${id}`, all, async (deployment) => {
        await deployment.run(GENERATOR, { ...flags, mode: "create" });
        await load(deployment, deployment.system.hasJit ? warmUp : seconds);
      });
      await comparison.measure(id, warm, (deployment) => load(deployment, seconds));
    }
  });
}

async function main(options: Options): Promise<void> {
  if (options.publish && options.systems !== undefined)
    throw new Error("--publish replaces all results, so it excludes --systems");
  const settings = settingsOf(options, { rounds: 5, seconds: 3 });
  const warmUp = warmUpOf(options["warm-up"], 4 * settings.seconds);
  const selected = selectSystems(options);
  const machine = checkMachine();
  if (options.executable === undefined) runTool([process.execPath, "scripts/build/executable.ts"]);
  buildGenerator(GENERATOR);
  const peersDir = resolve(options["peers-dir"]);
  const systems = selected.map((system) => ({ ...system, program: system.install(peersDir) }));

  await withBench("streams", async (bench) => {
    const comparison = new Comparison(bench, systems, settings);
    await measure(comparison, warmUp);
    const run = describeRun(machine, settings, systems, []);
    const results = { run, measurements: comparison.measurements };
    process.stdout.write(`${tableOf(results)}\n\n${methodOf(results)}\n`);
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
