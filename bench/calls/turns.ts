/** Warms up the servers of `npm run bench:calls`, and lets them take turns. */
import type { Comparison } from "../compare/comparison.ts";
import type { Deployment } from "../compare/deployment.ts";
import { duration } from "../compare/generator.ts";
import { runTool } from "../compare/install.ts";
import { fetchJson } from "../compare/systems.ts";
import type { Workload } from "../compare/workloads.ts";
import { GENERATOR, OTHER_RUNTIMES, REFERENCE } from "./systems.ts";
import { BUSY_TAILS, CALLS, FIRST_CALL, pacedTailsOf } from "./workloads.ts";

/** A warm-up lasts so many times as long as a turn. The first one also compiles the code that all workloads share. */
const WARM_UP = { first: 20, later: 5, withoutJit: 0.3 };

/** At one record per second, a server has a single turn, which lasts so many times as long as the others. */
export const PACED_TURN = 4;

async function probe(address: string): Promise<void> {
  const request = { topic: "default", records: [{ value: "aGVsbG8=" }] };
  await fetchJson(`http://${address}/proglog.v1.LogService/Produce`, request);
}

async function createTopics(deployment: Deployment): Promise<void> {
  const { client, program } = deployment.system;
  if (client !== "proglog") return;
  for (const topic of ["read", "tailed"]) {
    runTool([
      ...program.command,
      "topic",
      "create",
      topic,
      "--server",
      deployment.clientAddress(0),
    ]);
  }
  await deployment.run(GENERATOR, { mode: "fill", protocol: "grpc" });
}

export async function measureCalls(comparison: Comparison): Promise<void> {
  const { seconds } = comparison.settings;
  const load = (deployment: Deployment, { flags }: Workload, turns: number) =>
    deployment.run(GENERATOR, { ...flags, dur: duration(turns * seconds) });

  await comparison.deploy({ serverCount: 1, isSynced: false, probe }, async (all) => {
    const compared = all.filter(({ system }) =>
      OTHER_RUNTIMES.every(({ name }) => name !== system.name),
    );
    const filled = await comparison.prepare("topics", compared, createTopics);
    for (const workload of [...CALLS, ...BUSY_TAILS]) {
      const [servers, turns] =
        workload === FIRST_CALL ? [all, WARM_UP.first] : [filled, WARM_UP.later];
      const warm = await comparison.prepare(`warm-up of ${workload.id}`, servers, (one) =>
        load(one, workload, one.system.hasJit ? turns : WARM_UP.withoutJit),
      );
      await comparison.measure(workload.id, warm, (one) => load(one, workload, 1));
    }
    // The reference treats all browsers alike.
    const proglogs = filled.filter(({ system }) => system.name !== REFERENCE.name);
    for (const [browser, servers] of [
      ["Chromium", filled],
      ["Safari", proglogs],
    ] as const) {
      for (const workload of pacedTailsOf(browser)) {
        await comparison.measure(workload.id, servers, (one) => load(one, workload, PACED_TURN), 1);
      }
    }
  });
}
