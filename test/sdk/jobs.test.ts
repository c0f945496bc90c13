// @tiers ci
// @runtimes bun

// Goal: the parts of job queues that depend on time are exact. Method: a simulated server. What all libraries share is in
// test/system/clients/scenarios/cases/jobs.ts.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { UnknownJobError } from "proglog";
import { createAdmin } from "proglog/admin";
import { schedule } from "proglog/cron";
import { type Simulation, simulate } from "proglog/testing";
import { z } from "zod";
import { CronTimes } from "../../src/sdk/schedules/cron-times.ts";
import type { Session } from "../../src/sdk/session.ts";

const simulated = (name: string, work: (simulation: Simulation) => Promise<void>) =>
  test(name, () => simulate({ servers: 1 }, work));

function connectLogged(simulation: Simulation) {
  const logged: string[] = [];
  const write = (message: string) => void logged.push(message);
  return {
    log: simulation.connect({ logger: { warn: write, error: write }, timeoutMs: 5_000 }),
    logged,
  };
}

simulated("a handler that ignores its signal holds neither its job nor its worker", async (sim) => {
  const { log, logged } = connectLogged(sim);
  const topic = await log.createQueue("jobs", "workers");
  await topic.append("stuck");
  const attempts: number[] = [];
  const signals: AbortSignal[] = [];
  for (const lastCall of [2, 3]) {
    const stop = new AbortController();
    await topic.group("workers").run(
      (_, { attempt, signal }) => {
        signals.push(signal);
        if (attempts.push(attempt) === lastCall) stop.abort();
        return new Promise(() => {});
      },
      { handlerTimeout: "5s", shutdownTimeout: "1s", signal: stop.signal },
    );
  }
  assert.deepEqual(attempts, [1, 2, 2]);
  assert.deepEqual(
    signals.map(({ reason }) => reason.name),
    ["TimeoutError", "AbortError", "AbortError"],
  );
  assert.deepEqual(logged.slice(0, 2), [
    "proglog: topic jobs, group workers, job 0-0: attempt 1 was canceled, but its handler still runs",
    "proglog: topic jobs, group workers, job 0-0: attempt 1 failed: TimeoutError: The handler exceeded its time limit of 5s",
  ]);
});

simulated(
  "a worker reaches its rate limit and never exceeds it, also after idling",
  async (sim) => {
    const log = sim.connect();
    for (const [partitions, method] of [
      [1, "run"],
      [3, "run"],
      [3, "runBatches"],
    ] as const) {
      const topic = await log.createQueue(`${method}-${partitions}`, "workers", { partitions });
      const stop = new AbortController();
      const starts: number[] = [];
      const handle = async (given: unknown) => {
        if (starts.push(...[given].flat().map(() => sim.now().getTime())) === 20) stop.abort();
        await sim.sleep(10);
      };
      const options = { concurrency: 8, rateLimit: { records: 5, per: "1s" }, signal: stop.signal };
      const running = topic.group("workers")[method](handle, options);
      await sim.sleep(3_000);
      await topic.appendAll(Array.from({ length: 20 }, (_, at) => ({ key: `${at}`, value: at })));
      await running;
      const gaps = starts.slice(5).map((startMs, at) => startMs - (starts[at] as number));
      assert.ok(Math.min(...gaps) >= 1_000 && Math.max(...gaps) < 1_300, `${topic.name}: ${gaps}`);
    }
  },
);

simulated(
  "a batch ends before an invalid value, and a failure keeps the total order",
  async (sim) => {
    const { log, logged } = connectLogged(sim);
    await (await log.createTopic("jobs")).appendAll(["1", "2", "3", "invalid", "5"]);
    await createAdmin(log).createGroup("jobs", "workers", { order: "total" });
    const batches: number[][] = [];
    const running = log
      .topic("jobs", { schema: z.int() })
      .group("workers")
      .runBatches((jobs) => {
        if (batches.push(jobs.map(({ record }) => Number(record.data))) === 1)
          jobs[1]?.fail("once");
      });
    await sim.sleep(3_000);
    assert.deepEqual(batches.flat(), [1, 2, 3, 2, 3]);
    const letters = await createAdmin(log).listDeadLetters("jobs", "workers");
    assert.deepEqual(
      letters.map(({ offset }) => offset),
      [3],
    );
    assert.equal(logged.filter((line) => line.includes("dead letter")).length, 1);
    await Promise.all([log.close(), running]);
  },
);

simulated("schedulers append each occurrence once, and the latest after an outage", async (sim) => {
  const [{ log, logged }, other] = [connectLogged(sim), connectLogged(sim)];
  await log.createTopic("jobs", { partitions: 2, partitioning: "client" });
  const topic = await log.createQueue("jobs", "workers", { schema: z.string() });
  const firstMs = Math.ceil(sim.now().getTime() / 60_000) * 60_000;
  const untilMinute = (minute: number) =>
    sim.sleep(firstMs + minute * 60_000 - sim.now().getTime());
  const options = { name: "tick", cron: "* * * * *", timeZone: "UTC", value: "due" };
  const minutes: number[] = [];
  const running = [
    schedule(topic, options),
    schedule(other.log.topic("jobs", { schema: z.string() }), options),
    topic.group("workers").run(({ headers }) => {
      const dueMs = Date.parse(new TextDecoder().decode(headers["scheduled-time"]));
      minutes.push(dueMs <= sim.now().getTime() ? (dueMs - firstMs) / 60_000 : Number.NaN);
    }),
  ];
  await untilMinute(0.5);
  sim.servers[0]?.kill();
  await untilMinute(3.5);
  await sim.servers[0]?.start();
  await untilMinute(4.5);
  await Promise.all([log.close(), other.log.close(), ...running]);
  assert.deepEqual(minutes, [0, 1, 3, 4]);
  assert.equal(
    logged.filter((line) => line.includes('"tick" of topic jobs is retrying')).length,
    1,
  );
});

simulated("a record that was appended by hand does not hide a missed occurrence", async (sim) => {
  const log = sim.connect();
  const topic = await log.createQueue("jobs", "workers");
  await topic.append({ key: "schedule:tick", value: "by hand" });
  await sim.sleep(61_000);
  const start = sim.now();
  const running = schedule(topic, { name: "tick", cron: "* * * * *", timeZone: "UTC", value: "" });
  await sim.sleep(1_000);
  const ids: unknown[] = [];
  for await (const { id } of topic.read()) ids.push(id);
  assert.equal(ids[1], `tick@${Math.floor(start.getTime() / 60_000) * 60}`);
  await Promise.all([log.close(), running]);
});

test("cron expressions have the times of the shared vectors, from wherever the search starts", () => {
  const vectors = JSON.parse(
    readFileSync("test/system/clients/scenarios/cron-vectors.json", "utf8"),
  );
  for (const { cron, zone, after, next } of vectors) {
    const times = new CronTimes(cron, zone);
    let lastMs = Date.parse(after);
    for (const time of next) {
      const nextMs = Date.parse(time);
      const found = [
        times.after(lastMs),
        times.after(nextMs - 1),
        times.due(Date.parse(after), nextMs),
      ];
      assert.deepEqual(found, [nextMs, nextMs, nextMs], `${cron} in ${zone}: ${time}`);
      lastMs = nextMs;
    }
  }
  for (const cron of ["0 0 30 2 *", "* * * * * *", "@reboot", ""]) {
    assert.throws(() => new CronTimes(cron, "UTC"), /TypeError: Cannot use .* as cron/);
  }
});

simulated(
  "a queue's retention waits for unfinished jobs, and never removes a dead letter",
  async (sim) => {
    const { log } = connectLogged(sim);
    const options = { retention: "3m", retryFor: 0, afterDeadLetter: "continue" } as const;
    const queue = await log.createQueue("jobs", "workers", options);
    const keptAfter = async (ms: number) => {
      await sim.sleep(ms);
      const kept: string[] = [];
      for await (const record of queue.read()) kept.push(record.text());
      return kept;
    };
    await queue.append("bad");
    assert.deepEqual(await keptAfter(400_000), ["bad"]);
    void queue.group("workers").run(() => assert.fail("refused"));
    assert.deepEqual(await keptAfter(600_000), []);
    const letters = await createAdmin(log).listDeadLetters("jobs", "workers");
    assert.deepEqual(
      letters.map(({ record }) => record?.text()),
      ["bad"],
    );
  },
);

simulated("an unknown job is tried ever more rarely, and fails after its grace", async (sim) => {
  const { log, logged } = connectLogged(sim);
  const queue = await log.createQueue("jobs", "workers", {
    afterDeadLetter: "continue",
    retryFor: 0,
  });
  await queue.append("new");
  const times: number[] = [];
  void queue.group("workers").run(() => {
    times.push(sim.now().getTime());
    throw new UnknownJobError("unknown kind");
  });
  await sim.sleep(890_000);
  const gaps = times.slice(1).map((ms, at) => ms - (times[at] as number));
  assert.ok(gaps.length < 70 && gaps.every((ms) => ms >= 1_000 && ms < 31_000), `${gaps}`);
  assert.ok(logged.length <= 15 && logged.every((line) => line.includes("newer worker")));
  await sim.sleep(45_000);
  assert.match(`${logged.at(-1)}`, /attempt 1 failed, and the record becomes a dead letter/);
});

simulated("createTopic returns a handle with the given schema", async (sim) => {
  const topic = await sim.connect().createTopic("numbers", { schema: z.int() });
  await assert.rejects(topic.append({ value: 1.5 }), { name: "SchemaError" });
  await topic.append({ value: 2 });
  const numbers: number[] = [];
  for await (const { data } of topic.read()) numbers.push(Number(data));
  assert.deepEqual(numbers, [2]);
});

simulated("what does not apply to a job is undefined in its status", async (sim) => {
  const topic = await sim.connect().createQueue("jobs", "workers");
  const job = topic.group("workers").job(await topic.append("new"));
  const fields = Object.entries(await job.status()).filter(([, value]) => value !== undefined);
  assert.deepEqual(Object.fromEntries(fields), { state: "queued", isEnded: false, attempts: 0 });
});

simulated("many waits share a limited number of requests, and each ends by itself", async (sim) => {
  const log = sim.connect();
  const topic = await log.createQueue("jobs", "workers");
  const jobs = Array.from({ length: 300 }, (_, offset) => topic.group("workers").job({ offset }));
  await topic.appendAll(jobs.map(() => "new"));
  const { calls } = log as unknown as Session;
  const callOnce = calls.callOnce.bind(calls);
  let [openCount, openCountMax] = [0, 0];
  calls.callOnce = (...call) => {
    openCount += 1;
    openCountMax = Math.max(openCountMax, openCount);
    return callOnce(...call).finally(() => {
      openCount -= 1;
    });
  };
  const stop = new AbortController();
  const waits = jobs.map((job) => job.wait({ signal: stop.signal }));
  await sim.sleep(2_000);
  assert.equal(openCountMax, 256);
  await jobs.at(-1)?.cancel();
  assert.equal((await waits.pop())?.state, "canceled");
  stop.abort();
  await Promise.all(waits.map((one) => assert.rejects(one, { name: "AbortError" })));
});
