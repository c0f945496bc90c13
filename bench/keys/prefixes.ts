/** The part of `npm run bench -- keys` that measures prefixes, lists, IDs and erasure. The generator in `prefixes/` describes the records. */
import { setTimeout as sleep } from "node:timers/promises";
import { Deployment } from "../compare/deployment.ts";
import type { Flags } from "../compare/generator.ts";
import { runTool } from "../compare/install.ts";
import { BASELINE, type Measurement, type Sample } from "../compare/results.ts";
import { fetchJson } from "../compare/systems.ts";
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
  writtenBytesOf,
} from "./turns.ts";
import { whenServing } from "./workloads.ts";

export const GENERATOR = "keys/prefixes";

export const CONFIGURATIONS: Readonly<Record<string, string>> = {
  proglog:
    "`--memory-limit 256MiB`, the key index, `erase-deleted-keys`, and a `ConsumeStream` for each tail",
  nats: "File storage, a subject for each key, batched direct gets, and an ordered consumer for each tail",
};

const READ_ROWS = ["last", "list", "sorted"];
const APPEND_ROWS = ["prefixed", "erasing", "tails"];
export const PREFIX_ROWS = [...READ_ROWS, "histories", ...APPEND_ROWS, "ids", "erase"];

const RECORDS_PER_PREFIX = 100;
const TAILS = 1_000;
const HISTORY_RECORDS = 2_000_000;
const EARLIER_IDS = 1_000_000;

/** The records of a turn of appends, for each of its seconds. */
const APPENDS_PER_SECOND = 2 ** 18;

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

/** JetStream has only one kind of stream, which the generator creates. */
function createTopics(deployment: Deployment): void {
  const { name, program } = deployment.system;
  // A baseline may need the delimiter to index prefixes.
  const prefixed = name === BASELINE ? ["--prefix-delimiter", "/"] : ["--key-index", "on"];
  const erasing = [...prefixed, "--erase-deleted-keys", "on", "--compaction-max-lag", "1s"];
  const topics = { large: erasing, histories: prefixed, prefixed, erasing, ids: [] };
  const server = ["--server", deployment.clientAddress(0)];
  for (const [topic, flags] of Object.entries(topics))
    runTool([...program.command, "topic", "create", topic, ...flags, ...server]);
}

async function fill({ bench, rows }: Plan, { system, count }: Case): Promise<Filled> {
  const probe = (address: string) => whenServing(system, address);
  const deployment = await Deployment.start(bench, system, {
    serverCount: 1,
    isSynced: false,
    probe,
  });
  const filled = { deployment, count };
  if (isProglog(filled)) createTopics(deployment);
  if (![...READ_ROWS, "erase"].some((row) => rows.includes(row))) return filled;
  process.stderr.write(`Loading ${count} records into ${system.title}\n`);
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
  for (const one of cases) all.push(await fill(plan, one));
  await Promise.all(all.map(postponeCheck));
  // The other rows have topics of their own, so one server of each system suffices.
  const firsts = all.filter(({ count }) => count === all[0]?.count);
  const samples = new Samples();
  await measureReads(plan, all, samples);
  await measureAppends(plan, firsts, samples);
  if (plan.rows.includes("histories"))
    await measureHistories(plan, firsts.filter(isProglog), samples);
  if (plan.rows.includes("ids")) await measureIds(plan, firsts.filter(isProglog), samples);
  for (const filled of all) {
    if (plan.rows.includes("erase")) {
      await postponeCheck(filled);
      samples.add(`erase-${filled.count}`, filled.deployment.system.name, await erase(filled));
    }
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

async function measureReads(plan: Plan, all: Filled[], samples: Samples) {
  for (let round = 0; round <= plan.rounds; round += 1) {
    for (const mode of READ_ROWS.filter((row) => plan.rows.includes(row))) {
      for (const filled of all) {
        const { deployment, count } = filled;
        const read = (dur: string) => generate(filled, { mode, dur });
        const sample = await readTurn(plan, round, deployment, read);
        if (round > 0) samples.add(`${mode}-${count}`, deployment.system.name, sample);
      }
    }
  }
}

/** One call is in flight, because a call can take seconds. */
async function measureHistories(plan: Plan, all: Filled[], samples: Samples) {
  // The generator needs a multiple of 8,000 records.
  const records = 8_000 * Math.ceil((HISTORY_RECORDS * plan.scale) / 8_000);
  const topic = { topic: "histories", records, prefixes: records / RECORDS_PER_PREFIX + 1 };
  for (const filled of all) {
    await generate(filled, { ...topic, mode: "histories", batch: 10_000 });
    await whenIdle(filled.deployment);
  }
  const workloads = {
    shallow: "shallow",
    deep: `deep-${records / 400}`,
    long: `long-${records / 40}`,
  };
  for (let round = 0; round <= plan.rounds; round += 1) {
    for (const [mode, workload] of Object.entries(workloads)) {
      for (const filled of all) {
        const read = (dur: string) => generate(filled, { ...topic, mode, dur, inflight: 1 });
        const sample = await readTurn(plan, round, filled.deployment, read);
        if (round > 0) samples.add(workload, filled.deployment.system.name, sample);
      }
    }
  }
}

/** The CPU time includes the indexing that follows the appends. */
async function appendTurn(filled: Filled, flags: Flags & { records: number }): Promise<Sample> {
  const { deployment } = filled;
  const before = sumOf(deployment, cpuSecondsOf);
  const { perSecond = Number.NaN } = await generate(filled, flags);
  await whenIdle(deployment);
  const serverUs = (1e6 * (sumOf(deployment, cpuSecondsOf) - before)) / flags.records;
  return { perSecond, serverUs };
}

async function measureAppends({ rounds, seconds, rows }: Plan, all: Filled[], samples: Samples) {
  const records = Math.ceil(APPENDS_PER_SECOND * seconds);
  for (let round = 0; round <= rounds; round += 1) {
    for (const workload of APPEND_ROWS.filter((row) => rows.includes(row))) {
      for (const filled of workload === "erasing" ? all.filter(isProglog) : all) {
        const [topic, tails] = workload === "tails" ? ["prefixed", TAILS] : [workload, 0];
        const batches = { first: round * records, records, inflight: 2 };
        const sample = await appendTurn(filled, { mode: "append", topic, tails, ...batches });
        if (round > 0) samples.add(workload, filled.deployment.system.name, sample);
      }
    }
  }
}

async function measureIds({ rounds, seconds, scale }: Plan, all: Filled[], samples: Samples) {
  const earlier = Math.round(EARLIER_IDS * scale);
  const ids = { topic: "ids", mode: "ids" };
  for (const filled of all) await appendTurn(filled, { ...ids, records: earlier, inflight: 2 });
  const workloads = {
    ids: { records: Math.ceil((APPENDS_PER_SECOND / 4) * seconds), batch: 1_000, inflight: 2 },
    id: { records: Math.ceil((APPENDS_PER_SECOND / 16) * seconds), batch: 1, inflight: 16 },
  };
  let first = earlier;
  for (let round = 0; round <= rounds; round += 1) {
    for (const [kind, batches] of Object.entries(workloads)) {
      for (const filled of all) {
        const sample = await appendTurn(filled, { ...ids, ...batches, first });
        if (round > 0) samples.add(`${kind}-${earlier}`, filled.deployment.system.name, sample);
      }
      first += batches.records;
    }
  }
  for (const filled of all) {
    // A baseline may remember only the newest IDs.
    const oldest = filled.deployment.system.name === BASELINE ? first - 100 : 0;
    await generate(filled, { ...ids, mode: "repeat", first: oldest, records: 100 });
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
