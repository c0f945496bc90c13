/** The rows of `npm run bench -- keys` that measure keys with a time to live. Each begins with a new server. */
import { setTimeout as sleep } from "node:timers/promises";
import { Deployment } from "../compare/deployment.ts";
import { duration, type Flags } from "../compare/generator.ts";
import { runTool } from "../compare/install.ts";
import { BASELINE, type Measurement, type Sample } from "../compare/results.ts";
import { fetchJson, type InstalledSystem } from "../compare/systems.ts";
import { cpuSecondsOf, memoryBytesOf } from "../rpc/servers.ts";
import { GENERATOR } from "./prefixes.ts";
import { type Case, FILL_RECORDS, type Plan, Samples, sumOf, whenIdle } from "./turns.ts";
import { whenServing } from "./workloads.ts";

export const EXPIRY_ROWS = ["renew", "expire", "hold"];

export const EXPIRY_CONFIGURATIONS: Readonly<Record<string, string>> = {
  proglog: "`--memory-limit 256MiB`, the key index",
  nats: "File storage, one message for each subject, and a marker when it expires",
};

const KEYS_PER_PREFIX = 10;

/** In the row `renew`, there is a key for so many records. */
const RECORDS_PER_KEY = 10;

/** The records of a call in the row `renew`, and by how much fewer records it then has. */
const BATCHES = [
  { batch: 1_000, inflight: 2, divisor: 1 },
  { batch: 10, inflight: 16, divisor: 5 },
  { batch: 1, inflight: 16, divisor: 25 },
];

const LONG_TTL = duration(3_600);

const TOPICS = ["warm", "plain", "timed"];

async function start({ bench }: Plan, system: InstalledSystem): Promise<Deployment> {
  const probe = (address: string) => whenServing(system, address);
  const deployment = await Deployment.start(bench, system, {
    serverCount: 1,
    isSynced: false,
    probe,
  });
  const flags = ["--key-index", "on", "--server", deployment.clientAddress(0)];
  for (const topic of system.client === "proglog" ? TOPICS : [])
    runTool([...system.program.command, "topic", "create", topic, ...flags]);
  return deployment;
}

function generate(deployment: Deployment, keyCount: number, flags: Flags): Promise<Sample> {
  const system = deployment.system.client ?? deployment.system.name;
  const prefixes = Math.ceil(keyCount / KEYS_PER_PREFIX);
  return deployment.run(GENERATOR, { system, prefixes, mode: "timed", inflight: 2, ...flags });
}

/** @returns the records per second */
async function append(deployment: Deployment, keyCount: number, count: number, flags: Flags) {
  const startMs = performance.now();
  for (let first = 0; first < count; first += FILL_RECORDS) {
    const records = Math.min(FILL_RECORDS, count - first);
    await generate(deployment, keyCount, { first, records, ...flags });
  }
  return (1_000 * count) / (performance.now() - startMs);
}

/** Warms the server up. @returns the seconds within which it should be able to append `count` records twice */
async function secondsFor(deployment: Deployment, count: number, flags: Flags): Promise<number> {
  const sample = Math.min(FILL_RECORDS, Math.ceil(count / 10));
  const warm = { ...flags, topic: "warm", ttl: LONG_TTL };
  await append(deployment, sample, sample, warm);
  return 3 + (2 * count) / (await append(deployment, sample, sample, warm));
}

/** Measures the server's CPU time for each of `count` records, and its largest memory. @param work returns the rate */
async function measure(deployment: Deployment, count: number, work: () => Promise<number>) {
  const before = sumOf(deployment, cpuSecondsOf);
  const memoryOf = () => sumOf(deployment, (pid) => memoryBytesOf(pid, "RssAnon"));
  let memoryBytes = memoryOf();
  const sampling = setInterval(() => {
    memoryBytes = Math.max(memoryBytes, memoryOf());
  }, 100);
  const perSecond = await work().finally(() => clearInterval(sampling));
  const serverUs = (1e6 * (sumOf(deployment, cpuSecondsOf) - before)) / count;
  return { perSecond, serverUs, memoryMb: memoryBytes / 1e6 };
}

/**
 * The CPU time includes the indexing, and the check of the outdated deadlines when they pass.
 * @param seconds the time to live, or 0 for none
 */
function renew(deployment: Deployment, count: number, seconds: number, flags: Flags) {
  const keyCount = Math.ceil(count / RECORDS_PER_KEY);
  return measure(deployment, count, async () => {
    const ttl = duration(seconds);
    const perSecond = await append(deployment, keyCount, count - keyCount, { ...flags, ttl });
    await append(deployment, keyCount, keyCount, { ...flags, ttl: seconds > 0 ? LONG_TTL : ttl });
    await sleep(1_000 * seconds);
    await whenIdle(deployment);
    return perSecond;
  });
}

/** All keys have the same deadline. */
async function expire(deployment: Deployment, count: number): Promise<Sample> {
  const topic = "timed";
  const until = Date.now() + Math.ceil(1_000 * (await secondsFor(deployment, count, {})));
  await append(deployment, count, count, { topic, until });
  if (Date.now() > until) throw new Error("The deadline has passed before all keys were appended");
  await sleep(Math.max(0, until - Date.now() - 2_000));
  return await measure(deployment, count, async () => {
    if (deployment.system.client === "proglog")
      while ((await nextOffsetOf(deployment, topic)) < 2 * count) await sleep(100);
    else await generate(deployment, count, { topic, mode: "expired", records: count });
    return (1_000 * count) / (Date.now() - until);
  });
}

function hold(deployment: Deployment, count: number): Promise<Sample> {
  return measure(deployment, count, async () => {
    const perSecond = await append(deployment, count, count, { topic: "timed", ttl: LONG_TTL });
    await whenIdle(deployment);
    return perSecond;
  });
}

/** `GetTopic` would count up to 10,000 tombstones each time, which would be a large part of the measured work. */
async function nextOffsetOf(deployment: Deployment, topic: string): Promise<number> {
  const { resumeOffset } = await fetchJson<{ resumeOffset?: string }>(
    `http://${deployment.clientAddress(0)}/proglog.v1.LogService/Consume`,
    { topic, lastRecords: 1 },
  );
  return Number(resumeOffset ?? 0);
}

export async function measureExpiry(plan: Plan, cases: readonly Case[]): Promise<Measurement[]> {
  const samples = new Samples();
  for (const { system, count } of cases) {
    // A baseline may not know the field.
    if (system.name === BASELINE) continue;
    const add = (workload: string, sample: Sample) => samples.add(workload, system.name, sample);
    for (const { divisor, ...flags } of plan.rows.includes("renew") ? BATCHES : []) {
      const deployment = await start(plan, system);
      const records = Math.ceil(count / divisor);
      const seconds = Math.ceil(
        3 + (await secondsFor(deployment, records, flags)) / RECORDS_PER_KEY,
      );
      const run = (topic: string, ttl: number) =>
        renew(deployment, records, ttl, { ...flags, topic });
      if (system.hasJit)
        await renew(deployment, Math.min(records, FILL_RECORDS), seconds, {
          ...flags,
          topic: "warm",
        });
      add(`untimed-${records}-${flags.batch}`, await run("plain", 0));
      add(`renew-${records}-${flags.batch}`, await run("timed", seconds));
      if (system.client === "proglog" && (await nextOffsetOf(deployment, "timed")) > records)
        throw new Error("Keys have expired before they were renewed");
      await deployment.discard();
    }
    for (const [row, run] of Object.entries({ expire, hold })) {
      if (!plan.rows.includes(row)) continue;
      const deployment = await start(plan, system);
      add(`${row}-${count}`, await run(deployment, count));
      await deployment.discard();
    }
  }
  return samples.measurements;
}
