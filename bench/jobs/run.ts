/** Measures healthy and failing jobs beside BullMQ. */
import { once } from "node:events";
import { connect } from "node:net";
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { Comparison, type Settings } from "../compare/comparison.ts";
import type { Deployment } from "../compare/deployment.ts";
import { BULLMQ_VERSION, installBullMq, installRedis, runTool } from "../compare/install.ts";
import { writeFiles } from "../compare/publish.ts";
import type { Results } from "../compare/results.ts";
import { checkMachine, describeRun, select, settingsOf } from "../compare/setup.ts";
import { portOf, proglogSystem, type System } from "../compare/systems.ts";
import { withBench } from "../rpc/bench-directory.ts";
import { loadBullMq, openProglog } from "./queues.ts";
import { publishedFiles, sectionsOf } from "./report.ts";
import { WORKLOADS, type Workload } from "./workloads.ts";

const USAGE = `Usage: npm run bench -- jobs [OPTIONS]

Measures job queues on proglog and on BullMQ with Redis, in about three minutes. It needs Linux.
A run without the first five options also replaces bench/jobs/results.jsonl.

  --workloads LIST   ${WORKLOADS.map(({ id }) => id).join(",")}
  --systems LIST     proglog,bullmq,bullmq-synced
  --rounds N         the turns of each system in each workload (default 3)
  --seconds N        the usual time limit of a turn (default 1)
  --quick            one short round, to test the benchmark
  --executable FILE  measure this executable instead of building one
  --peers-dir DIR    where BullMQ and Redis are installed (default dist/peers)
`;

/** The size of the turn that warms up the compilers before each workload, relative to a measured one. */
const WARM_UP = 0.5;
/** The first workload has one call in flight, and the compilers settle only after some 20,000 calls. */
const FIRST_WARM_UP = 25;

function parseOptions() {
  return parseArgs({
    options: {
      workloads: { type: "string" },
      systems: { type: "string" },
      rounds: { type: "string" },
      seconds: { type: "string" },
      quick: { type: "boolean", default: false },
      executable: { type: "string" },
      "peers-dir": { type: "string", default: "dist/peers" },
      help: { type: "boolean", short: "h", default: false },
    },
  }).values;
}

function allSystems(executable: string): System[] {
  const redis = (...flags: string[]): Pick<System, "install" | "configure"> => ({
    install(root) {
      const program = installRedis(root);
      return { ...program, version: `${BULLMQ_VERSION} on Redis ${program.version}` };
    },
    configure: ({ dir, own }) => [
      ...["--bind", "127.0.0.1", "--port", `${portOf(own.client)}`, "--dir", dir],
      ...flags,
    ],
  });
  return [
    { ...proglogSystem("proglog", executable), configuration: "`--sync always`" },
    { name: "bullmq", title: "BullMQ", configuration: "defaults", ...redis() },
    {
      name: "bullmq-synced",
      title: "BullMQ, synced",
      configuration: "`appendonly yes`, `appendfsync always`",
      ...redis("--appendonly", "yes", "--appendfsync", "always"),
    },
  ];
}

/** Both libraries wait for a server that listens but is not ready. */
async function probe(address: string): Promise<void> {
  const socket = connect(portOf(address), "127.0.0.1");
  await once(socket, "connect");
  socket.destroy();
}

async function measure(comparison: Comparison, workloads: readonly Workload[], peersDir: string) {
  const { settings } = comparison;
  const openBullMq = loadBullMq(installBullMq(peersDir));
  const warmUp = {
    rounds: 1,
    seconds: settings.seconds * WARM_UP,
    scale: settings.scale * WARM_UP,
  };
  await comparison.deploy({ serverCount: 1, isSynced: true, probe }, async (deployments) => {
    for (const [at, workload] of workloads.entries()) {
      const turnOf = (size: Settings) => async (deployment: Deployment) => {
        const open = deployment.system.name === "proglog" ? openProglog : openBullMq;
        const queue = await open(deployment.clientAddress(0), workload.isRetried === true);
        const turn = { ...size, queue, serverPid: deployment.pids[0] ?? -1 };
        return await workload.measure(turn).finally(queue.discard);
      };
      const size = at === 0 ? { ...settings, seconds: settings.seconds * FIRST_WARM_UP } : warmUp;
      const warm = await comparison.prepare(workload.id, deployments, turnOf(size));
      await comparison.measure(workload.id, warm, turnOf(settings));
    }
  });
}

function resultsOf({ settings, systems, measurements }: Comparison, machine: string): Results {
  const notes = [`The clients run on Node.js ${process.versions.node}`];
  return { run: describeRun(machine, settings, systems, notes), measurements };
}

async function main(options: ReturnType<typeof parseOptions>): Promise<void> {
  const settings = settingsOf(options, { rounds: 3, seconds: 1 });
  const machine = checkMachine();
  const peersDir = resolve(options["peers-dir"]);
  const known = allSystems(resolve(options.executable ?? "dist/proglog"));
  const systems = options.systems
    ? select("system", options.systems, new Map(known.map((one) => [one.name, one])))
    : known;
  const workloads = options.workloads
    ? select("workload", options.workloads, new Map(WORKLOADS.map((one) => [one.id, one])))
    : WORKLOADS;
  if (options.executable === undefined) runTool([process.execPath, "scripts/build/executable.ts"]);
  const installed = systems.map((system) => ({ ...system, program: system.install(peersDir) }));
  await withBench("jobs", async (bench) => {
    const comparison = new Comparison(bench, installed, settings);
    await measure(comparison, workloads, peersDir);
    const results = resultsOf(comparison, machine);
    process.stdout.write(`${Object.values(sectionsOf(results)).join("\n\n")}\n`);
    if (comparison.failures.length > 0) throw new Error("Some measurements failed");
    const isPartial =
      options.workloads || options.systems || options.rounds || options.seconds || options.quick;
    if (!isPartial) writeFiles(publishedFiles(results));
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
