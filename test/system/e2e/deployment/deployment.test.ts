// @tiers ci
// @runtimes node
// @needs go python
// @schedule real-timers

// Goal: neither bad jobs nor a deployment stop a queue. Method: 100,000 jobs with skewed keys, of which 2 % always fail and
// three kill their worker, pass through workers in three languages. These are replaced one after the other by a version
// that knows another kind of job. After it has created the queue, the test only appends and looks.

import assert from "node:assert/strict";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { connect } from "proglog";
import { createAdmin } from "proglog/admin";
import { makeRandom } from "../../../../src/testing/random.ts";
import {
  makeDirectory,
  removeDirectory,
  ServerProcess,
} from "../../../support/child-process/server.ts";
import { eventually } from "../../../support/eventually.ts";
import { buildWorkers, Fleet, LANGUAGES } from "./fleet.ts";

const JOB_COUNT = 100_000;
/** One wave arrives before the deployment, one at its start, and one after each of its three steps. */
const WAVE = JOB_COUNT / 5;
const KEY_COUNT = 5_000;
const KILLERS = [0.1, 0.5, 0.9].map((share) => share * JOB_COUNT);
/** The bound of ADR 86 for the 10,000 jobs that can be in flight. */
const CRASHES_PER_KILLER_MAX = 9;
const QUEUE = ["jobs", "workers"] as const;
/** The retries are short, because about 160 failing jobs of the busiest key use up theirs one after the other. */
const RETRIES = { maxAttempts: 3, retryDelay: 1 };
const PATIENCE = { deadlineMs: 1_200_000 };

type Job = ReturnType<typeof drawJobs>[number];

/** The keys follow Zipf's law: the busiest one has 8 % of the jobs. */
function drawJobs() {
  const random = makeRandom(1);
  return Array.from({ length: JOB_COUNT }, (_, id) => {
    const usualOutcome = random() < 0.02 ? "fail" : "succeed";
    return {
      id,
      key: `customer-${Math.floor(KEY_COUNT ** random())}`,
      kind: id >= WAVE && random() < 0.1 ? "report" : "mail",
      outcome: KILLERS.includes(id) ? "kill" : usualOutcome,
    };
  });
}

/** A crash repeats the jobs that were not acknowledged, so the order is that of the first runs. */
function checkRuns(jobs: readonly Job[], fleet: Fleet): void {
  const ran = new Set<number>();
  const latestOfKey = new Map<string, number>();
  for (const { id, version } of fleet.runs()) {
    const { key, kind } = jobs[id] ?? assert.fail(`Nobody has sent job ${id}`);
    assert.ok(kind === "mail" || version === "new", `An old worker ran job ${id}`);
    if (ran.has(id)) continue;
    const latest = latestOfKey.get(key) ?? -1;
    assert.ok(id > latest, `Job ${id} of ${key} ran after job ${latest}`);
    latestOfKey.set(key, id);
    ran.add(id);
  }
  assert.deepEqual(jobs.filter(({ id }) => !ran.has(id)).slice(0, 10), [], "Jobs never ran");
}

async function deploy(t: TestContext, env: NodeJS.ProcessEnv, partitions: number): Promise<void> {
  const dir = makeDirectory("deployment");
  const server = await ServerProcess.start(join(dir, "data"));
  t.after(() => server.kill().then(() => removeDirectory(dir)));
  const url = `http://${server.address}`;
  const fleet = new Fleet(url, join(dir, "runs"), env);
  const log = connect(url, { timeoutMs: PATIENCE.deadlineMs });
  t.after(() => fleet.stop("SIGKILL").then(() => log.close()));
  const admin = createAdmin(log);
  const options = { afterDeadLetter: "continue", lease: "3s", partitions } as const;
  const queue = await log.createQueue(...QUEUE, options);
  await admin.updateGroup(...QUEUE, RETRIES);

  const jobs = drawJobs();
  const unsent = jobs.map((job) => ({ key: job.key, value: job }));
  const appendWave = () => queue.appendAll(unsent.splice(0, WAVE));
  const isEmpty = async () => {
    const group = await admin.getGroup(...QUEUE);
    return (group.lag === 0 && group.blockedRecords === 0) || new Error(JSON.stringify(group));
  };
  const startMs = performance.now();
  const until = async (what: string, check: () => unknown) => {
    const checkAll = async () => {
      assert.deepEqual(fleet.failures, []);
      assert.ok(fleet.crashCount <= KILLERS.length * CRASHES_PER_KILLER_MAX, "Too many crashes");
      return await check();
    };
    await eventually(what, checkAll, PATIENCE);
    t.diagnostic(`${((performance.now() - startMs) / 1_000).toFixed(1)} s: ${what}`);
  };

  for (const language of LANGUAGES) await fleet.deploy(language, "old");
  await appendWave();
  await until("the first crash", () => fleet.crashCount > 0);
  await appendWave();
  // Unlike the library, this client can list jobs without reading their records.
  const { groups } = server.clients();
  await until("new jobs that the old workers have postponed", async () => {
    const [topic, group] = QUEUE;
    const { records } = await groups.listRetrying({ topic, group, pageSize: 1_000 });
    return records.filter(({ reason }) => reason.includes("kind")).length >= 100;
  });
  for (const language of LANGUAGES) {
    await fleet.deploy(language, "new");
    await appendWave();
    // On a busy machine, the other workers can empty the queue before this one has started.
    await until(
      `a job in the new ${language} worker`,
      () => fleet.hasRun(language, "new") || isEmpty(),
    );
  }
  await until("an empty queue", isEmpty);
  await fleet.stop("SIGTERM");
  t.diagnostic(`${fleet.runs().length} runs, ${fleet.crashCount} crashes`);

  assert.deepEqual(fleet.failures, []);
  checkRuns(jobs, fleet);
  const letters = await admin.listDeadLetters(...QUEUE);
  assert.deepEqual(
    letters.map(({ record }) => record?.json() as Job).sort((left, right) => left.id - right.id),
    jobs.filter(({ outcome }) => outcome !== "succeed"),
  );
}

// The two queues run at once, because they mostly wait for leases to expire.
test("healthy jobs finish in order through a deployment", {
  concurrency: true,
  timeout: 2 * PATIENCE.deadlineMs,
}, async (t) => {
  const env = await buildWorkers();
  await Promise.all([
    t.test("in one partition", (t) => deploy(t, env, 1)),
    t.test("in four partitions", (t) => deploy(t, env, 4)),
  ]);
});
