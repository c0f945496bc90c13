/**
 * What topics cost that are beside the one that is used: appends beside idle topics, and topics that are created,
 * opened at a start and deleted beside thousands.
 *
 *   node bench/rpc/many-topics.ts [--rounds 3] [--seconds 2] [--runtimes bun,node]
 *     [--idle 1000] [--created 5000] [--against CHECKOUT]
 *
 * - append: unary Produce of 100 B, 50 in flight, with idle topics beside it and without; `toAlone` is the ratio of
 *   the two in one round.
 * - topics: CreateTopic with 16 in flight, `lastToFirst` is the rate of the last fifth to that of the first; a start
 *   of the server with all of them; DeleteTopic with 16 in flight. `createCpuMs` is what the server used for each.
 *
 * With `--against` a checkout of another revision, with its node_modules, runs in the same rounds; `toOther` is the
 * ratio to it. Prints JSON lines.
 */
import { parseArgs } from "node:util";
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { TopicService } from "../../src/gen/proglog/v1/topic_service_pb.ts";
import { printBanner } from "../support/banner.ts";
import { type Bench, withBench } from "./bench-directory.ts";
import { runClient } from "./load.ts";
import { compare, type Entrant, type Sample } from "./rounds.ts";
import { cpuSecondsOf, RUNTIMES, type Runtime, type Server, startProglog } from "./servers.ts";
import { buildClient } from "./tools.ts";

const IN_FLIGHT = 16;
const CALL_MS_MAX = 60_000;
const WARM_SECONDS = 2;
const RECORD_BYTES = 100;
const PARTS = 5;

const { values } = parseArgs({
  options: {
    rounds: { type: "string", default: "3" },
    seconds: { type: "string", default: "2" },
    runtimes: { type: "string", default: RUNTIMES.join(",") },
    idle: { type: "string", default: "1000" },
    created: { type: "string", default: "5000" },
    against: { type: "string" },
  },
});
const rounds = Number(values.rounds);
const seconds = Number(values.seconds);
const runtimes = RUNTIMES.filter((runtime) => values.runtimes.split(",").includes(runtime));
const client = buildClient();

interface Source {
  readonly name: string;
  readonly runtime: Runtime;
  readonly checkout: string;
  /** The other checkout on the same runtime. */
  readonly other: string | undefined;
}

function sources(): Source[] {
  return runtimes.flatMap((runtime) => {
    const own = { name: runtime, runtime, checkout: "." };
    if (values.against === undefined) return [{ ...own, other: undefined }];
    const other = { name: `other-${runtime}`, runtime, checkout: values.against };
    return [
      { ...own, other: other.name },
      { ...other, other: undefined },
    ];
  });
}

function start({ runtime, checkout }: Source, dir: string): Promise<Server> {
  return startProglog(runtime, dir, ["--topics-max", "100000"], checkout);
}

/** Calls `work` with each name, some at a time. @returns names a second in each part of the run */
async function forEachTopic(
  count: number,
  work: (name: string) => Promise<unknown>,
): Promise<number[]> {
  const rates: number[] = [];
  let next = 0;
  let done = 0;
  let began = performance.now();
  const partCount = Math.ceil(count / PARTS);
  const caller = async (): Promise<void> => {
    while (next < count) {
      next += 1;
      await work(`idle-${next}`);
      done += 1;
      if (done % partCount !== 0) continue;
      const now = performance.now();
      rates.push((partCount * 1000) / (now - began));
      began = now;
    }
  };
  await Promise.all(Array.from({ length: IN_FLIGHT }, caller));
  return rates;
}

function topicsOf(server: Server) {
  const baseUrl = `http://${server.address}`;
  return createClient(TopicService, createGrpcTransport({ baseUrl }));
}

function createTopics(server: Server, count: number): Promise<number[]> {
  const topics = topicsOf(server);
  return forEachTopic(count, (topic) => topics.createTopic({ topic }, { timeoutMs: CALL_MS_MAX }));
}

function append(server: Server, forSeconds: number): Promise<Sample> {
  const dur = `${forSeconds}s`;
  const flags = { inflight: 50, conns: 4, size: RECORD_BYTES, dur, warm: "200ms" };
  return runClient(client, server, { workload: "produce", flags, per: "call" });
}

async function appendEntrants(bench: Bench, source: Source): Promise<Entrant[]> {
  const { name, other } = source;
  const alone = await bench.start(start(source, bench.directory(`${name}-alone`)));
  const beside = await bench.start(start(source, bench.directory(`${name}-beside`)));
  await createTopics(beside, Number(values.idle));
  // Compiled code first.
  for (const server of [alone, beside]) await append(server, WARM_SECONDS);
  const toOther = other === undefined ? {} : { toOther: `${other}-beside` };
  return [
    { name: `${name}-alone`, fields: { idle: 0 }, run: () => append(alone, seconds) },
    {
      name: `${name}-beside`,
      fields: { idle: Number(values.idle) },
      run: () => append(beside, seconds),
      ratios: { toAlone: `${name}-alone`, ...toOther },
    },
  ];
}

/** Creates topics, starts the server with them, and deletes them. */
async function measureTopics(source: Source, dir: string): Promise<Sample> {
  const count = Number(values.created);
  const first = await start(source, dir);
  let rates: number[];
  let createSeconds: number;
  let createCpuMs: number;
  try {
    const began = performance.now();
    const used = cpuSecondsOf(first.pid);
    rates = await createTopics(first, count);
    createSeconds = (performance.now() - began) / 1000;
    createCpuMs = ((cpuSecondsOf(first.pid) - used) * 1000) / count;
  } finally {
    await first.stop();
  }
  const again = await start(source, dir);
  try {
    const topics = topicsOf(again);
    const deleting = performance.now();
    await forEachTopic(count, (topic) => topics.deleteTopic({ topic }, { timeoutMs: CALL_MS_MAX }));
    return {
      createdPerSecond: count / createSeconds,
      createSeconds,
      createCpuMs,
      lastToFirst: (rates.at(-1) ?? Number.NaN) / (rates[0] ?? Number.NaN),
      readyMs: again.readyMs,
      deletedPerSecond: (count * 1000) / (performance.now() - deleting),
    };
  } finally {
    await again.stop();
  }
}

function topicsEntrant(bench: Bench, source: Source): Entrant {
  const { name, other } = source;
  let run = 0;
  return {
    name,
    fields: { topics: Number(values.created) },
    run: () => {
      run += 1;
      return measureTopics(source, bench.directory(`${name}-topics-${run}`));
    },
    ...(other === undefined ? {} : { ratios: { toOther: other } }),
  };
}

await withBench("many-topics", async (bench) => {
  printBanner({ disk: bench.dir, sync: "always", runtimes });
  const appends: Entrant[] = [];
  for (const source of sources()) appends.push(...(await appendEntrants(bench, source)));
  await compare(appends, { what: "append", rounds, rate: "callsPerSecond" });
  const entrants = sources().map((source) => topicsEntrant(bench, source));
  await compare(entrants, { what: "topics", rounds, rate: "createdPerSecond" });
});
