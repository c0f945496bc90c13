// @tiers ci
// @runtimes node
// @needs postgres
// @schedule real-timers

// Goal: a limited queue serves 19 tenants beside one that has nine tenths of the jobs and gets only 429s. Method: the jobs come
// through PostgreSQL, the workers are those of docs/guides/tenants.md, and the service that they call notes each call.

import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import type { ServerResponse } from "node:http";
import { test } from "node:test";
import { connect, jobIdentity } from "proglog";
import { ClusterProcesses } from "../../support/child-process/cluster.ts";
import {
  EXECUTABLE,
  makeDirectory,
  removeDirectory,
  runCommand,
} from "../../support/child-process/server.ts";
import { eventually } from "../../support/eventually.ts";
import { Postgres } from "../../support/postgres.ts";
import { prepareRecipe, SLOTS, startService } from "../clients/support/tenant-recipe.ts";

const [QUIET_TENANTS, QUIET_JOBS] = [19, 760];
const NOISY_TENANT = "noisy";
const [CONCURRENCY_MAX, RATE_MAX, PERIOD_MS] = [12, 400, 10_000];
/** How much longer one job may take than another to get from the server to the service. */
const JITTER_MS = 500;
const CALL_MS = 150;
/** The service never responds to these jobs of the second run, so they run until they are canceled. */
const ENDLESS_JOBS = [100, 200, 300, 400, 500].map((number) => QUIET_JOBS + number);
const PATIENCE = { deadlineMs: 180_000 };

interface Job {
  readonly tenant: string;
  readonly key: string;
  readonly number: number;
}

/** Inserts the quiet tenants' jobs with these numbers, each behind `noisyCount` jobs of the noisy tenant. */
function insertSql(from: number, to: number, noisyCount: number): string {
  return `INSERT INTO proglog_outbox (topic, key, value)
    SELECT 'syncs', key, json_build_object('tenant', tenant, 'key', key, 'number', n)
    FROM generate_series(${from}, ${to - 1}) n, generate_series(0, ${noisyCount}) place,
      LATERAL (SELECT CASE place WHEN ${noisyCount} THEN 'tenant-' || n % ${QUIET_TENANTS} ELSE '${NOISY_TENANT}' END) t (tenant),
      LATERAL (SELECT tenant || '/' || n % ${SLOTS}) k (key)
    ORDER BY n, place`;
}

/** What the service has seen. */
class Calls {
  readonly timesMs: number[] = [];
  readonly endless: Job[] = [];
  readonly done = new Set<number>();
  readonly running = new Set<Job>();
  throttledCount = 0;
  runningMax = 0;
  /** The keys that had two calls at once. */
  readonly overlaps: string[] = [];

  handle(job: Job, response: ServerResponse): void {
    this.timesMs.push(performance.now());
    if ([...this.running].some(({ key }) => key === job.key)) this.overlaps.push(job.key);
    this.runningMax = Math.max(this.runningMax, this.running.add(job).size);
    response.once("close", () => this.running.delete(job));
    if (job.tenant === NOISY_TENANT) {
      this.throttledCount += 1;
      response.writeHead(429, { "retry-after": "1" }).end();
    } else if (ENDLESS_JOBS.includes(job.number)) {
      this.endless.push(job);
    } else {
      setTimeout(() => response.end(() => this.done.add(job.number)), CALL_MS);
    }
  }

  countInBusiestPeriod(): number {
    const countFrom = (fromMs: number) =>
      this.timesMs.filter((ms) => ms >= fromMs && ms < fromMs + PERIOD_MS - JITTER_MS).length;
    return Math.max(...this.timesMs.map(countFrom));
  }
}

test("one throttled tenant does not hold up the others, while servers and relays are killed and jobs are canceled", async (t) => {
  const postgres = await Postgres.start();
  const cluster = await ClusterProcesses.start({ dir: makeDirectory("tenants"), hasPings: false });
  const servers = cluster.nodes.map(({ address }) => `http://${address}`);
  const serverFlags = ["--server", servers.join()];
  const log = connect(servers);
  let relay: ChildProcess | undefined;
  t.after(async () => {
    relay?.kill("SIGKILL");
    await log.close();
    await Promise.all([postgres.close(), cluster.close()]);
    removeDirectory(cluster.dir);
  });
  const run = async (line: string) => {
    const { code, stdout, stderr } = await runCommand([...line.split(" "), ...serverFlags]);
    assert.equal(code, 0, stderr);
    return stdout.toString();
  };
  const replaceRelay = () => {
    relay?.kill("SIGKILL");
    relay = spawn(EXECUTABLE, ["relay", postgres.url(), ...serverFlags], { stdio: "ignore" });
  };
  const limits = `--max-concurrency ${CONCURRENCY_MAX} --max-rate ${RATE_MAX} --rate-period ${PERIOD_MS}ms`;
  await run(`queue create syncs crm --after-dead-letter continue --partitions 4 ${limits}`);
  await postgres.query(await run("relay --print-sql"));
  replaceRelay();
  const calls = new Calls();
  const serviceUrl = await startService(t, (body, response) =>
    calls.handle(JSON.parse(body), response),
  );
  const startWorker = await prepareRecipe(t, "ts", cluster.dir, servers);
  const workers = [startWorker(serviceUrl), startWorker(serviceUrl)];
  const untilDone = (is: number) =>
    eventually("the jobs of the quiet tenants", () => calls.done.size, { is, ...PATIENCE });
  const recordOf = async ({ key, number }: Job) => {
    for await (const record of log.topic("syncs").read({ key }))
      if ((record.json() as Job).number === number) return record;
    assert.fail(`Job ${number} is not in the topic`);
  };

  await postgres.query(insertSql(0, QUIET_JOBS, 0));
  await untilDone(QUIET_JOBS);
  const aloneMs = performance.now() - (calls.timesMs[0] ?? assert.fail());

  const startMs = performance.now();
  await postgres.query(insertSql(QUIET_JOBS, 1.5 * QUIET_JOBS, 9));
  await eventually("the first 429", () => calls.throttledCount > 0);
  // The relay is killed while it has rows to move.
  await postgres.query(insertSql(1.5 * QUIET_JOBS, 2 * QUIET_JOBS, 9));
  replaceRelay();
  const canceled: string[] = [];
  for (const at of ENDLESS_JOBS.keys()) {
    const job = await eventually("an endless job", () => calls.endless[at], PATIENCE);
    const record = await recordOf(job);
    const leader = at === 1 ? await cluster.leaderOf(`syncs~${record.partition}`) : undefined;
    await leader?.kill();
    await run(`job cancel syncs crm ${jobIdentity(record)} --include-running --yes`);
    canceled.push(jobIdentity(record));
    if (leader !== undefined) await cluster.restart(leader);
  }
  await untilDone(2 * QUIET_JOBS - ENDLESS_JOBS.length);
  const togetherMs = performance.now() - startMs;

  const busiest = calls.countInBusiestPeriod();
  const { runningMax, throttledCount } = calls;
  const figures = JSON.stringify({ aloneMs, togetherMs, throttledCount, runningMax, busiest });
  t.diagnostic(figures);
  // The queue's rate determines both times, and not the speed of the machine.
  assert.ok(togetherMs <= 2 * aloneMs, figures);
  assert.ok(throttledCount > 2 * SLOTS, figures);
  assert.ok(runningMax <= CONCURRENCY_MAX && busiest <= RATE_MAX, figures);
  assert.deepEqual(calls.overlaps, []);
  assert.deepEqual(calls.endless.map(({ number }) => number).sort(), ENDLESS_JOBS.toSorted());
  for (const identity of canceled)
    assert.equal((await log.topic("syncs").group("crm").job(identity).status()).state, "canceled");
  assert.deepEqual(await postgres.query("SELECT id FROM proglog_outbox"), []);
  assert.ok(workers.every(({ exitCode }) => exitCode === null));
});
