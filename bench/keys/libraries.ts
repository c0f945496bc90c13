/** The part of `npm run bench -- keys` that looks up keys through the client libraries, and through those of NATS. */
import { execFile } from "node:child_process";
import { cpSync, readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { promisify } from "node:util";
import { installOnce } from "../../test/system/clients/support/install-once.ts";
import {
  installPython,
  libraryEnvironment,
} from "../../test/system/clients/support/python-packages.ts";
import type { Deployment } from "../compare/deployment.ts";
import { runTool } from "../compare/install.ts";
import type { Measurement, Sample } from "../compare/results.ts";
import { cpuSecondsOf } from "../rpc/servers.ts";
import type { LibraryRun } from "./libraries/look-ups.ts";
import { type Case, type Plan, readTurn, Samples, sumOf } from "./turns.ts";
import { GENERATOR, startFilled } from "./workloads.ts";

/** `threads` is the synchronous Python library, which has no counterpart among the clients of NATS. */
export const LIBRARY_ROWS = ["go", "typescript", "asyncio", "threads"];

const IN_FLIGHT = 64;
const RUN_MS_MAX = 5 * 60_000;
const SOURCE = join(import.meta.dirname, "libraries");
const PEERS = join(SOURCE, "nats");
const NATS_JS = resolve("dist/bench/nats-js");
const NATS_PY = resolve("dist/bench/nats-py");

const sourceOf = (name: string) => readFileSync(join(PEERS, name), "utf8");

/** The versions of the runtimes, and of the clients of NATS. */
export function describeLibraries(): string {
  const go = /nats\.go v(\S+)/.exec(readFileSync("bench/go.mod", "utf8"))?.[1];
  const js = JSON.parse(sourceOf("package.json")).dependencies["@nats-io/jetstream"];
  const py = /nats-py==(\S+)/.exec(sourceOf("requirements.txt"))?.[1];
  const python = runTool(["python3", "--version"]).trim();
  return `The clients of NATS are nats.go ${go}, \`@nats-io/jetstream\` ${js} on Node.js ${process.versions.node}, and nats-py ${py} on ${python}`;
}

/** @returns the environment of the programs */
async function install(): Promise<NodeJS.ProcessEnv> {
  await installOnce(NATS_JS, sourceOf("package-lock.json"), async (cwd) => {
    for (const name of ["package.json", "package-lock.json"])
      cpSync(join(PEERS, name), join(cwd, name));
    runTool(["npm", "ci", "--no-audit", "--no-fund", "--ignore-scripts"], { cwd });
  });
  await installPython(NATS_PY, join(PEERS, "requirements.txt"));
  return { ...process.env, ...(await libraryEnvironment("clients/python/src", NATS_PY)) };
}

async function lookUp(
  deployment: Deployment,
  row: string,
  records: number,
  dur: string,
  env: NodeJS.ProcessEnv,
): Promise<Sample> {
  const load = { system: deployment.system.client ?? deployment.system.name, records };
  if (row === "go")
    return await deployment.run(GENERATOR, { ...load, dur, inflight: IN_FLIGHT, library: "true" });
  const isNode = row === "typescript";
  const run: LibraryRun = {
    ...load,
    row,
    addr: deployment.clientAddress(0),
    inflight: IN_FLIGHT,
    warmUp: isNode ? 1.5 : 0.3,
    seconds: Number.parseInt(dur, 10) / 1_000,
    packages: NATS_JS,
  };
  const before = sumOf(deployment, cpuSecondsOf);
  const { stdout } = await promisify(execFile)(
    isNode ? process.execPath : "python3",
    [join(SOURCE, isNode ? "look-ups.ts" : "look_ups.py"), JSON.stringify(run)],
    { env, timeout: RUN_MS_MAX },
  );
  const sample = JSON.parse(stdout) as Sample & { count: number };
  return { ...sample, serverUs: (1e6 * (sumOf(deployment, cpuSecondsOf) - before)) / sample.count };
}

/** Each system has a server of its own. They take turns. */
export async function measureLibraries(plan: Plan, cases: readonly Case[]): Promise<Measurement[]> {
  const env = await install();
  const filled = await startFilled(plan, cases);
  const samples = new Samples();
  for (let round = 0; round <= plan.rounds; round += 1) {
    for (const row of LIBRARY_ROWS.filter((one) => plan.rows.includes(one))) {
      for (const { deployment, keyCount } of filled) {
        if (row === "threads" && deployment.system.name === "nats") continue;
        const sample = await readTurn(plan, round, deployment, (dur) =>
          lookUp(deployment, row, keyCount, dur, env),
        );
        if (round > 0) samples.add(row, deployment.system.name, sample);
      }
    }
  }
  for (const { deployment } of filled) await deployment.discard();
  return samples.measurements;
}
