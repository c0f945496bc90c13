/**
 * Measures `proglog relay` between a PostgreSQL and one server, which both sync. It needs Linux, `npm run build` and
 * `npm run test:setup -- postgres`. CPU time and memory are those of the relay.
 *
 *   node bench/relay.ts [--rows 300000] [--value-bytes 200] [--jobs 300] [--blocked 0]
 *
 * `--blocked` first puts that many rows behind a row that cannot be appended.
 */
import { spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { createTableSql, DEFAULT_TABLE } from "../src/relay/schema.ts";
import { connect } from "../src/sdk/node.ts";
import {
  EXECUTABLE,
  makeDirectory,
  removeDirectory,
  ServerProcess,
} from "../test/support/child-process/server.ts";
import { eventually } from "../test/support/eventually.ts";
import { Postgres } from "../test/support/postgres.ts";
import { printBanner } from "./support/banner.ts";

const { values: flags } = parseArgs({
  options: {
    rows: { type: "string", default: "300000" },
    "value-bytes": { type: "string", default: "200" },
    jobs: { type: "string", default: "300" },
    blocked: { type: "string", default: "0" },
  },
});
const INSERT = `INSERT INTO ${DEFAULT_TABLE} (topic, key, value)`;
const IDLE_MS = 3_000;

const dir = makeDirectory("relay");
printBanner({ disk: dir, sync: "always", runtimes: ["executable"] });
const postgres = await Postgres.start();
const database = await postgres.connect();
await database.query(createTableSql(DEFAULT_TABLE));
const server = await ServerProcess.start(dir);
const log = connect(`http://${server.address}`);
const relay = spawn(EXECUTABLE, ["relay", postgres.url(), "--server", server.address], {
  stdio: "inherit",
});
try {
  await measureLatency("latency");
  await measureIdle();
  if (Number(flags.blocked) > 0) {
    await database.query(`${INSERT} VALUES ('default', 'blocked', repeat('x', 2000000))`);
    await measureBacklog("blocked", Number(flags.blocked), "'blocked'");
  }
  await measureBacklog("backlog", Number(flags.rows), "n % 10000");
  await measureLatency("latency-after-backlog");
} finally {
  relay.kill("SIGKILL");
  await log.close();
  await Promise.all([server.kill(), postgres.close()]);
  removeDirectory(dir);
}

/** From the start of the INSERT, which includes its commit, to the start of the handler. */
async function measureLatency(name: string): Promise<void> {
  const queue = await log.createQueue(name, "workers", { afterDeadLetter: "continue" });
  const stop = new AbortController();
  let handled = Promise.withResolvers<number>();
  const handler = async () => handled.resolve(performance.now());
  const worker = queue.group("workers").run(handler, { signal: stop.signal });
  const times: number[] = [];
  for (let job = 0; job < Number(flags.jobs); job += 1) {
    // The pauses spread the commits over the poll interval.
    await sleep(10 + (job % 23));
    handled = Promise.withResolvers();
    const startMs = performance.now();
    await database.query(`${INSERT} VALUES ($1, $2, '{}')`, [name, job]);
    times.push((await handled.promise) - startMs);
  }
  stop.abort();
  await worker;
  times.sort((a, b) => a - b);
  const quantile = (share: number) => times[Math.floor(share * times.length)] ?? Number.NaN;
  print(name, { medianMs: quantile(0.5), p99Ms: quantile(0.99) });
}

async function measureIdle(): Promise<void> {
  const { rows } = await database.query("SELECT pid FROM pg_locks WHERE locktype = 'advisory'");
  const [relayMs, backendMs] = [cpuMs(relay.pid), cpuMs(rows[0].pid)];
  await sleep(IDLE_MS);
  print("idle", {
    cpuPercent: (100 * (cpuMs(relay.pid) - relayMs)) / IDLE_MS,
    postgresCpuPercent: (100 * (cpuMs(rows[0].pid) - backendMs)) / IDLE_MS,
  });
}

async function measureBacklog(name: string, rows: number, key: string): Promise<void> {
  const sql = `${INSERT} SELECT 'default', ${key}, repeat('x', $1) FROM generate_series(1, $2) n`;
  await database.query(sql, [flags["value-bytes"], rows]);
  const [startMs, startCpuMs] = [performance.now(), cpuMs(relay.pid)];
  const last = `SELECT FROM ${DEFAULT_TABLE} WHERE NOT held AND id = (SELECT lastval())`;
  const isDone = async () => (await database.query(last)).rowCount === 0;
  await eventually("the last row", isDone, { deadlineMs: 600_000 });
  const status = readFileSync(`/proc/${relay.pid}/status`, "utf8");
  print(name, {
    rowsPerSecond: (1_000 * rows) / (performance.now() - startMs),
    cpuUsPerRow: (1_000 * (cpuMs(relay.pid) - startCpuMs)) / rows,
    peakMib: Number(/VmHWM:\s*(\d+)/.exec(status)?.[1]) / 1_024,
  });
}

function cpuMs(pid: number | undefined): number {
  const fields = readFileSync(`/proc/${pid}/stat`, "utf8").split(" ");
  return 10 * (Number(fields[13]) + Number(fields[14]));
}

function print(what: string, figures: Record<string, number>): void {
  const rounded = Object.entries(figures).map(([name, value]) => [name, Number(value.toFixed(1))]);
  process.stdout.write(`${JSON.stringify({ what, ...Object.fromEntries(rounded) })}\n`);
}
