/**
 * What the first compaction of a topic costs the executable: bytes read and written, CPU time, and the peak of its
 * anonymous memory. Linux only.
 *
 *   node bench/compaction.ts [--keys 1000000,10000000] [--copies 1] [--key-bytes 12]
 *
 * The topic has `--copies` records of each key, each a whole round of keys after the previous one. A new server process
 * compacts it, so that the figures do not include the appends. Prints JSON lines. Needs `npm run build`.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { parseArgs } from "node:util";
import {
  makeDirectory,
  removeDirectory,
  runCommand,
  ServerProcess,
} from "../test/support/child-process/server.ts";
import { printBanner } from "./support/banner.ts";

const TOPIC = "default";
const VALUE = "v".repeat(19);
/** Input of one `proglog produce`. */
const INPUT_BYTES = 32e6;
const SAMPLE_MS = 50;
/** Each request costs the server CPU time, so the status is requested less often than the memory is sampled. */
const SAMPLES_PER_STATUS = 10;
const TICKS_PER_SECOND = 100;

const { values } = parseArgs({
  options: {
    keys: { type: "string", default: "1000000,10000000" },
    copies: { type: "string", default: "1" },
    "key-bytes": { type: "string", default: "12" },
  },
});
const copies = Number(values.copies);
const keyBytes = Number(values["key-bytes"]);

async function command(server: ServerProcess, args: readonly string[], input = ""): Promise<void> {
  const { code, stderr } = await runCommand(args, {
    input,
    env: { PROGLOG_SERVER: server.address },
  });
  if (code !== 0) throw new Error(`proglog ${args.join(" ")} exited with ${code}: ${stderr}`);
}

async function fill(server: ServerProcess, keyCount: number): Promise<void> {
  const linesMax = Math.ceil(INPUT_BYTES / (keyBytes + VALUE.length));
  for (let first = 0; first < keyCount * copies; first += linesMax) {
    const length = Math.min(linesMax, keyCount * copies - first);
    const lines = Array.from({ length }, (_, at) => {
      return `${`${(first + at) % keyCount}`.padStart(keyBytes, "k")} ${VALUE}\n`;
    });
    await command(server, ["produce", TOPIC, "--key-separator", " "], lines.join(""));
  }
}

function procField(pid: number, file: string, name: string): number {
  const text = readFileSync(`/proc/${pid}/${file}`, "utf8");
  return Number(new RegExp(`^${name}:\\s+(\\d+)`, "m").exec(text)?.[1]);
}

function usageOf(pid: number) {
  const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
  const [userTicks, systemTicks] = stat
    .slice(stat.lastIndexOf(")") + 2)
    .split(" ")
    .slice(11);
  return {
    readBytes: procField(pid, "io", "rchar"),
    writtenBytes: procField(pid, "io", "wchar"),
    cpuTicks: Number(userTicks) + Number(systemTicks),
  };
}

async function measure(server: ServerProcess, keyCount: number): Promise<void> {
  const { topics } = server.clients();
  const getStatus = async () => (await topics.getTopic({ topic: TOPIC })).status;
  const topicBytes = Number((await getStatus())?.diskBytes);
  const settings = ["--compaction-max-lag", "1s", "--conflict-window-records", "1"];
  await command(server, ["topic", "update", TOPIC, ...settings]);
  const before = usageOf(server.pid);
  await command(server, ["topic", "update", TOPIC, "--compaction", "on", "--yes"]);
  let peakKib = 0;
  while (Number((await getStatus())?.compaction?.cleanOffset ?? 0) < keyCount * copies - 1) {
    for (let sample = 0; sample < SAMPLES_PER_STATUS; sample += 1) {
      peakKib = Math.max(peakKib, procField(server.pid, "status", "RssAnon"));
      await pause(SAMPLE_MS);
    }
  }
  const after = usageOf(server.pid);
  const readBytes = after.readBytes - before.readBytes;
  const fields = {
    what: "compaction",
    keys: keyCount,
    copies,
    keyBytes,
    topicMb: Math.round(topicBytes / 1e6),
    readMb: Math.round(readBytes / 1e6),
    readPerTopic: Number((readBytes / topicBytes).toFixed(2)),
    writtenMb: Math.round((after.writtenBytes - before.writtenBytes) / 1e6),
    cpuSeconds: (after.cpuTicks - before.cpuTicks) / TICKS_PER_SECOND,
    peakRssAnonMb: Math.round((peakKib * 1024) / 1e6),
    removedRecords: Number((await getStatus())?.compaction?.removedRecords),
  };
  process.stdout.write(`${JSON.stringify(fields)}\n`);
}

async function withServer(data: string, work: (server: ServerProcess) => Promise<void>) {
  const server = await ServerProcess.start(data, { flags: ["--retention-interval", "1s"] });
  try {
    await work(server);
  } finally {
    await server.stop();
  }
}

const dir = makeDirectory("bench");
try {
  printBanner({ disk: dir, sync: "always" });
  for (const keyCount of values.keys.split(",").map(Number)) {
    const data = join(dir, `${keyCount}`);
    await withServer(data, (server) => fill(server, keyCount));
    await withServer(data, (server) => measure(server, keyCount));
    removeDirectory(data);
  }
} finally {
  removeDirectory(dir);
}
