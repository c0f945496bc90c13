/** The part of `npm run bench -- keys` that measures prefixes, lists and erasure. `prefixes/main.go` describes the records. */
import { setTimeout as sleep } from "node:timers/promises";
import { Deployment } from "../compare/deployment.ts";
import { duration, type Flags } from "../compare/generator.ts";
import { runTool } from "../compare/install.ts";
import { BASELINE, type Measurement, type Sample } from "../compare/results.ts";
import { fetchJson } from "../compare/systems.ts";
import { cpuSecondsOf, memoryBytesOf } from "../rpc/servers.ts";
import {
  type Case,
  FILL_RECORDS,
  type Plan,
  readBytesOf,
  Samples,
  sumOf,
  WARM_UP,
  whenIdle,
  writtenBytesOf,
} from "./turns.ts";
import { whenServing } from "./workloads.ts";

export const GENERATOR = "keys/prefixes";

export const CONFIGURATIONS: Readonly<Record<string, string>> = {
  proglog:
    "`--memory-limit 256MiB`, `prefix-delimiter`, `erase-deleted-keys`, and a `ConsumeStream` for each tail",
  nats: "File storage, a subject for each key, batched direct gets, and an ordered consumer for each tail",
};

const RECORDS_PER_PREFIX = 100;
const TAILS = 1_000;

/** The records of a turn of appends, for each of its seconds. */
const APPENDS_PER_SECOND = 2 ** 18;

const PREFIXED = ["--prefix-delimiter", "/"];
const ERASING = [...PREFIXED, "--erase-deleted-keys", "on", "--compaction-max-lag", "1s"];

/** The flags with which proglog's topics are created. JetStream has only one kind of stream. */
const TOPICS = {
  large: ERASING,
  keyed: ["--key-index", "on"],
  prefixed: PREFIXED,
  erasing: ERASING,
};

interface Filled {
  readonly deployment: Deployment;
  readonly count: number;
}

const isProglog = ({ deployment }: Filled) => deployment.system.client === "proglog";

function generate({ deployment, count }: Filled, flags: Flags): Promise<Sample> {
  const system = deployment.system.client ?? deployment.system.name;
  const prefixes = Math.floor(count / RECORDS_PER_PREFIX);
  return deployment.run(GENERATOR, { system, topic: "large", prefixes, ...flags });
}

async function fill({ bench }: Plan, { system, count }: Case): Promise<Filled> {
  process.stderr.write(`Loading ${count} records into ${system.title}\n`);
  const probe = (address: string) => whenServing(system, address);
  const deployment = await Deployment.start(bench, system, {
    serverCount: 1,
    isSynced: false,
    probe,
  });
  const filled = { deployment, count };
  const server = ["--server", deployment.clientAddress(0)];
  for (const [name, flags] of isProglog(filled) ? Object.entries(TOPICS) : [])
    runTool([...system.program.command, "topic", "create", name, ...flags, ...server]);
  // JetStream drops what exceeds its queue.
  const batch = isProglog(filled) ? 10_000 : 2_000;
  for (let first = 0; first < count; first += FILL_RECORDS) {
    const records = Math.min(FILL_RECORDS, count - first);
    await generate(filled, { mode: "append", first, records, batch, inflight: 2 });
  }
  await whenIdle(deployment);
  return filled;
}

/** Each system and number of records has a server of its own. They take turns. */
export async function measurePrefixes(plan: Plan, cases: readonly Case[]): Promise<Measurement[]> {
  const all: Filled[] = [];
  for (const one of cases) if (one.system.name !== BASELINE) all.push(await fill(plan, one));
  for (const filled of all) await postponeCheck(filled);
  const samples = new Samples();
  await measureReads(plan, all, samples);
  await measureAppends(
    plan,
    all.filter(({ count }) => count === all[0]?.count),
    samples,
  );
  for (const filled of all) {
    await postponeCheck(filled);
    samples.add(`erase-${filled.count}`, filled.deployment.system.name, await erase(filled));
    await filled.deployment.discard();
  }
  return samples.measurements;
}

/** A restart postpones proglog's check for corruption, whose reads would count as those of a workload. */
async function postponeCheck(filled: Filled): Promise<void> {
  if (!isProglog(filled)) return;
  const { deployment } = filled;
  await deployment.restart((address) => whenServing(deployment.system, address));
  await whenIdle(deployment);
}

async function measureReads({ rounds, seconds }: Plan, all: Filled[], samples: Samples) {
  for (let round = 0; round <= rounds; round += 1) {
    for (const mode of ["last", "list"]) {
      for (const filled of all) {
        const { deployment } = filled;
        await whenIdle(deployment);
        const before = sumOf(deployment, readBytesOf);
        const dur = duration(round === 0 ? WARM_UP * seconds : seconds);
        const { count = Number.NaN, ...figures } = await generate(filled, { mode, dur });
        const readKib = (sumOf(deployment, readBytesOf) - before) / count / 1_024;
        const memoryMb = sumOf(deployment, (pid) => memoryBytesOf(pid, "RssAnon")) / 1e6;
        const sample = { ...figures, readKib, memoryMb };
        if (round > 0) samples.add(`${mode}-${filled.count}`, deployment.system.name, sample);
      }
    }
  }
}

/** The CPU time includes the indexing that follows the appends. */
async function measureAppends({ rounds, seconds }: Plan, all: Filled[], samples: Samples) {
  const records = Math.ceil(APPENDS_PER_SECOND * seconds);
  for (let round = 0; round <= rounds; round += 1) {
    for (const filled of all) {
      const { deployment } = filled;
      for (const workload of [
        ...(isProglog(filled) ? ["keyed", "erasing"] : []),
        "prefixed",
        "tails",
      ]) {
        const [topic, tails] = workload === "tails" ? ["prefixed", TAILS] : [workload, 0];
        const before = sumOf(deployment, cpuSecondsOf);
        const batches = { first: round * records, records, inflight: 2 };
        const { perSecond = Number.NaN } = await generate(filled, {
          mode: "append",
          topic,
          tails,
          ...batches,
        });
        await whenIdle(deployment);
        const serverUs = (1e6 * (sumOf(deployment, cpuSecondsOf) - before)) / records;
        if (round > 0) samples.add(workload, deployment.system.name, { perSecond, serverUs });
      }
    }
  }
}

async function erase(filled: Filled): Promise<Sample> {
  const { deployment } = filled;
  const [read, written] = [sumOf(deployment, readBytesOf), sumOf(deployment, writtenBytesOf)];
  await generate(filled, { mode: "erase" });
  while (isProglog(filled) && !(await isErased(deployment))) await sleep(1_000);
  await whenIdle(deployment);
  return {
    readMb: (sumOf(deployment, readBytesOf) - read) / 1e6,
    writtenMb: (sumOf(deployment, writtenBytesOf) - written) / 1e6,
  };
}

async function isErased(deployment: Deployment): Promise<boolean> {
  type Erasure = { erasedOffset?: string; rewritingServers?: string[] };
  const { status } = await fetchJson<{ status?: { keyErasure?: Erasure } }>(
    `http://${deployment.clientAddress(0)}/proglog.v1.TopicService/GetTopic`,
    { topic: "large" },
  );
  const { erasedOffset = "0", rewritingServers = [] } = status?.keyErasure ?? {};
  return erasedOffset !== "0" && rewritingServers.length === 0;
}
