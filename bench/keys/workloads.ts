/** The parts of `npm run bench -- keys` that look up keys. */
import { Deployment } from "../compare/deployment.ts";
import { type Flags, runGenerator } from "../compare/generator.ts";
import { runTool } from "../compare/install.ts";
import type { Measurement, Sample } from "../compare/results.ts";
import { fetchJson, type InstalledSystem } from "../compare/systems.ts";
import { cpuSecondsOf } from "../rpc/servers.ts";
import {
  type Case,
  FILL_RECORDS,
  type Plan,
  readBytesOf,
  readTurn,
  Samples,
  sumOf,
  whenIdle,
} from "./turns.ts";

export const GENERATOR = "keys/generator";

export const LOOK_UP_ROWS = ["present", "hot", "absent", "many"];

/** Whether the look-ups in flight share one connection, or have one each. */
export const CONNECTIONS = ["shared", "separate"] as const;

/** The records of a turn of appends, for each of its seconds. A default turn includes two merges. */
const APPENDS_PER_SECOND = 2 ** 19;

function generate(deployment: Deployment, flags: Flags): Promise<Sample> {
  const system = deployment.system.client ?? deployment.system.name;
  return deployment.run(GENERATOR, { system, ...flags });
}

/** The topic is read by key after its first record, so its index is built without a scan. */
async function fill(deployment: Deployment, keyCount: number, addr: string): Promise<void> {
  await generate(deployment, { addr, mode: "append", records: 1 });
  await generate(deployment, { addr, mode: "present", dur: "100ms", inflight: 1 });
  // JetStream drops what exceeds its queue.
  const batch = deployment.system.name === "nats" ? 2_000 : 10_000;
  for (let first = 1; first < keyCount; first += FILL_RECORDS) {
    const records = Math.min(FILL_RECORDS, keyCount - first);
    await generate(deployment, { addr, mode: "append", first, records, batch, inflight: 2 });
  }
  await whenIdle(deployment);
}

/** Starts a server for each case, and appends its keys. */
export async function startFilled(plan: Plan, cases: readonly Case[]) {
  const filled: { deployment: Deployment; keyCount: number }[] = [];
  for (const { system, count: keyCount } of cases) {
    process.stderr.write(`Loading ${keyCount} keys into ${system.title}\n`);
    const probe = (address: string) => whenServing(system, address);
    const options = { serverCount: 1, isSynced: false, probe };
    const deployment = await Deployment.start(plan.bench, system, options);
    await fill(deployment, keyCount, deployment.clientAddress(0));
    filled.push({ deployment, keyCount });
  }
  // This postpones the check for corruption. JetStream would drop its caches while the turns wait for the end of that check.
  for (const { deployment } of filled) {
    const { system } = deployment;
    if (system.client === "proglog") await deployment.restart((addr) => whenServing(system, addr));
  }
  return filled;
}

/** Each system and number of keys has a server of its own. They take turns. */
export async function measureLookUps(
  plan: Plan,
  cases: readonly Case[],
  connections: readonly (typeof CONNECTIONS)[number][],
): Promise<Measurement[]> {
  const filled = await startFilled(plan, cases);
  const samples = new Samples();
  const workloads = LOOK_UP_ROWS.filter((row) => plan.rows.includes(row))
    .flatMap((row) => (row === "many" ? [row, "pipelined"] : [row]))
    .flatMap((mode) => connections.map((kind) => ({ mode, isSeparate: kind === "separate" })));
  for (let round = 0; round <= plan.rounds; round += 1) {
    for (const { mode, isSeparate } of workloads) {
      for (const { deployment, keyCount } of filled) {
        if (mode === "pipelined" && deployment.system.name !== "nats") continue;
        const sample = await readTurn(plan, round, deployment, (dur) =>
          generate(deployment, { mode, records: keyCount, dur, separate: `${isSeparate}` }),
        );
        const workload = `${mode}-${keyCount}${isSeparate ? "-separate" : ""}`;
        if (round > 0) samples.add(workload, deployment.system.name, sample);
      }
    }
  }
  for (const { deployment } of filled) await deployment.discard();
  return samples.measurements;
}

const call = <Result>(address: string, method: string, request: object) =>
  fetchJson<Result>(`http://${address}/proglog.v1.${method}`, request);

/** Reads no key, and needs a leader. */
export async function whenServing({ name }: InstalledSystem, addr: string): Promise<void> {
  if (name === "nats") {
    const flags = { system: name, addr, mode: "absent", dur: "100ms" };
    await runGenerator(flags, AbortSignal.timeout(10_000), GENERATOR);
  } else await call(addr, "LogService/Consume", { topic: "default", lastRecords: "1" });
}

async function startCluster({ bench }: Plan, system: InstalledSystem, keyCount: number) {
  process.stderr.write(`Loading ${keyCount} keys into three servers of ${system.title}\n`);
  const probe = (address: string) => whenServing(system, address);
  const deployment = await Deployment.start(bench, system, {
    serverCount: 3,
    isSynced: true,
    probe,
  });
  const addr = deployment.clientAddress(await deployment.leader());
  const command = (...words: string[]) =>
    runTool([...system.program.command, ...words, "--server", addr]);
  command("topic", "create", "plain");
  await fill(deployment, keyCount, addr);
  // The balancer leaves these leaderships alone.
  for (const topic of ["default", "plain"]) command("cluster", "transfer", topic, addr);
  return { deployment, addr };
}

/**
 * Compares appends to a topic that is read by key with those to another one, and then kills the leader of the first. Each
 * system has a cluster of its own. They take turns.
 */
export async function measureClusters(
  plan: Plan,
  systems: readonly InstalledSystem[],
  keyCount: number,
): Promise<Measurement[]> {
  const clusters = [];
  for (const system of systems) clusters.push(await startCluster(plan, system, keyCount));
  const samples = new Samples();
  const records = Math.ceil(APPENDS_PER_SECOND * plan.seconds);
  for (let round = 0; round <= plan.rounds; round += 1) {
    const batches = { first: keyCount + round * records, records, size: 100, inflight: 4 };
    for (const [workload, topic] of [
      ["append-plain", "plain"],
      ["append-keyed", "default"],
    ] as const) {
      for (const { deployment, addr } of clusters) {
        const before = sumOf(deployment, cpuSecondsOf);
        const flags = { addr, topic, mode: "append", ...batches };
        const { perSecond = 0 } = await generate(deployment, flags);
        await whenIdle(deployment);
        const serverUs = (1e6 * (sumOf(deployment, cpuSecondsOf) - before)) / records;
        if (round > 0) samples.add(workload, deployment.system.name, { perSecond, serverUs });
      }
    }
  }
  for (const { deployment } of clusters) {
    for (let round = 0; round < plan.rounds; round += 1)
      await failOver(deployment, keyCount, samples);
    await deployment.discard();
  }
  return samples.measurements;
}

/** The times exclude the election. */
async function failOver(deployment: Deployment, keyCount: number, samples: Samples): Promise<void> {
  const killed = deployment.servers[await deployment.leader()];
  await killed?.kill();
  let leader = await deployment.leader();
  await whenServing(deployment.system, deployment.clientAddress(leader));
  leader = await deployment.leader();
  const pid = deployment.pids[leader] ?? -1;
  for (const workload of ["after-failover", "after-first"]) {
    const key = `${Math.floor(Math.random() * keyCount)}`.padStart(10, "0");
    const request = { topic: "default", keys: [Buffer.from(key).toString("base64")] };
    const [bytesBefore, startMs] = [readBytesOf(pid), performance.now()];
    const { results } = await call<{ results: { record?: object }[] }>(
      deployment.clientAddress(leader),
      "LogService/GetLatest",
      request,
    );
    const [ms, readKib] = [performance.now() - startMs, (readBytesOf(pid) - bytesBefore) / 1_024];
    if (results[0]?.record === undefined) throw new Error(`The key ${key} was not found`);
    samples.add(workload, deployment.system.name, { ms, readKib });
  }
  killed?.launch();
  await whenIdle(deployment);
}
