// @runtimes bun

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { backUpTopic } from "../../../src/archive/upload.ts";
import { AbortSource } from "../../../src/base/abortable.ts";
import { SILENT_LOGGER } from "../../../src/base/environment.ts";
import type { Node } from "../../../src/cluster/node.ts";
import type { SimClock } from "../../../src/testing/sim-clock.ts";
import type { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import type { GroupSettings, TopicSettings } from "../../../src/topics/definitions/settings.ts";
import { OUTCOME_DEAD_LETTER, OUTCOME_DONE } from "../../../src/topics/groups/commands.ts";
import type { JobCaller } from "../../../src/topics/groups/jobs/job.ts";
import { restoreAll, sourceOf } from "../../archive/local-topics.ts";
import { MemoryStore } from "../../archive/memory-store.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { startNode } from "../../support/simulated/node.ts";
import { readToEnd } from "../../support/topic-reads.ts";
import { toBody, toText } from "../../topics/cleanup/mirror.ts";

// Goal: retention passes a dead letter and the jobs behind it, and each of them can still run under its own ID.

const RETENTION_MS = 4_000;
const TOPIC = { retentionAgeMs: RETENTION_MS, compactionMaxLagMs: 2_000 };
const OPTIONS = { settings: { retentionIntervalMs: 500 } };
const NOT_DRAINING = new AbortController().signal;
const CALLER: JobCaller = Object.assign(new AbortSource(), {
  reserving: <T>(read: () => Promise<T>) => read(),
  unreserved: <T>(wait: Promise<T>) => wait,
});

function many(count: number, textOf: (at: number) => string): string[] {
  return Array.from({ length: count }, (_, at) => textOf(at));
}

/** The topic "t" as its leader serves it. A record is `key=value`, or a key alone for a tombstone. */
class Queue {
  readonly #clock: () => SimClock;
  readonly #node: () => Node;

  constructor(clock: () => SimClock, node: () => Node) {
    this.#clock = clock;
    this.#node = node;
  }

  get topic() {
    return this.#node().topics.topic("t");
  }

  async run<T>(work: Promise<T>): Promise<T> {
    let isWaiting = true;
    void Promise.allSettled([work]).then(() => {
      isWaiting = false;
    });
    while (isWaiting) await this.#clock().advance(1);
    return await work;
  }

  async append(...texts: string[]): Promise<void> {
    const all = texts.map((one) =>
      toBody({ key: one.split("=")[0] ?? "", value: one.split("=")[1] }),
    );
    for (let at = 0; at < all.length; at += 200)
      await this.run(this.topic.produce({ records: all.slice(at, at + 200) }));
  }

  /** Runs all jobs, and makes dead letters of those that `fails`. @returns the others */
  async work(fails = /bad/, group = "g"): Promise<string[]> {
    const done: string[] = [];
    const { groups } = this.topic;
    const call = { group, member: "m", sequence: 0, settlements: [] };
    for (;;) {
      const limits = { recordsMax: 200, bytesMax: 1_000_000, waitMs: 0 };
      const receiving = groups.receive({ ...call, ...limits }, new AbortSource(), NOT_DRAINING);
      const { delivered, records, allSettled } = (await this.run(receiving)).received;
      if (allSettled) return done;
      if (delivered === undefined) continue;
      const [dead, finished, blocked] = [[] as number[], [] as number[], new Set<string>()];
      for (const { run, first, end } of records.parts) {
        for (let at = first; at < end; at += 1) {
          const text = toText(run.bytes.subarray(run.starts[at], run.ends[at]));
          const [key = "", offset = -1] = [text.split("=")[0], run.offsets[at]];
          if (blocked.has(key)) continue;
          (fails.test(text) ? dead : finished).push(offset);
          if (fails.test(text)) blocked.add(key);
          else done.push(text);
        }
      }
      const settlements = [
        { ...delivered, offsets: finished, outcome: OUTCOME_DONE, delayMs: undefined, reason: "" },
        {
          ...delivered,
          offsets: dead,
          outcome: OUTCOME_DEAD_LETTER,
          delayMs: undefined,
          reason: "why",
        },
      ].filter(({ offsets }) => offsets.length > 0);
      await this.run(groups.settle({ ...call, settlements }));
    }
  }

  /** Retries all dead letters. @returns the jobs that then run */
  async retry(group = "g"): Promise<string[]> {
    const offsets = this.topic.groups.listDeadLetters(group, 0, 10_000).map(({ offset }) => offset);
    await this.run(this.topic.groups.retryDeadLetters(group, offsets));
    return await this.work(/^$/, group);
  }

  /** Waits until all records have expired. @returns those that readers still get */
  async expire(): Promise<string[]> {
    await this.#clock().advance(2 * RETENTION_MS);
    const limits = { recordsMax: 100, bytesMax: 100_000 };
    const records = await this.run(readToEnd(this.topic, this.topic.status().firstOffset, limits));
    return records.map(({ body }) => toText(body));
  }

  /** Makes retention pass the copies too. */
  async cycle(...groups: string[]): Promise<void> {
    const { nextOffset } = this.topic.status();
    await this.append(...many(20, (at) => `filler-${at}=x`));
    for (const group of groups) assert.equal((await this.work(/bad/, group)).length, 20);
    assert.deepEqual(await this.expire(), []);
    assert.ok(this.topic.status().firstOffset >= nextOffset + 20);
  }

  job(offset: number, group = "g") {
    return this.run(this.topic.jobs.get({ group, offset }, 0, CALLER, NOT_DRAINING));
  }

  async status(group = "g") {
    return (await this.run(this.topic.groups.get(group))).status;
  }
}

async function start(t: TestContext, group: GroupSettings = {}, topic: TopicSettings = {}) {
  let life = await startNode(OPTIONS);
  t.after(() => life.node.close());
  await life.node.topics.create("t", { ...TOPIC, ...topic });
  const queue = new Queue(
    () => life.clock,
    () => life.node,
  );
  await queue.topic.groups.create("g", 0, { holdsRetention: 1, ...group });
  return Object.assign(queue, {
    life: () => life,
    async restart() {
      await life.node.close();
      life = await startNode({ ...OPTIONS, fs: life.fs.reopen(), clock: life.clock, seed: 2 });
    },
  });
}

function hasText(fs: SimFileSystem, text: string): boolean {
  return [...fs.dump().values()].some((bytes) => Buffer.from(bytes).includes(text));
}

for (const continuesPastDeadLetters of [0, 1]) {
  test(`a dead letter that ${continuesPastDeadLetters ? "does not block" : "blocks"} its key outlasts the finished jobs`, async (t) => {
    const queue = await start(t, { continuesPastDeadLetters });
    await queue.append("ann=bad", "bob=bad", ...many(50, (at) => `key-${at}=finished`));
    await queue.work();
    const before = await queue.run(queue.topic.jobs.readRecord(0));
    assert.deepEqual(await queue.expire(), []);
    await queue.cycle("g");
    await queue.restart();
    await queue.cycle("g");
    assert.deepEqual(await queue.run(queue.topic.jobs.readRecord(0)), before);
    assert.deepEqual(await queue.run(queue.topic.groups.readRecord(0)), before);
    const { state, reason } = await queue.job(0);
    assert.deepEqual([state, reason], ["dead-letter", "why"]);
    assert.equal((await queue.job(2)).unknownCause, "removed");
    assert.equal((await queue.status()).oldestOpenTimeUs, before?.appendTimeUs);

    await queue.run(queue.topic.jobs.cancel({ group: "g", offset: 1 }, CALLER));
    assert.equal((await queue.job(1)).state, "canceled");
    assert.deepEqual(await queue.retry(), ["ann=bad"]);
    assert.equal((await queue.job(0)).state, "done");
    const { overtakenRecords, lagRecords } = await queue.status();
    assert.deepEqual([overtakenRecords, lagRecords], [0, 0]);
    await queue.expire();
    const { firstOffset, nextOffset } = queue.topic.status();
    assert.equal(firstOffset, nextOffset);
  });
}

test("an idle topic does not copy its dead letters again", async (t) => {
  const queue = await start(t);
  await queue.append("ann=bad", "ann=behind", "bob=finished");
  await queue.work();
  await queue.expire();
  const { nextOffset } = queue.topic.status();
  assert.equal(nextOffset, 5);
  await queue.expire();
  await queue.expire();
  assert.equal(queue.topic.status().nextOffset, nextOffset);
});

for (const count of [3, 700]) {
  test(`the jobs behind ${count} dead letters are kept, and run in the order of their keys`, async (t) => {
    const queue = await start(t, { openMax: 200 });
    const expected = many(count, (at) => `${at}`).map((key) => [`${key}=bad`]);
    await queue.append(...expected.flat());
    await queue.work();
    for (const round of [1, 2]) {
      for (const [key, texts] of expected.entries()) texts.push(`${key}=${round}`);
      await queue.append(...many(count, (at) => `${at}=${round}`));
      await queue.cycle("g");
    }
    await queue.restart();
    assert.deepEqual(await queue.work(), []);
    const { blockedRecords, deadLetters } = await queue.status();
    assert.deepEqual([blockedRecords, deadLetters], [2 * count, count]);
    assert.equal((await queue.job(count + 1)).blockingOffset, 1);
    const byKey = Map.groupBy(await queue.retry(), (text) => text.split("=")[0]);
    assert.deepEqual(
      expected.map((_, key) => byKey.get(`${key}`)),
      expected,
    );
    assert.equal((await queue.status()).overtakenRecords, 0);
  });
}

test("each group keeps its own dead letters, and no other group or reader gets a copy", async (t) => {
  const queue = await start(t);
  const { groups } = queue.topic;
  await groups.create("h", 0, { holdsRetention: 1 });
  await groups.create("loose", 0, { holdsRetention: 0 });
  await queue.append("ann=bad", "bob=worse", "cy=finished");
  await queue.work();
  await queue.work(/worse/, "h");
  await queue.work(/bad/, "loose");
  await queue.cycle("g", "h", "loose");
  await groups.create("new", queue.topic.status().firstOffset, {});
  assert.equal((await queue.status("new")).lagRecords, 0);
  for (const group of ["g", "h", "loose", "new"])
    assert.deepEqual(await queue.work(/bad/, group), []);
  assert.equal((await queue.status("loose")).overtakenRecords, 1);
  assert.equal((await queue.job(0, "loose")).unknownCause, "removed");
  assert.deepEqual([await queue.retry("g"), await queue.retry("h")], [["ann=bad"], ["bob=worse"]]);
});

test("a delayed job keeps the ID that its producer got", async (t) => {
  const queue = await start(t, {}, { maxDelayMs: 1_000 });
  const records = [toBody({ key: "ann", value: "bad" })];
  await queue.topic.produce({ records, options: [{ index: 0, delayMs: 100 }] });
  await queue.life().clock.advance(1_000);
  await queue.work();
  await queue.cycle("g");
  await queue.cycle("g");
  const { state, offset, originalOffset } = await queue.job(0);
  assert.deepEqual([state, offset, originalOffset], ["dead-letter", 1, 0]);
  assert.equal(await queue.run(queue.topic.jobs.identityAt(1)), "0-0");
  assert.deepEqual(await queue.retry(), ["ann=bad"]);
});

test("a trim that removes no record leaves the kept jobs", async (t) => {
  const queue = await start(t);
  await queue.append("ann=bad", "bob=finished");
  await queue.work();
  await queue.expire();
  const { firstOffset } = queue.topic.status();
  assert.equal((await queue.run(queue.topic.previewTrim(firstOffset))).droppedJobs, 0);
  assert.deepEqual(await queue.run(queue.topic.trim(firstOffset)), { firstOffset, droppedJobs: 0 });
  assert.deepEqual(await queue.retry(), ["ann=bad"]);
});

test("a trim drops the kept jobs, and counts them", async (t) => {
  const queue = await start(t);
  await queue.append("ann=bad", "bob=finished");
  await queue.work();
  await queue.append("ann=1", "ann=2");
  await queue.cycle("g");
  await queue.run(queue.topic.trim(queue.topic.status().nextOffset));
  const { deadLetters, lagRecords, overtakenRecords } = await queue.status();
  assert.deepEqual([deadLetters, lagRecords, overtakenRecords], [0, 0, 3]);
});

test("kept copies do not count towards the size limit", async (t) => {
  const limits = { retentionAgeMs: 0, retentionBytes: 4_096 };
  const queue = await start(t, { continuesPastDeadLetters: 1 }, limits);
  const letters = many(40, (at) => `${at}=bad${"x".repeat(300)}`);
  await queue.append(...letters);
  for (let round = 0; round < 30; round += 1) {
    await queue.append(...many(10, (at) => `${at}=${round}${"y".repeat(100)}`));
    await queue.work();
    assert.ok((await queue.expire()).length >= 10);
  }
  assert.ok(queue.topic.status().firstOffset > 200);
  assert.deepEqual((await queue.retry()).sort(), letters.sort());
});

for (const [what, freeBytes, valueBytes] of [
  ["in its headroom", 60_000, 8_000],
  ["that has no space at all", 0, 10],
] as const) {
  test(`retention passes a dead letter on a full disk ${what}`, async (t) => {
    const queue = await start(t, {}, { retentionAgeMs: 60_000 });
    const { fs, clock } = queue.life();
    const behind = `ann=${"y".repeat(valueBytes)}`;
    await queue.append("ann=bad", behind, ...many(3_000, (at) => `${at}=${"x".repeat(400)}`));
    await queue.work();
    await clock.advance(10_000);
    fs.setCapacity(fs.usedBytes + freeBytes);
    await clock.advance(10_000);
    await assert.rejects(queue.append("bob=refused"), { reason: "DISK_FULL" });
    await clock.advance(60_000);
    assert.equal(queue.topic.status().firstOffset, 3_002);
    await queue.append("bob=accepted");
    assert.deepEqual((await queue.retry()).sort(), ["ann=bad", behind, "bob=accepted"]);
  });
}

test("a restore has the kept jobs, also at a time before their last copies", async (t) => {
  const queue = await start(t);
  const store = new MemoryStore();
  const backUp = () =>
    backUpTopic(store, sourceOf(queue.life().node, "t"), queue.life().clock.wallUs());
  await queue.append("ann=bad", "bob=finished");
  await queue.work();
  await queue.append("ann=behind");
  await queue.cycle("g");
  await backUp();
  const earlierUs = queue.life().clock.wallUs() + 1;
  await queue.life().clock.advance(10);
  await queue.append("cy=finished");
  await queue.work();
  await backUp();
  await queue.cycle("g");
  await backUp();
  for (const untilUs of [undefined, earlierUs]) {
    const { clock, node } = await startNode(OPTIONS);
    t.after(() => node.close());
    await restoreAll(store, node, untilUs);
    const copy = new Queue(
      () => clock,
      () => node,
    );
    assert.equal((await copy.job(0)).state, "dead-letter");
    assert.deepEqual(await copy.retry(), ["ann=bad", "ann=behind"]);
  }
});

test("a replica that has got a snapshot leads with the kept jobs", async (t) => {
  const cluster = await Several.three(1, OPTIONS);
  t.after(() => cluster.closeAll());
  await cluster.create("t", TOPIC);
  await cluster.until(() => cluster.isReplicated("t"));
  await cluster.lead("t", "a");
  let leader = "a";
  const queue = new Queue(
    () => cluster.clock,
    () => cluster.node(leader),
  );
  await queue.run(queue.topic.groups.create("g", 0, { holdsRetention: 1 }));
  await cluster.stop("c");
  await queue.append("ann=bad", "ann=behind", ...many(1_000, (at) => `${at}=${"x".repeat(400)}`));
  await queue.work();
  await queue.cycle("g");
  await cluster.start("c", OPTIONS);
  await cluster.until(() => cluster.isReplicated("t"));
  await cluster.lead("t", "c");
  cluster.kill("a");
  leader = "c";
  await queue.cycle("g");
  assert.deepEqual(await queue.retry(), ["ann=bad", "ann=behind"]);
});

test("a kept dead letter postpones the erasure of its key, and is erased when it has ended", async (t) => {
  const warn = t.mock.method(SILENT_LOGGER, "warn");
  const queue = await start(t, { continuesPastDeadLetters: 1 });
  const { fs } = queue.life();
  await queue.append("ann=bad-secret", "bob=bad", "cy=finished");
  await queue.work();
  await queue.cycle("g");
  await queue.append("ann");
  await queue.work();
  await queue.expire();
  await queue.expire();
  const record = await queue.run(queue.topic.jobs.readRecord(0));
  assert.equal(record && toText(record.bytes), "ann=bad-secret");
  const causes = warn.mock.calls.map((call) => `${call.arguments[1]?.["cause"]}`);
  assert.ok(causes.some((cause) => cause.includes("its key was deleted")));

  await queue.life().node.topics.update("t", { retentionAgeMs: 0 }, []);
  await queue.run(queue.topic.jobs.cancel({ group: "g", offset: 0 }, CALLER));
  await queue.expire();
  assert.equal(hasText(fs, "secret"), false);
  assert.deepEqual(await queue.retry(), ["bob=bad"]);
});

test("compaction leaves a kept job alone, and does not wait for it", async (t) => {
  const settings = { compaction: 1, conflictWindowRecords: 1 };
  const queue = await start(t, { continuesPastDeadLetters: 1 }, settings);
  await queue.append("ann=bad", "bob=finished");
  await queue.work();
  await queue.cycle("g");
  await queue.life().node.topics.update("t", { retentionAgeMs: 0 }, []);
  await queue.append("ann=1", "ann=2", "last=x");
  await queue.work();
  assert.deepEqual(await queue.expire(), ["ann=2", "last=x"]);
  assert.deepEqual(await queue.retry(), ["ann=bad"]);
});
