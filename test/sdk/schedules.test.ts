// @tiers ci
// @runtimes bun

// Goal: schedules stay exact through deployments. Method: simulated servers. What all libraries share is in
// test/system/clients/scenarios/cases/schedules.ts.

import assert from "node:assert/strict";
import { test } from "node:test";
import { createAdmin } from "proglog/admin";
import { schedule } from "proglog/cron";
import { type Simulation, simulate } from "proglog/testing";

const MINUTE_MS = 60_000;

/** Minutes count from the last full one before the test. */
async function begin(sim: Simulation) {
  const logged: string[] = [];
  const write = (message: string) => void logged.push(message);
  const log = sim.connect({ logger: { warn: write, error: write } });
  const [admin, topic] = [createAdmin(log), await log.createQueue("jobs", "workers")];
  const zeroMs = Math.floor(sim.now().getTime() / MINUTE_MS) * MINUTE_MS;
  const minuteOf = (time: Date | undefined) => time && (time.getTime() - zeroMs) / MINUTE_MS;
  return {
    admin,
    topic,
    logged,
    until: (minute: number) => sim.sleep(zeroMs + minute * MINUTE_MS - sim.now().getTime()),
    /** @returns what stops the scheduler */
    start(minutes: readonly number[], coalesce = false) {
      const cron = `${minutes.map((minute) => (zeroMs / MINUTE_MS + minute) % 60)} * * * *`;
      const stop = new AbortController();
      const running = schedule(topic, {
        name: "bill",
        cron,
        timeZone: "UTC",
        value: "",
        coalesce,
        signal: stop.signal,
      });
      return () => {
        stop.abort();
        return running;
      };
    },
    async appended() {
      const minutes: unknown[] = [];
      for await (const { id } of topic.read())
        minutes.push(minuteOf(new Date(Number(id?.split("@")[1]) * 1_000)));
      return minutes;
    },
    listed: async () =>
      (await admin.listSchedules("jobs")).flatMap(({ lastRun, nextRun, isOverdue }) => [
        minuteOf(lastRun),
        minuteOf(nextRun),
        isOverdue,
      ]),
  };
}

test("only the newer definition runs, also after restarts, until the deployment is rolled back", () =>
  simulate({ servers: 1 }, async (sim) => {
    const { start, until, appended, logged } = await begin(sim);
    const [older, newer] = [
      [2, 4, 6, 8],
      [1, 3, 5, 7, 9],
    ];
    let stopOlder = start(older);
    await until(1.5);
    const stopNewer = start(newer);
    await until(3.2);
    await stopOlder();
    sim.servers[0]?.kill();
    await sim.servers[0]?.start();
    stopOlder = start(older);
    await until(7.5);
    await stopNewer();
    await until(9.2);
    await stopOlder();
    // Minute 2 was appended ahead, and minute 8 fell between the two definitions.
    assert.deepEqual(await appended(), [2, 3, 5, 7, 8]);
    assert.equal(logged.filter((line) => line.includes("is superseded")).length, 2);
  }));

test("a stopped schedule is overdue, and catches up once although its records are gone", () =>
  simulate({ servers: 1 }, async (sim) => {
    const { admin, start, until, appended, listed } = await begin(sim);
    let stop = start([2, 4, 5, 30]);
    await until(1.5);
    assert.deepEqual(await listed(), [undefined, 2, false]);
    await stop();
    await until(4.5);
    await admin.trimTopic("jobs", "end");
    assert.deepEqual(await listed(), [2, 4, false]);
    await until(5.2);
    assert.deepEqual(await listed(), [2, 4, true]);
    for (const expected of [[5], []]) {
      stop = start([2, 4, 5, 30]);
      await sim.sleep(2_000);
      await stop();
      assert.deepEqual([await appended(), await listed()], [expected, [5, 30, false]]);
      await admin.trimTopic("jobs", "end");
    }
  }));

test("a schedule that was deleted starts from now, although its records remain", () =>
  simulate({ servers: 1 }, async (sim) => {
    const { admin, start, until, appended } = await begin(sim);
    let stop = start([2]);
    await until(1.5);
    await stop();
    await admin.deleteSchedule("jobs", "bill");
    await until(3.5);
    stop = start([2, 3, 5]);
    await until(4.5);
    await stop();
    assert.deepEqual(await appended(), [2, 5]);
  }));

test("coalesced occurrences do not pile up in a paused queue, and an idle group holds none back", () =>
  simulate({ servers: 1 }, async (sim) => {
    const { admin, topic, start, until, appended, listed } = await begin(sim);
    await admin.createGroup("jobs", "abandoned");
    const [group, worker] = [topic.group("workers"), new AbortController()];
    await group.pause();
    const working = group.run(() => {}, { signal: worker.signal });
    const stop = start([1, 2, 3, 4, 6], true);
    await until(4.5);
    assert.deepEqual([await appended(), await listed()], [[1], [1, 6, false]]);
    await group.resume();
    await until(5.9);
    assert.deepEqual(await appended(), [1, 4, 6]);
    worker.abort();
    await Promise.all([stop(), working]);
  }));

test("a canceled occurrence holds back a coalesced one until it has ended, and is not appended again", () =>
  simulate({ servers: 1 }, async (sim) => {
    const { admin, topic, start, until, appended } = await begin(sim);
    await admin.updateGroup("jobs", "workers", { lease: "1h" });
    const [group, worker] = [topic.group("workers"), new AbortController()];
    const working = group.run(
      async (_, { signal }) => {
        await until(3.5);
        signal.throwIfAborted();
      },
      { concurrency: 2, signal: worker.signal },
    );
    const stop = start([1, 2, 3], true);
    await until(1.5);
    const canceling = group.job("0-0").cancel({ includeRunning: true });
    await until(3.4);
    assert.deepEqual(await appended(), [1]);
    await until(5);
    assert.deepEqual([await canceling, await appended()], [true, [1, 3]]);
    worker.abort();
    await Promise.all([stop(), working]);
  }));

test("the wait for a job outlasts an outage, and ends with its signal", () =>
  simulate({ servers: 1 }, async (sim) => {
    const topic = await sim.connect({ timeoutMs: 2_000 }).createQueue("jobs", "workers");
    const stored = JSON.stringify(await topic.append("work"));
    const [job, stop] = [topic.group("workers").job(JSON.parse(stored)), new AbortController()];
    await assert.rejects(job.reschedule(sim.now() as never), TypeError);
    const [waiting, aborted] = [job.wait(), job.wait({ signal: stop.signal })];
    await sim.sleep(500);
    stop.abort(new Error("enough"));
    await assert.rejects(aborted, /enough/);
    sim.servers[0]?.kill();
    await sim.sleep(10_000);
    await sim.servers[0]?.start();
    assert.equal(await job.cancel(), true);
    assert.equal((await waiting).state, "canceled");
  }));
