// @runtimes bun node

// Jobs that crash their worker or keep failing. All times are simulated.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Job, LEASE_MS, type QueueOptions, QueueWorld } from "./queue-world.ts";

function jobsOf(
  length: number,
  poison: readonly number[],
  keyOf = (at: number) => at + 1,
  takesMs = 1_000,
): Job[] {
  return Array.from({ length }, (_, at) =>
    poison.includes(at)
      ? { key: keyOf(at), takesMs: 400, ends: "crash" }
      : { key: keyOf(at), takesMs },
  );
}

const PARTITIONED = Array.from({ length: 8 }, (_, at) =>
  jobsOf(4, at % 2 ? [1] : [], undefined, 5_000),
);

/** Each case has the most crashes per guilty job, and the most leases that pass until the queue is empty. */
const CASES: Record<string, [QueueOptions, crashesMax: number, leasesMax: number]> = {
  "beside seven others": [{ jobs: [jobsOf(8, [3])] }, 5, 9],
  "without keys": [{ jobs: [jobsOf(8, [3], () => 0)] }, 5, 9],
  "among fresh jobs": [{ jobs: [jobsOf(1_000, [3, 4, 200])] }, 6, 18],
  "among 4,000 suspects": [{ jobs: [jobsOf(4_000, [1_234])], batchSize: 500 }, 8, 30],
  "behind 90 jobs of its key": [{ jobs: [jobsOf(200, [90], () => 1)], batchSize: 100 }, 7, 20],
  "with two attempts": [{ jobs: [jobsOf(200, [1, 3, 50])], settings: { attemptsMax: 2 } }, 6, 14],
  "with three attempts": [{ jobs: [jobsOf(200, [1, 3, 50])], settings: { attemptsMax: 3 } }, 6, 14],
  "with one strike": [{ jobs: [jobsOf(8, [3, 5])], settings: { expiriesMax: 1 } }, 3, 6],
  "in several partitions": [{ jobs: PARTITIONED, concurrency: 32 }, 5, 25],
  "through failovers": [{ jobs: [jobsOf(8, [3])], failoverMs: 600 }, 5, 9],
  "beside jobs that outlast many leases": [
    { jobs: [jobsOf(4, [3], undefined, 5 * LEASE_MS)] },
    5,
    40,
  ],
};

for (const [name, [options, crashesMax, leasesMax]] of Object.entries(CASES)) {
  test(`only a job that crashes its worker becomes a dead letter: ${name}`, () => {
    const { deadLetters, doneMs, crashCount, nowMs } = new QueueWorld(options).run();
    const jobs = options.jobs.flat();
    const guilty = jobs.filter(({ ends }) => ends === "crash");
    assert.deepEqual(
      deadLetters.map(({ job }) => job),
      guilty,
    );
    for (const { reason } of deadLetters) assert.match(reason, /crashes or freezes its worker/);
    assert.equal(doneMs.size, jobs.length - guilty.length);
    assert.ok(crashCount <= crashesMax * guilty.length, `${crashCount} crashes`);
    assert.ok(nowMs <= leasesMax * LEASE_MS, `${nowMs} ms`);
  });
}

test("the jobs of a worker that was killed once return together, and without a delay", () => {
  const world = new QueueWorld({ jobs: [jobsOf(800, [])], batchSize: 100 }).run(200);
  world.kill();
  assert.deepEqual(new Set(world.run().doneMs.values()), new Set([200 + LEASE_MS + 1_000]));
});

test("a suspect that runs for long holds up other suspects for one lease", () => {
  const jobs = [{ key: 100, takesMs: 100 * LEASE_MS }, ...jobsOf(7, [])];
  const world = new QueueWorld({ jobs: [jobs], batchSize: 8 });
  world.run(200).kill();
  world.run(LEASE_MS).kill();
  assert.equal(world.run(2 * LEASE_MS).doneMs.size, 0);
  assert.equal(world.run(LEASE_MS).doneMs.size, 7);
});

test("with one attempt, no job is delivered twice", () => {
  const world = new QueueWorld({ jobs: [jobsOf(8, [3])], settings: { attemptsMax: 1 } }).run();
  assert.deepEqual([world.crashCount, world.deadLetters.length], [1, 8]);
});

test("each expiry is a failed attempt for Kafka's members, and below feature level 18", () => {
  for (const rules of [{ isKafka: true }, { hasQueueRules: false }]) {
    const options = { jobs: [jobsOf(1, [0])], settings: { attemptsMax: 7 }, failoverMs: 600 };
    const world = new QueueWorld({ ...options, ...rules }).run();
    assert.deepEqual([...world.attempts.values()], [[1, 2, 3, 4, 5, 6, 7]]);
  }
});

function failing(length: number): Job[] {
  return Array.from({ length }, (_, at) => ({ key: at + 1, takesMs: 0, ends: "failure" }));
}

test("jitter lengthens retry delays by up to a quarter, from feature level 18", () => {
  const delaysOf = (hasQueueRules: boolean) => {
    const { states } = new QueueWorld({ jobs: [failing(200)], batchSize: 200, hasQueueRules }).run(
      400,
    );
    return new Set(
      states.flatMap((one) => one.openRecords().map(({ readyMs }) => readyMs - one.nowMs)),
    );
  };
  assert.deepEqual(delaysOf(false), new Set([1_000]));
  const delays = delaysOf(true);
  assert.ok(delays.size > 100 && Math.min(...delays) >= 1_000 && Math.max(...delays) < 1_250);
});

test("healthy keys continue beside more failing keys than either limit allows", () => {
  const jobs = [...failing(500), ...jobsOf(1_000, [], undefined, 0)];
  const settings = { openMax: 100, keysBehindMax: 100, retryDelayMs: 60_000 };
  const world = new QueueWorld({ jobs: [jobs], settings, batchSize: 50 }).run(10_000);
  assert.deepEqual([...world.doneMs.keys()], jobs.slice(1_000));
  assert.deepEqual(
    world.states.map(({ halt, behind }) => [halt, behind]),
    [[undefined, 500]],
  );
});

test("the records that await a retry are bounded, and so are those in flight", () => {
  const settings = { openMax: 10, retryDelayMs: 5_000 };
  const world = new QueueWorld({ jobs: [failing(500)], settings, batchSize: 50 }).run(4_000);
  assert.deepEqual(
    world.states.map(({ halt, waiting }) => [halt, waiting]),
    [["open", 110]],
  );
  world.nowMs += 60_000;
  assert.equal(world.run(200).states[0]?.inFlight, 10);
});
