// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { seedsFromEnv } from "../../support/prng.ts";
import { type PartitionedClients, simulated } from "./partitioned-clients.ts";

// Goal: all workers together keep a queue's concurrency and rate. Method: three whole servers in simulated time, and five
// workers of the client library, whose handlers record when they start.

class Workers {
  readonly startsMs: number[] = [];
  runningMax = 0;
  jobMs = 20;
  #running = 0;
  readonly #world: PartitionedClients;
  readonly #stop = new AbortController();
  readonly #runs: Promise<void>[];

  /** One of the workers has a batch handler. */
  constructor(world: PartitionedClients) {
    this.#world = world;
    const { cluster } = world;
    const options = { concurrency: 4, signal: this.#stop.signal };
    this.#runs = Array.from({ length: 5 }, (_, at) => {
      const log = cluster
        .addHost(`worker-${at}`)
        .connect(cluster.administratorToken, { logger: { warn() {}, error() {} } });
      const group = log.topic("jobs").group("g");
      if (at > 0) return group.run(() => this.#handle(), options);
      return group.runBatches(async (jobs) => {
        await Promise.all(jobs.map(() => this.#handle()));
      }, options);
    });
  }

  async #handle(): Promise<void> {
    const count = this.startsMs.push(this.#world.cluster.clock.monotonicMs());
    this.#running += 1;
    this.runningMax = Math.max(this.runningMax, this.#running);
    await this.#world.sleep(this.jobMs);
    this.#running -= 1;
    if (count % 10 === 0) throw new Error("The service is unavailable");
  }

  /** Returns the starts per second during the next seconds. */
  async measure(seconds: number): Promise<number> {
    const before = this.startsMs.length;
    await this.#world.sleep(seconds * 1_000);
    return (this.startsMs.length - before) / seconds;
  }

  /** @returns the most starts in any second */
  async stop(): Promise<number> {
    this.#stop.abort();
    await Promise.all(this.#runs);
    const countFrom = (fromMs: number) =>
      this.startsMs.filter((atMs) => atMs >= fromMs && atMs < fromMs + 1_000).length;
    return Math.max(...this.startsMs.map(countFrom));
  }
}

async function fill({ rpc }: PartitionedClients, names: readonly string[], count: number) {
  const records = Array.from({ length: count / names.length }, (_, at) => ({
    key: Buffer.from(`${at % 100}`),
  }));
  for (const topic of names) await rpc.log.produce({ topic, records });
}

function killLeader({ cluster }: PartitionedClients, topic: string): void {
  const leader = cluster.machines.find(
    (one) => cluster.nodeOf(one)?.cluster.routePartition({ topic }, "leader").kind === "here",
  );
  assert.ok(leader !== undefined);
  leader.kill();
}

const PARTITIONS = ["jobs~0", "jobs~1", "jobs~2"] as const;

for (const seed of seedsFromEnv([1]))
  for (const names of [["jobs"] as const, PARTITIONS])
    for (const limit of ["maxRate", "maxConcurrency"])
      test(`five workers reach ${limit} and keep it through a failover: ${names}, seed ${seed}`, () =>
        simulated(seed, 3, async (world) => {
          const { admin, log } = world;
          const layout = { partitions: names.length, partitioning: "client" } as const;
          await log.createTopic("jobs", names.length > 1 ? layout : {});
          await admin.createGroup("jobs", "g", { maxConcurrency: 7, maxRate: 20 });
          await fill(world, names, 900);
          const workers = new Workers(world);
          if (limit === "maxConcurrency") workers.jobMs = 1_500;
          const before = await workers.measure(4);
          killLeader(world, names[0]);
          await world.sleep(6_000);
          const after = await workers.measure(6);
          await world.until(async () => (await admin.getGroup("jobs", "g")).reachedLimit === limit);
          if (limit === "maxRate") {
            assert.ok(Math.min(before, after) >= 18, `${before} and ${after} jobs per second`);
            assert.ok(workers.runningMax <= 7);
          } else {
            assert.equal(workers.runningMax, 7);
            await admin.updateGroup("jobs", "g", { maxConcurrency: 4 });
            await world.sleep(2_000);
            workers.runningMax = 0;
            await world.sleep(3_000);
            assert.equal(workers.runningMax, 4);
          }
          const most = await workers.stop();
          assert.ok(most <= 20, `${most} jobs in one second`);
        }));

test("limits are divided again when partitions are added, and never leave one without a share", () =>
  simulated(2, 3, async (world) => {
    const { admin, log } = world;
    await log.createTopic("jobs");
    await admin.createGroup("jobs", "g", { maxConcurrency: 4, maxRate: 8, order: "none" });
    await fill(world, ["jobs"], 90);
    const workers = new Workers(world);
    workers.jobMs = 600;
    await world.sleep(2_000);
    const grow = (total: number) => admin.addPartitions("jobs", total, { partitioning: "client" });
    await assert.rejects(grow(5), /max_concurrency of 4/);
    await assert.rejects(grow(3), /Pause that group/);
    await admin.updateGroup("jobs", "g", { paused: true });
    await assert.rejects(grow(3), /running jobs/);
    await world.sleep(700);
    await grow(3);
    await admin.updateGroup("jobs", "g", { paused: false });
    await fill(world, PARTITIONS, 90);
    assert.ok((await workers.measure(6)) > 3);
    await assert.rejects(admin.updateGroup("jobs", "g", { maxRate: 2 }), /longer rate_period/);
    await assert.rejects(admin.createGroup("jobs", "h", { maxConcurrency: 2 }), /at least 3/);
    assert.ok((await workers.stop()) <= 8);
    assert.equal(workers.runningMax, 4);
  }));

test("a daily rate continues after a failover and after partitions are added", () =>
  simulated(4, 3, async (world) => {
    const { admin, log } = world;
    await log.createTopic("jobs", { partitions: 2, partitioning: "client" });
    // Each of three partitions starts a job every 15 seconds.
    await admin.createGroup("jobs", "g", { maxRate: 18_000, ratePeriod: "1d", paused: true });
    await admin.addPartitions("jobs", 3);
    await admin.updateGroup("jobs", "g", { paused: false });
    await fill(world, PARTITIONS, 90);
    const workers = new Workers(world);
    await world.sleep(25_000);
    assert.equal(workers.startsMs.length, 3);
    killLeader(world, PARTITIONS[0]);
    await world.sleep(30_000);
    assert.equal(workers.startsMs.length, 9);
    await workers.stop();
  }));

test("workers with one slot each reach a concurrency that is not divided evenly", () =>
  simulated(5, 1, async (world) => {
    const { cluster, log } = world;
    const queue = await log.createQueue("jobs", "g", { partitions: 4, maxConcurrency: 7 });
    await queue.appendAll(Array.from({ length: 100 }, () => "job"));
    const stop = new AbortController();
    let runningCount = 0;
    const counts: number[] = [];
    const handle = async () => {
      runningCount += 1;
      await world.sleep(700);
      runningCount -= 1;
    };
    const runs = Array.from({ length: 8 }, (_, at) => {
      const worker = cluster.addHost(`worker-${at}`).connect(cluster.administratorToken);
      return worker.topic("jobs").group("g").run(handle, { signal: stop.signal });
    });
    while (counts.length < 50) await world.sleep(100).then(() => counts.push(runningCount));
    stop.abort();
    await Promise.all(runs);
    assert.equal(Math.max(...counts), 7);
    assert.ok(counts.filter((count) => count === 7).length >= 45, `${counts}`);
  }));

for (const limit of [{ maxRate: 20 }, { maxConcurrency: 4 }])
  test(`other tenants pass a backlog in all partitions under ${JSON.stringify(limit)}`, () =>
    simulated(6, 1, async (world) => {
      const queue = await world.log.createQueue("jobs", "g", { partitions: 2, ...limit });
      const jobsOf = (tenant: string, length: number) =>
        Array.from({ length }, (_, at) => ({ key: `${tenant}/${at % 8}`, value: tenant }));
      await queue.appendAll([...jobsOf("large", 4_000), ...jobsOf("small", 16)]);
      const stop = new AbortController();
      const counts = { large: 0, small: 0 };
      await queue.group("g").run(
        async (record) => {
          counts[record.text() === "small" ? "small" : "large"] += 1;
          if (counts.small === 16 || counts.large === 100) stop.abort();
          await world.sleep(50);
        },
        { concurrency: 32, signal: stop.signal },
      );
      assert.equal(counts.small, 16);
      assert.ok(counts.large >= 16, `${counts.large}`);
    }));

for (const limit of [{ maxRate: 40 }, { maxConcurrency: 4 }])
  test(`a tenant that only postpones its jobs leaves the others most of ${JSON.stringify(limit)}`, () =>
    simulated(3, 1, async (world) => {
      const { cluster, log } = world;
      const measure = async (topic: string, throttledCount: number) => {
        const queue = await log.createQueue(topic, "g", { partitions: 4, ...limit });
        const throttled = (length: number) =>
          Array.from({ length }, (_, at) => ({ key: `throttled/${at % 40}`, value: "429" }));
        const others = Array.from({ length: 190 }, (_, at) => [
          ...throttled(throttledCount),
          { key: `tenant-${at % 19}/${at % 4}`, value: "200" },
        ]);
        await queue.appendAll([...throttled(40 * throttledCount), ...others.flat()]);
        const [startMs, stop] = [cluster.clock.monotonicMs(), new AbortController()];
        let leftCount = others.length;
        await queue.group("g").run(
          async (record, job) => {
            await world.sleep(100);
            if (record.text() === "429") job.retryAfter("1s");
            else if (--leftCount === 0) stop.abort();
          },
          { concurrency: 6, signal: stop.signal },
        );
        return cluster.clock.monotonicMs() - startMs;
      };
      const [aloneMs, sharedMs] = [await measure("alone", 0), await measure("shared", 9)];
      assert.ok(sharedMs < 2 * aloneMs, `${sharedMs} ms instead of ${aloneMs} ms`);
    }));
