/** Measures Kafka's clients against proglog and against Kafka, in one run. */
import { writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { Comparison } from "../compare/comparison.ts";
import type { Deployment } from "../compare/deployment.ts";
import { buildGenerator } from "../compare/generator.ts";
import { installKafka, runTool } from "../compare/install.ts";
import { encodeResults, type Results } from "../compare/results.ts";
import { checkMachine, settingsOf } from "../compare/setup.ts";
import { KAFKA, proglogSystem, type System } from "../compare/systems.ts";
import { withBench } from "../rpc/bench-folder.ts";
import { memoryBytesOf } from "../rpc/servers.ts";
import { report } from "./report.ts";
import { ToolRunner } from "./tool-runner.ts";
import { allWorkloads, type Workload } from "./workloads.ts";

const LAST_RUN_PATH = "dist/kafka-bench.jsonl";
/** For each system. The first workload runs on servers that have compiled nothing yet. */
const WARM_UP_SECONDS = { first: 15, later: 3 };
const WARM_UP_TURN_SECONDS = 1.5;

const USAGE = `Usage: npm run bench:kafka -- [OPTIONS]

Runs kafka-producer-perf-test, kafka-consumer-perf-test and franz-go against one proglog server and
one Kafka broker, which both sync before they respond. The systems take turns. The run takes about
four minutes, prints a table, and leaves its raw results in ${LAST_RUN_PATH}.

  --run PATTERN      only the workloads that match this regular expression. Their names are
                     CLIENT-ACTION-BYTES, from java or go, produce or consume, and 100 or 1024
  --only-proglog     do not start Kafka
  --rounds N         turns per system and workload (default 3)
  --seconds N        time of a producer's turn, at most 30 (default 2). A consumer reads a whole topic
  --quick            one short round with little warm-up, to check that everything works
  --executable FILE  measure this executable instead of building one
  --peers-dir DIR    where Kafka is installed (default dist/peers)

The server inherits the environment and is stopped with SIGTERM, so a profiler can write its output.
`;

function parseOptions() {
  const { values } = parseArgs({
    options: {
      run: { type: "string", default: "" },
      "only-proglog": { type: "boolean", default: false },
      rounds: { type: "string" },
      seconds: { type: "string" },
      quick: { type: "boolean", default: false },
      executable: { type: "string" },
      "peers-dir": { type: "string", default: "dist/peers" },
      help: { type: "boolean", short: "h", default: false },
    },
  });
  return values;
}

async function measure(options: ReturnType<typeof parseOptions>): Promise<void> {
  const settings = settingsOf(options, { rounds: 3, seconds: 2 });
  const peersDir = resolve(options["peers-dir"]);
  let runner: ToolRunner | undefined;
  const tools = () => {
    runner ??= new ToolRunner(installKafka(peersDir).command);
    return runner;
  };
  const pattern = new RegExp(options.run);
  const workloads = allWorkloads(tools, settings.scale).filter(({ id }) => pattern.test(id));
  if (workloads.length === 0) throw new Error(`No workload matches "${options.run}"`);
  const machine = checkMachine();

  process.stderr.write("Building\n");
  buildGenerator();
  if (options.executable === undefined) runTool([process.execPath, "scripts/build.ts"]);
  const proglog: System = {
    ...proglogSystem("proglog", resolve(options.executable ?? "dist/proglog")),
    client: "kafka",
    configuration: "One partition, `acks=all`, `--sync always`",
  };
  const systems = (options["only-proglog"] ? [proglog] : [proglog, KAFKA]).map((system) => ({
    ...system,
    program: system.install(peersDir),
  }));

  await withBench("kafka", async (bench) => {
    bench.onEnd(async () => runner?.close());
    const comparison = new Comparison(bench, systems, settings);
    await comparison.deploy({ serverCount: 1, isSynced: true }, async (deployments) => {
      for (const [index, workload] of workloads.entries()) {
        const warmUpSeconds = WARM_UP_SECONDS[index === 0 ? "first" : "later"] * settings.scale;
        await measureWorkload(comparison, deployments, workload, warmUpSeconds);
      }
      const own = deployments.find(({ system }) => system.name === proglog.name);
      await own?.servers[0]?.kill("SIGTERM");
    });
    const { rounds, seconds } = settings;
    const date = new Date().toISOString().slice(0, 10);
    const infos = systems.map(({ name, title, configuration, program: { version } }) => {
      return { name, title, version, configuration };
    });
    const results: Results = {
      // Only time limits the warm-up.
      run: { date, machine, rounds, seconds, warmUpCalls: Infinity, systems: infos },
      measurements: comparison.measurements,
    };
    writeFileSync(LAST_RUN_PATH, encodeResults(results));
    process.stdout.write(report(results, workloads));
    if (comparison.failures.length > 0) throw new Error(comparison.failures.join("\n"));
  });
}

async function measureWorkload(
  comparison: Comparison,
  deployments: readonly Deployment[],
  { id, prepare, run }: Workload,
  warmUpSeconds: number,
): Promise<void> {
  const warm = await comparison.prepare(`warm-up of ${id}`, deployments, async (deployment) => {
    await prepare(deployment);
    const endMs = performance.now() + warmUpSeconds * 1_000;
    do await run(deployment, Math.min(warmUpSeconds, WARM_UP_TURN_SECONDS));
    while (performance.now() < endMs);
  });
  await comparison.measure(id, warm, async (deployment) => ({
    ...(await run(deployment, comparison.settings.seconds)),
    peakMb: memoryBytesOf(deployment.pids[0] ?? -1, "VmHWM") / 1e6,
  }));
}

try {
  const options = parseOptions();
  if (options.help) process.stdout.write(USAGE);
  else await measure(options);
} catch (error) {
  process.stderr.write(`${(error as Error).message}\n`);
  process.exitCode = 1;
}
