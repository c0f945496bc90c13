/** The rows of `npm run bench -- keys` that measure keys with a time to live. Each begins with a new server. */
import { setTimeout as sleep } from "node:timers/promises";
import { Deployment } from "../compare/deployment.ts";
import { duration, type Flags } from "../compare/generator.ts";
import { runTool } from "../compare/install.ts";
import { BASELINE, type Sample } from "../compare/results.ts";
import { fetchJson, type InstalledSystem } from "../compare/systems.ts";
import { cpuSecondsOf, memoryBytesOf } from "../rpc/servers.ts";
import { GENERATOR } from "./prefixes.ts";
import { type Case, FILL_RECORDS, type Plan, type Samples, sumOf, whenIdle } from "./turns.ts";
import { whenServing } from "./workloads.ts";

export const EXPIRY_ROWS = ["renew", "expire"];

const KEYS_PER_PREFIX = 10;

/** In the row `renew`, there is a key for so many records. */
const RECORDS_PER_KEY = 10;

/** No deadline may pass while its key is still being appended or renewed, even at this rate. */
const APPENDS_PER_SECOND_MIN = 50_000;

const HOUR_SECONDS = 3_600;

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

async function append(deployment: Deployment, keyCount: number, count: number, flags: Flags) {
  for (let first = 0; first < count; first += FILL_RECORDS) {
    const records = Math.min(FILL_RECORDS, count - first);
    await generate(deployment, keyCount, { first, records, ...flags });
  }
}

/** The CPU time includes the indexing, and the check of the outdated deadlines when they pass. */
async function renew(deployment: Deployment, count: number, topic: string): Promise<Sample> {
  const keyCount = count / RECORDS_PER_KEY;
  const isTimed = topic !== "plain";
  const seconds = isTimed ? Math.ceil(3 + (2 * keyCount) / APPENDS_PER_SECOND_MIN) : 0;
  const [before, startMs] = [sumOf(deployment, cpuSecondsOf), performance.now()];
  await append(deployment, keyCount, count - keyCount, { topic, ttl: duration(seconds) });
  await append(deployment, keyCount, keyCount, {
    topic,
    ttl: duration(isTimed ? HOUR_SECONDS : 0),
  });
  const perSecond = (1_000 * count) / (performance.now() - startMs);
  await sleep(1_000 * seconds);
  await whenIdle(deployment);
  return { perSecond, serverUs: (1e6 * (sumOf(deployment, cpuSecondsOf) - before)) / count };
}

/** All keys have the same deadline. */
async function expire(deployment: Deployment, count: number): Promise<Sample> {
  const topic = "timed";
  const until = Date.now() + Math.ceil(1_000 * (3 + count / APPENDS_PER_SECOND_MIN));
  await append(deployment, count, count, { topic, until });
  await sleep(Math.max(0, until - Date.now() - 2_000));
  const before = sumOf(deployment, cpuSecondsOf);
  const memoryOf = () => sumOf(deployment, (pid) => memoryBytesOf(pid, "RssAnon"));
  let memoryBytes = memoryOf();
  const sampling = setInterval(() => {
    memoryBytes = Math.max(memoryBytes, memoryOf());
  }, 100);
  try {
    if (deployment.system.client === "proglog")
      while ((await nextOffsetOf(deployment, topic)) < 2 * count) await sleep(50);
    else await generate(deployment, count, { topic, mode: "expired", records: count });
  } finally {
    clearInterval(sampling);
  }
  return {
    perSecond: (1_000 * count) / (Date.now() - until),
    serverUs: (1e6 * (sumOf(deployment, cpuSecondsOf) - before)) / count,
    memoryMb: memoryBytes / 1e6,
  };
}

async function nextOffsetOf(deployment: Deployment, topic: string): Promise<number> {
  const { status } = await fetchJson<{ status?: { nextOffset?: string } }>(
    `http://${deployment.clientAddress(0)}/proglog.v1.TopicService/GetTopic`,
    { topic },
  );
  return Number(status?.nextOffset ?? 0);
}

export async function measureExpiry(plan: Plan, cases: readonly Case[], samples: Samples) {
  for (const { system, count } of cases) {
    // A baseline may not know the field.
    if (system.name === BASELINE) continue;
    if (plan.rows.includes("renew")) {
      const deployment = await start(plan, system);
      if (system.hasJit) await renew(deployment, Math.min(count, FILL_RECORDS), "warm");
      samples.add(`untimed-${count}`, system.name, await renew(deployment, count, "plain"));
      samples.add(`renew-${count}`, system.name, await renew(deployment, count, "timed"));
      await deployment.discard();
    }
    if (plan.rows.includes("expire")) {
      const deployment = await start(plan, system);
      samples.add(`expire-${count}`, system.name, await expire(deployment, count));
      await deployment.discard();
    }
  }
}
