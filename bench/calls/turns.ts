/** Warms up the servers of `npm run bench -- calls`, and lets them take turns. */
import { join } from "node:path";
import { Comparison, type Settings } from "../compare/comparison.ts";
import type { Deployment } from "../compare/deployment.ts";
import { duration, type Flags, runGenerator } from "../compare/generator.ts";
import { runTool } from "../compare/install.ts";
import type { InstalledSystem, System } from "../compare/systems.ts";
import type { Bench } from "../rpc/bench-directory.ts";
import { GENERATOR, withTls } from "./systems.ts";
import type { Row } from "./workloads.ts";

export interface Plan {
  readonly settings: Settings;
  readonly systems: readonly InstalledSystem[];
  readonly rows: readonly Row[];
  readonly takesPart: (system: System, row: Row) => boolean;
}

/** A warm-up lasts so many times as long as a turn. The first one also compiles the code that all workloads share. */
const WARM_UP = { first: 20, later: 5, withoutJit: 0.3 };

/** At one record per second, a server has a single turn, which lasts so many times as long as the others. */
export const PACED_TURN = 4;

const PROBE_MS_MAX = 10_000;

/** The rows with TLS have servers of their own, which all use the same new certificate. */
export async function measureCalls(bench: Bench, plan: Plan): Promise<Comparison[]> {
  const comparisons: Comparison[] = [];
  for (const [needsTls, rows] of Map.groupBy(plan.rows, (row) => row.needsTls === true)) {
    const certs = needsTls ? bench.directory("certs") : undefined;
    if (certs !== undefined) runTool([process.execPath, "src/main.ts", "cert", certs]);
    const systems = plan.systems
      .filter((system) => rows.some((row) => plan.takesPart(system, row)))
      .map((system) => (certs === undefined ? system : withTls(system, certs)));
    const comparison = new Comparison(bench, systems, plan.settings);
    await measureRows(comparison, { ...plan, rows }, certs);
    comparisons.push(comparison);
  }
  return comparisons;
}

function createTopics(deployment: Deployment, certs: string | undefined): void {
  const target = [
    ...["--server", deployment.clientAddress(0)],
    ...(certs === undefined ? [] : ["--tls-ca", join(certs, "ca.pem")]),
  ];
  for (const topic of ["read", "tailed"]) {
    runTool([...deployment.system.program.command, "topic", "create", topic, ...target]);
  }
}

async function measureRows(
  comparison: Comparison,
  { settings, rows, takesPart }: Plan,
  certs: string | undefined,
): Promise<void> {
  const tls: Flags = certs === undefined ? {} : { certs };
  const probe = async (addr: string) => {
    const flags = { addr, mode: "produce", inflight: 1, dur: "1ms", ...tls };
    await runGenerator(flags, AbortSignal.timeout(PROBE_MS_MAX), GENERATOR);
  };
  const fill = async (deployment: Deployment) => {
    if (deployment.system.client !== "proglog") return;
    createTopics(deployment, certs);
    await deployment.run(GENERATOR, { mode: "fill", protocol: "grpc", http2: "true", ...tls });
  };
  const load = (deployment: Deployment, { flags }: Row, turns: number) =>
    deployment.run(GENERATOR, { ...flags, ...tls, dur: duration(turns * settings.seconds) });

  const warmedRows = new Map<Deployment, readonly string[]>();
  const warmUp = async (deployment: Deployment, row: Row) => {
    const earlier = warmedRows.get(deployment) ?? [];
    if (earlier.includes(row.id)) return;
    const turns = earlier.length === 0 ? WARM_UP.first : WARM_UP.later;
    await load(deployment, row, deployment.system.hasJit ? turns : WARM_UP.withoutJit);
    warmedRows.set(deployment, [...earlier, row.id]);
  };

  await comparison.deploy({ serverCount: 1, isSynced: false, probe }, async (all) => {
    const filled = await comparison.prepare("topics", all, fill);
    for (const row of rows) {
      const servers = filled.filter(({ system }) => takesPart(system, row));
      const warm = await comparison.prepare(`warm-up of ${row.id}`, servers, (one) =>
        warmUp(one, row.unpaced ?? row),
      );
      const [turns, rounds] = row.unpaced === undefined ? [1, settings.rounds] : [PACED_TURN, 1];
      await comparison.measure(row.id, warm, (one) => load(one, row, turns), rounds);
    }
  });
}
