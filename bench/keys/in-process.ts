/**
 * What reading by key costs, and what appends pay for it. Without the network.
 *
 *   node bench/keys/in-process.ts > keys.jsonl; node bench/table.ts < keys.jsonl
 *   bun bench/keys/in-process.ts [--only appends|memory|reads] [--rounds 60] [--keys 1000000] [--segments 1600]
 *
 * - appends: batches of 100 records of 100 B with 1,000,000 keys, 8 in flight, `--sync none`; processor time of the
 *   whole process. The topic is not read by key, or read by key ten times a second, or has tails of keys that no record
 *   has. They take turns of 100 ms.
 * - memory: of the process, before and after a topic with many keys is read by key.
 * - reads: a topic with as many segments and key files as one of 100 GB, and records of 1 KB, but 64 times smaller ones.
 *   Each key has 100 records all over it. "cold": the system has dropped the files from its cache.
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { setImmediate as nextTurn, setTimeout as pause } from "node:timers/promises";
import { parseArgs } from "node:util";
import { type RecordSpans, spansOf } from "../../src/base/bytes.ts";
import { SILENT_LOGGER } from "../../src/base/environment.ts";
import { Node } from "../../src/cluster/node.ts";
import { DEFAULT_NODE_SETTINGS } from "../../src/cluster/node-options.ts";
import { diskFileSystem } from "../../src/platform/disk-file-system.ts";
import { processIdentity } from "../../src/platform/process.ts";
import { SystemClock, SystemRandom } from "../../src/platform/runtime.ts";
import { openRaftCore } from "../../src/server/raft-core.ts";
import type { ReadLimits } from "../../src/topics/records/reads.ts";
import type { Partition } from "../../src/topics/topics.ts";
import { KeyedTopic } from "../../test/topics/keys/keyed-topic.ts";
import { median, ratioOf } from "../rpc/rounds.ts";
import { printBanner } from "../support/banner.ts";

const { values } = parseArgs({
  options: {
    dir: { type: "string", default: "dist/bench" },
    only: { type: "string", default: "" },
    rounds: { type: "string", default: "60" },
    milliseconds: { type: "string", default: "100" },
    keys: { type: "string", default: "1000000" },
    segments: { type: "string", default: "1600" },
  },
});
const BATCH_RECORDS = 100;
const CALLERS = 8;
const MANY_TAILS = 10_000;
const ONE = { recordsMax: 1, bytesMax: 1 };

const say = (fields: Readonly<Record<string, string | number>>) =>
  process.stdout.write(`${JSON.stringify(fields)}\n`);
const keyOf = (number: number) => Buffer.from(`order-${1_000_000 + number}`);

/** A serialized record with a key, and a value of `valueBytes`. */
function recordOf(key: Uint8Array, valueBytes: number): Uint8Array {
  const size = valueBytes < 128 ? [valueBytes] : [(valueBytes & 127) | 128, valueBytes >> 7];
  return Buffer.concat([
    Uint8Array.of(10, key.length),
    key,
    Uint8Array.of(18, ...size),
    new Uint8Array(valueBytes),
  ]);
}

function percentile(numbers: readonly number[], part: number): number {
  const sorted = [...numbers].sort((left, right) => left - right);
  return sorted[Math.floor(sorted.length * part)] ?? Number.NaN;
}

async function openNode(dir: string): Promise<Node> {
  return await Node.open({
    fs: diskFileSystem(dir),
    clock: new SystemClock(),
    random: new SystemRandom(),
    logger: SILENT_LOGGER,
    core: () => openRaftCore(SILENT_LOGGER, () => {}),
    settings: { sync: "none" },
    identity: processIdentity(),
    isAlive: () => false,
    onFailure: (error) => {
      throw error;
    },
  });
}

async function measureAppends(dir: string): Promise<void> {
  const node = await openNode(dir);
  const batches = Array.from({ length: 1_000 }, (_, batch) =>
    spansOf(
      Array.from({ length: BATCH_RECORDS }, (_, at) =>
        recordOf(keyOf((batch * BATCH_RECORDS + at) * 10), 84),
      ),
    ),
  );
  const cases = [
    { what: "not read by key", tails: 0, isRead: false },
    { what: "read by key", tails: 0, isRead: true },
    { what: "1 tail of a key", tails: 1, isRead: true },
    { what: `${MANY_TAILS} tails of keys`, tails: MANY_TAILS, isRead: true },
  ];
  const topics: Partition[] = [];
  const samples = cases.map((): number[] => []);
  for (const [number, { tails }] of cases.entries()) {
    const name = `appends-${number}`;
    await node.topics.create(name, {});
    const topic = node.topics.topic(name);
    topics.push(topic);
    for (let tail = 0; tail < tails; tail += 1) {
      topic.ofKey(Buffer.from(`nobody-${tail}`)).whenAppended(0, { wake() {}, fail() {} });
    }
  }
  for (let round = 0; round <= Number(values.rounds); round += 1) {
    for (let turn = 0; turn < cases.length; turn += 1) {
      const number = (turn + round) % cases.length; // what one has written is synced while the next one runs
      const topic = topics[number];
      if (topic === undefined) continue;
      const nanoseconds = await append(topic, batches, cases[number]?.isRead === true);
      if (round > 0) samples[number]?.push(nanoseconds); // the first one compiles
    }
  }
  const [first = []] = samples;
  for (const [number, { what }] of cases.entries()) {
    const own = samples[number] ?? [];
    const { ratio: toFirst, spread } = ratioOf(own, first);
    say({
      what: "appends",
      topic: what,
      cpuNsPerRecord: Math.round(median(own)),
      toFirst,
      spread,
    });
  }
  await node.close();
}

/** @returns processor time for each record */
async function append(topic: Partition, batches: RecordSpans[], isRead: boolean): Promise<number> {
  const endMs = performance.now() + Number(values.milliseconds);
  const before = process.cpuUsage();
  let count = 0;
  const caller = async () => {
    while (performance.now() < endMs) {
      const records = batches[(count / BATCH_RECORDS) % batches.length];
      if (records !== undefined) await topic.produce({ records });
      count += BATCH_RECORDS;
    }
  };
  const reader = async () => {
    while (isRead && performance.now() < endMs) {
      await topic.ofKey(keyOf(10)).readBack(topic.status().nextOffset, ONE);
      await pause(100);
    }
  };
  const reading = reader();
  await Promise.all(Array.from({ length: CALLERS }, caller));
  const { user, system } = process.cpuUsage(before);
  await reading;
  await pause(50); // what was appended last is written to its files
  return ((user + system) * 1_000) / count;
}

async function measureMemory(dir: string): Promise<void> {
  const node = await openNode(dir);
  const topic = node.topics.topic("default");
  const keys = Number(values.keys);
  for (let first = 0; first < keys; first += 1_000) {
    await topic.produce({
      records: Array.from({ length: 1_000 }, (_, at) => recordOf(keyOf(first + at), 84)),
    });
  }
  await pause(1_000);
  const before = process.memoryUsage().rss;
  const began = performance.now();
  const cpuBefore = process.cpuUsage();
  const records = topic.ofKey(Buffer.from("nobody"));
  for (let at = topic.status().nextOffset; at > 0;) {
    at = (await records.readBack(at, ONE)).resumeOffset;
  }
  const firstSearchMs = Math.round(performance.now() - began);
  const { user, system } = process.cpuUsage(cpuBefore);
  const searchCpuNsPerRecord = Math.round(((user + system) * 1_000) / keys);
  const moreMb = Math.round((process.memoryUsage().rss - before) / 1e6);
  say({
    what: "memory",
    keys,
    beforeMb: Math.round(before / 1e6),
    moreMb,
    firstSearchMs,
    searchCpuNsPerRecord,
  });
  await node.close();
}

/** Of a segment, and of a key file of level 0: 1/64 of what they have in a topic with records of 1 KB. */
const SEGMENT_RECORDS = 1_024;
const VALUE_BYTES = 980;
const RECORDS_OF_KEY = 100;

async function measureReads(dir: string): Promise<void> {
  const fs = diskFileSystem(dir);
  const segments = Number(values.segments);
  const count = segments * SEGMENT_RECORDS;
  const keys = Math.floor(count / RECORDS_OF_KEY);
  const options = {
    fileRecords: SEGMENT_RECORDS,
    segmentRecords: SEGMENT_RECORDS,
    keyBytesMax: 64 * 2 ** 20,
    clock: new SystemClock(),
    openSegmentsMax: DEFAULT_NODE_SETTINGS.openSegmentsMax,
  };
  const writer = await KeyedTopic.open(fs, options);
  for (let first = 0; first < count; first += SEGMENT_RECORDS) {
    // Each key has a record in each round, at another place.
    const numberOf = (offset: number) => (offset * 7_919 + Math.floor(offset / keys) * 31) % keys;
    writer.appendRecords(
      spansOf(
        Array.from({ length: SEGMENT_RECORDS }, (_, at) =>
          recordOf(keyOf(numberOf(first + at)), VALUE_BYTES),
        ),
      ),
    );
    await writer.replica.written();
  }
  await readAll(writer, "nobody", ONE);
  await writer.replica.keys.idle();
  const saved = await writer.save();
  await writer.replica.close();

  const topic = await KeyedTopic.open(fs, options, saved);
  const look = async (key: number, recordsMax: number): Promise<number> => {
    await nextTurn(); // as a call comes
    const start = performance.now();
    const found = await readAll(topic, `${keyOf(key)}`, { recordsMax, bytesMax: 2 ** 22 });
    if (found !== recordsMax) throw new Error(`Found ${found} of ${recordsMax} records`);
    return performance.now() - start;
  };
  dropFromCache(dir);
  say({
    what: "reads of a key",
    read: "last 10, first after a start",
    p50Ms: round(await look(1, 10)),
  });
  for (const [read, recordsMax, looks, isCold] of [
    ["last 10, cold", 10, 30, true],
    ["last 10, warm", 10, 2_000, false],
    ["last, warm", 1, 2_000, false],
    ["last 90, cold", 90, 15, true],
    ["last 90, warm", 90, 300, false],
  ] as const) {
    if (isCold) dropFromCache(dir);
    const times: number[] = [];
    for (let number = 0; number < looks; number += 1) {
      const key = (number * 104_729 + recordsMax) % keys;
      if (!isCold) await look(key, recordsMax);
      times.push(await look(key, recordsMax));
    }
    const p90Ms = round(percentile(times, 0.9));
    say({ what: "reads of a key", read, p50Ms: round(median(times)), p90Ms });
  }
  await topic.replica.close();
}

/** Reads newest first until there are enough records, or no more. @returns how many there were */
async function readAll(topic: KeyedTopic, key: string, limits: ReadLimits): Promise<number> {
  const records = topic.ofKey(key);
  let found = 0;
  for (let before = topic.status().nextOffset; before > 0 && found < limits.recordsMax;) {
    const run = await records.readBack(before, limits);
    found += run.count;
    before = run.resumeOffset;
  }
  return found;
}

const round = (milliseconds: number) => Number(milliseconds.toFixed(2));

/** Asks the system to drop the files of a directory from its cache. */
function dropFromCache(dir: string): void {
  const script = 'sync; for f in "$1"/log/*; do dd if="$f" iflag=nocache count=0 status=none; done';
  execFileSync("sh", ["-c", script, "sh", dir]);
}

mkdirSync(values.dir, { recursive: true });
const dir = join(values.dir, `keys-${process.pid}`);
try {
  mkdirSync(dir);
  printBanner({ disk: dir, sync: "none" });
  for (const [name, measure] of [
    ["appends", measureAppends],
    ["memory", measureMemory],
    ["reads", measureReads],
  ] as const) {
    if (!name.includes(values.only)) continue;
    mkdirSync(join(dir, name));
    await measure(join(dir, name));
    rmSync(join(dir, name), { recursive: true, force: true });
  }
} finally {
  rmSync(dir, { recursive: true, force: true });
}
