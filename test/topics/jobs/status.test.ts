// @tiers ci
// @runtimes bun

// Goal: each figure of a queue's status, and each piece of advice, is true. Method: random histories run on three simulated
// servers and in a model. After each step, the API, the CLI, the console and the metrics are compared with the model.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { adviceFor, describeQueue, queueTable } from "../../../src/cli/status/queue-reports.ts";
import { TopicMetrics } from "../../../src/cluster/status/metrics.ts";
import {
  healthOf,
  lagParts,
  outcomeFigures,
  waitingTimeText,
} from "../../../src/console/group-state.ts";
import { type Group, GroupSchema } from "../../../src/gen/proglog/v1/group_service_pb.ts";
import { toMessage } from "../../../src/rpc/services/group-service.ts";
import { sumGroup } from "../../../src/rpc/services/group-sums.ts";
import type { GroupSettings } from "../../../src/topics/definitions/settings.ts";
import {
  OUTCOME_DEAD_LETTER,
  OUTCOME_DONE,
  OUTCOME_FAILED,
  OUTCOME_RELEASED,
} from "../../../src/topics/groups/commands.ts";
import { keyed } from "../../support/keyed-records.ts";
import { integerFrom, makeRandom } from "../../support/prng.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { settle } from "../delays/jobs.ts";
import { CALLER, Queue } from "./queue.ts";
import { type ModelJob, QueueModel } from "./status-model.ts";

const SEEDS = Number(process.env["SEEDS"] ?? 9);
const STEPS = 100;
const ATTEMPTS_MAX = 3;
/** Calls take simulated time, so the model knows the server's times only this well. */
const SLACK_MS = 500;
const NOT_DRAINING = new AbortController().signal;

class History {
  readonly model = new QueueModel();
  readonly trace: string[] = [];
  readonly #cluster: Several;
  readonly #random: () => number;
  #continues = false;
  #limits: GroupSettings = {};

  constructor(cluster: Several, seed: number) {
    this.#cluster = cluster;
    this.#random = makeRandom(seed);
  }

  get #leader() {
    return this.#cluster.leader("default") ?? assert.fail("There is no leader");
  }

  get #topic() {
    return this.#leader.node.topics.topic("default");
  }

  get #nowMs(): number {
    return this.#cluster.clock.wallUs() / 1_000;
  }

  #pick<T>(items: readonly T[]): T | undefined {
    return items[integerFrom(this.#random, 0, Math.max(0, items.length - 1))];
  }

  #anyJob(...states: ModelJob["state"][]): ModelJob | undefined {
    return this.#pick(this.model.jobs.filter(({ state }) => states.includes(state)));
  }

  /** @param letterCount the dead letters at the start. The server packs large numbers of them */
  async begin(continues: boolean, letterCount: number): Promise<void> {
    this.#continues = continues;
    const settings = { leaseMs: 3_600_000, attemptsMax: ATTEMPTS_MAX };
    const continuesPastDeadLetters = Number(continues);
    await this.#cluster.run(
      this.#topic.groups.create("g", 0, { ...settings, continuesPastDeadLetters }),
    );
    for (let at = 0; at < letterCount; at += 1) {
      await this.#append(`k${at}`, 0);
      await this.#receive();
      await this.#settle(OUTCOME_DEAD_LETTER);
    }
  }

  async step(): Promise<void> {
    const append = () =>
      this.#append(this.#pick(["", "k0", "k0", "k1", "k2"]) ?? "", this.#pick([0, 0, 0, 7_000]));
    const outcomes = [OUTCOME_DONE, OUTCOME_FAILED, OUTCOME_RELEASED, OUTCOME_DEAD_LETTER];
    const steps: [weight: number, name: string, run: () => Promise<unknown>][] = [
      [8, "append", append],
      [10, "receive", () => this.#receive()],
      [9, "settle", () => this.#settle(this.#pick(outcomes) ?? OUTCOME_DONE)],
      [4, "wait", () => this.#cluster.clock.advance(this.#pick([2_000, 11_000]) ?? 0)],
      [2, "cancel", () => this.#cancel()],
      [2, "retry", () => this.#retry()],
      [2, "update", () => this.#update()],
      [1, "announce", () => this.#announce()],
      [1, "fail over", () => this.#failOver()],
    ];
    const weighted = steps.flatMap((step) => Array<typeof step>(step[0]).fill(step));
    const [, name, run] = this.#pick(weighted) ?? assert.fail();
    this.trace.push(name);
    await run();
    const isNear = ({ minMs, maxMs }: ModelJob["due"]) =>
      this.#nowMs > minMs - 2 * SLACK_MS && this.#nowMs < maxMs + SLACK_MS;
    while (this.model.turningPoints().some(isNear)) await this.#cluster.clock.advance(SLACK_MS);
    this.model.release(this.#nowMs);
  }

  async #append(key: string, delayMs = 0): Promise<void> {
    const batch = { records: [keyed(key, "")], options: [{ index: 0, delayMs }] };
    const { firstOffset: id } = await this.#cluster.run(this.#topic.produce(batch));
    const [sinceMs, state] = [this.#nowMs, delayMs > 0 ? "delayed" : "waiting"] as const;
    const due = { minMs: sinceMs + delayMs, maxMs: sinceMs + delayMs };
    this.model.jobs.push({ id, key, state, attempts: 0, sinceMs, due });
    this.trace.push(`${id} "${key}" ${delayMs}`);
  }

  /** A worker has several members. */
  #caller() {
    const worker = `host.${this.#pick([1, 2, 3])}.0123456789abcdef`;
    return { worker, member: `${worker}-${this.#pick([1, 2])}` };
  }

  async #announce(): Promise<void> {
    const { worker } = this.#caller();
    this.#topic.groups.noteCaller("g", worker);
    this.model.calledMs.set(worker, this.#nowMs);
  }

  /** This also checks the model: exactly its startable jobs are delivered. */
  async #receive(): Promise<void> {
    const { worker, member } = this.#caller();
    const { groups, jobs } = this.#topic;
    const startable = this.model.startable(this.#nowMs);
    const call = { group: "g", member, sequence: 0, settlements: [], bytesMax: 1e6, waitMs: 0 };
    const receiving = groups.receive({ ...call, recordsMax: 1 }, CALLER, NOT_DRAINING);
    const { delivered } = (await this.#cluster.run(receiving)).received;
    this.model.calledMs.set(worker, this.#nowMs);
    const [offset] = delivered?.offsets ?? [];
    if (delivered === undefined || offset === undefined) {
      const { concurrencyMax, rateMax } = this.#limits;
      if (rateMax || this.model.count("running") >= (concurrencyMax || Number.POSITIVE_INFINITY))
        return;
      return assert.deepEqual(startable, []);
    }
    const identity = await this.#cluster.run(jobs.identityAt(offset));
    const job = startable.find(({ id }) => `0-${id}` === identity) ?? assert.fail(identity);
    const lease = { worker, deliveryId: delivered.deliveryId };
    Object.assign(job, { state: "running", offset, lease });
    this.trace.push(`${job.id}`);
  }

  async #settle(outcome: number): Promise<void> {
    const job = this.#anyJob("running");
    if (job?.lease === undefined || job.offset === undefined) return;
    const { worker: member, deliveryId } = job.lease;
    const isRetried = outcome === OUTCOME_FAILED || outcome === OUTCOME_RELEASED;
    const delayMs = isRetried ? this.#pick([3_000, 30_000]) : undefined;
    const settlements = [{ deliveryId, offsets: [job.offset], outcome, delayMs, reason: "" }];
    await this.#cluster.run(
      this.#topic.groups.settle({ group: "g", member, sequence: 0, settlements }),
    );
    this.trace.push(`${job.id} outcome ${outcome}`);
    const { outcomes } = this.model;
    delete job.lease;
    if (outcome === OUTCOME_DONE) {
      outcomes.done += 1;
      return this.model.remove(job);
    }
    outcomes[outcome === OUTCOME_RELEASED ? "postponed" : "failed"] += 1;
    if (outcome !== OUTCOME_RELEASED) job.attempts += 1;
    if (delayMs !== undefined && job.attempts < ATTEMPTS_MAX) {
      const dueMs = this.#nowMs + delayMs;
      Object.assign(job, { state: "waiting", due: { minMs: dueMs, maxMs: dueMs } });
      return;
    }
    outcomes.deadLettered += 1;
    Object.assign(job, { state: "dead", key: this.#continues ? "" : job.key });
  }

  /** Prefers recent jobs, among which are those of the busy keys. */
  async #cancel(): Promise<void> {
    const recent = this.model.jobs.filter(({ state }) => state !== "running").slice(-8);
    const job = this.#pick([...recent, ...this.model.jobs.slice(0, 1)]);
    if (job === undefined || job.state === "running") return;
    await this.#cluster.run(this.#topic.jobs.cancel({ group: "g", offset: job.id }, CALLER));
    this.model.remove(job);
    this.trace.push(`${job.id}`);
  }

  async #retry(): Promise<void> {
    const job = this.#pick(this.model.jobs.filter(({ state }) => state === "dead").slice(0, 3));
    if (job?.offset === undefined) return;
    await this.#cluster.run(this.#topic.groups.retryDeadLetters("g", [job.offset]));
    const due = { minMs: job.sinceMs, maxMs: job.sinceMs };
    Object.assign(job, { state: "waiting", attempts: 0, due });
    this.trace.push(`${job.id}`);
  }

  async #update(): Promise<void> {
    this.model.isPaused = this.#random() < 0.25;
    const limits = this.#pick([{}, {}, { concurrencyMax: 1 }, { rateMax: 1 }]);
    this.#limits = { concurrencyMax: 0, rateMax: 0, ...limits };
    const settings = { ...this.#limits, paused: Number(this.model.isPaused) };
    await this.#cluster.run(this.#topic.groups.update("g", settings, []));
    this.trace.push(JSON.stringify(settings));
  }

  async #failOver(): Promise<void> {
    const cluster = this.#cluster;
    // This advances the groups' clock, so that only the failover itself loses time.
    await cluster.run(this.#topic.groups.update("g", {}, []));
    const [{ name }, startMs] = [this.#leader, this.#nowMs];
    await cluster.stop(name);
    await pinLeader(cluster);
    this.model.failedOverMs = this.#nowMs;
    for (const { due, sinceMs } of this.model.jobs)
      if (due.minMs !== sinceMs) due.maxMs += this.#nowMs - startMs;
    this.model.calledMs.clear();
    this.model.outcomes = { done: 0, failed: 0, postponed: 0, deadLettered: 0 };
    await cluster.start(name);
  }

  async check(): Promise<void> {
    const { groups, jobs } = this.#topic;
    const { model } = this;
    const cluster = this.#cluster;
    const info = await cluster.run(groups.get("g"));
    const activity = await cluster.run(groups.activity("g"));
    const queue = create(GroupSchema, toMessage("default", { ...info, activity }));
    const nowMs = this.#nowMs;
    const { blockers, ...counts } = model.counts(nowMs);
    const startable = model.startable(nowMs);
    const workers = model.workers(nowMs);

    const checkWait = (waitMs = Number.NaN) => {
      const since = (end: "minMs" | "maxMs") =>
        Math.max(...startable.map(({ due }) => nowMs - due[end]));
      if (startable.length === 0) return assert.equal(waitMs, 0);
      const [minMs, maxMs] = [Math.max(1, since("maxMs") - SLACK_MS), since("minMs") + SLACK_MS];
      assert.ok(waitMs >= minMs && waitMs <= maxMs, `${waitMs} ms, expected ${minMs} to ${maxMs}`);
    };
    checkWait(activity.waitMs);
    if (startable.length === 0 && !model.isPaused)
      assert.equal(info.status.reachedQuota, undefined);
    assert.equal(activity.workerCount, workers);
    assert.deepEqual({ ...activity.outcomes }, { ...model.outcomes, expired: 0 });
    const { lagRecords, deadLetters, delayedRecords, jobCounts } = info.status;
    assert.deepEqual(
      [lagRecords, deadLetters, delayedRecords],
      [model.count("waiting") + counts.running, model.count("dead"), model.count("delayed")],
    );

    const metrics = new TopicMetrics(() => this.#leader.opened, [], 1, cluster.clock);
    metrics.read();
    await cluster.clock.advance(20);
    const readings = metrics.read();
    const metric = (name: string) =>
      readings.find((one) => one.name === `proglog_group_${name}`)?.value;
    checkWait((metric("wait_seconds") ?? Number.NaN) * 1_000);
    assert.deepEqual(
      ["workers", "lag_records", "running_records", "postponed_attempts_total"].map(metric),
      [workers, lagRecords, counts.running, model.outcomes.postponed],
    );

    const advice = adviceFor(queue).join("\n");
    const needsWorker = workers === 0 && startable.length > 0;
    assert.equal(advice.includes("no worker"), needsWorker);
    assert.equal(advice.includes("is paused"), model.isPaused);
    assert.equal(advice.includes("has dead letters"), deadLetters > 0);
    const health = healthOf(queue)?.text;
    if (health !== "blocked") assert.equal(health === "no workers", needsWorker);
    assert.equal(health === "paused", model.isPaused);
    if (health === "up to date") assert.equal(lagRecords, 0);
    const shown = figuresOf(queue);
    assert.equal(shown["workers"], `${workers ?? "unknown"}`);
    assert.match(`${shown["attempts"]}`, new RegExp(` ${model.outcomes.postponed} postponed`));
    const activities = new Map(outcomeFigures(queue));
    assert.equal(activities.get("Postponed attempts"), `${model.outcomes.postponed}`);
    assert.equal(waitingTimeText(queue) === "none", startable.length === 0);

    assert.ok(jobCounts);
    // Only packed dead letters that were just retried or canceled make the counts of a small queue inexact.
    if (jobCounts.isEstimated) return assert.ok(deadLetters > 100);
    assert.deepEqual(jobCounts, { ...counts, blockedKeys: blockers.length, isEstimated: false });
    assert.equal(advice.includes("await a retry"), counts.retrying > 0);
    assert.equal(advice.includes("Keys are blocked"), blockers.length > 0);
    const { queued, running, retrying } = counts;
    const blocked = counts.blockedByDeadLetter + counts.blockedByRetry;
    const parts = [queued, running, retrying, blocked].map(String);
    assert.deepEqual(
      ["queued", "running", "retrying", "blocked"].map((name) => shown[name]),
      parts,
    );
    assert.deepEqual(queueTable([queue]).split("\n")[1]?.split(/ {2,}/).slice(3, 7), parts);
    assert.deepEqual(
      lagParts(queue).map(([, text]) => text),
      parts,
    );
    // The commands that the advice names list what it promises.
    assert.equal(groups.listRetrying("g", 0, 1_000).length, retrying);
    const listed = await cluster.run(jobs.listBlocking("g", 0, 1_000));
    assert.deepEqual(
      new Set(listed.map(({ offset }) => offset)),
      new Set(blockers.map(({ offset }) => offset)),
    );
  }
}

/** Waits for a leader, and keeps the balancer from replacing it. */
async function pinLeader(cluster: Several): Promise<void> {
  const { node } = await cluster.leads("default");
  const partitionId = cluster.topicId("default");
  const { term } = node.work.replicas.get(partitionId)?.raft ?? assert.fail();
  node.work.pins.set({ partitionId, term });
}

/** The lines of `queue get`, by their names. */
function figuresOf(queue: Group): Record<string, string | undefined> {
  return Object.fromEntries(
    describeQueue(queue)
      .split("\n")
      .map((line) => line.split(/ {2,}/)),
  );
}

for (let seed = 1; seed <= SEEDS; seed += 1) {
  test(`the status agrees with a model of what can start, seed ${seed}`, async () => {
    const cluster = await Several.three(seed);
    await pinLeader(cluster);
    const history = new History(cluster, seed);
    await history.begin(seed % 2 === 0, seed % 8 < 2 ? 130 : 0);
    try {
      for (let at = 0; at < STEPS; at += 1) {
        await history.step();
        await history.check();
      }
    } catch (cause) {
      throw new Error(`${cause}\nAfter: ${history.trace.slice(-80).join(", ")}`, { cause });
    } finally {
      await cluster.closeAll();
    }
  });
}

const waitMsIn = async (queue: Queue) => (await queue.topic.groups.activity("g")).waitMs;

test("a rescheduled job waits from its new time, and until then holds back its key", async () => {
  const queue = await Queue.start();
  await queue.reschedule(await queue.append("a"), { delayMs: 60_000 });
  await queue.append("a");
  await queue.clock.advance(50_000);
  assert.equal(await waitMsIn(queue), 0);
  await queue.clock.advance(20_000);
  assert.equal(Math.round(((await waitMsIn(queue)) ?? 0) / 1_000), 10);
  await queue.stop();
});

test("behind a large backlog of a busy key, the waiting time is unknown until it is found", async () => {
  const queue = await Queue.start();
  const records = Array.from({ length: 1_000 }, () => keyed("busy", ""));
  for (let batch = 0; batch < 15; batch += 1) await queue.topic.produce({ records });
  await queue.append("free");
  await queue.receive(1);
  await queue.clock.advance(5_000);
  assert.equal(await waitMsIn(queue), undefined);
  assert.equal(Math.round(((await waitMsIn(queue)) ?? 0) / 1_000), 5);
  await queue.stop();
});

test("the count of a large blocked backlog continues with each call, until it is exact", async () => {
  const queue = await Queue.start();
  await queue.append("a");
  await settle(queue.topic, "g", await queue.receive(1), {
    outcome: OUTCOME_FAILED,
    delayMs: 600_000,
  });
  const records = Array.from({ length: 1_000 }, () => keyed("a", ""));
  for (let batch = 0; batch < 15; batch += 1) await queue.topic.produce({ records });
  const counts = async () => {
    const { queued, blockedByRetry, isEstimated } = (await queue.status()).jobCounts ?? {};
    return [queued, blockedByRetry, isEstimated];
  };
  assert.equal((await counts())[2], true);
  assert.deepEqual(await counts(), [0, 15_000, false]);
  await queue.cancel(7);
  for (const key of "ab") await queue.append(key);
  assert.deepEqual(await counts(), [1, 15_000, false]);
  await queue.stop();
});

test("what a server or a partition has not reported is shown as unknown", () => {
  const known = { status: {}, activity: { workers: 0, waitMs: 0n, postponedAttempts: 0n } };
  const sum = (other: object) => {
    const parts = [known, other].map((part, partition) =>
      "reason" in part
        ? { partition, error: part }
        : { partition, value: create(GroupSchema, part) },
    );
    return sumGroup("t", parts as Parameters<typeof sumGroup>[1]) ?? assert.fail();
  };
  for (const queue of [
    sum({ status: {}, activity: {} }),
    sum({ reason: "NO_QUORUM", message: "" }),
  ]) {
    const { workers, queued, attempts = "", "waiting time": wait } = figuresOf(queue);
    assert.deepEqual([workers, queued, wait], ["unknown", "unknown", "unknown"]);
    assert.match(attempts, /^unknown$|unknown postponed/);
    assert.doesNotMatch(new Map(outcomeFigures(queue)).get("Postponed attempts") ?? "0", /0/);
    assert.deepEqual(adviceFor(queue), []);
  }
});

test("the manual diagnoses a queue by figures that `queue get` shows", () => {
  const page = readFileSync("docs/operations/consumer-groups.md", "utf8");
  const [table = ""] = /^\| `queue get` shows.*?\n\n/ms.exec(page) ?? [];
  const named = table
    .split("\n")
    .slice(2)
    .flatMap((row) => row.split("|")[1]?.match(/(?<=\s`)[a-z ]+(?=`)/g) ?? []);
  const shown = figuresOf(create(GroupSchema, { status: { overtakenRecords: 1n } }));
  assert.ok(named.includes("waiting time"));
  const missing = named.filter((name) => !(name in shown) && !/^proglog|^unknown$/.test(name));
  assert.deepEqual(missing, []);
});
