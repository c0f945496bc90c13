// @tiers ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { partitionOfKey } from "../../../src/base/partitions.ts";
import { describeGroup } from "../../../src/cli/status/group-reports.ts";
import { lagText } from "../../../src/console/group-state.ts";
import { JobState, Outcome, UnknownCause } from "../../../src/gen/proglog/v1/group_service_pb.ts";
import { failsWith, type PartitionedClients, simulated } from "./partitioned-clients.ts";

/* Consumer groups, delays and schedules of a topic that is split (ADR 109). */

const TOPIC = "orders";
const NAMES = { topic: TOPIC, group: "billing" };
const KEYS = [..."abcdefghijkl"];

const partitionOf = (key: string, count: number) => partitionOfKey(Buffer.from(key), count) ?? 0;
const textOf = (bytes: Uint8Array | undefined) => Buffer.from(bytes ?? []).toString();
const keysIn = (partition: number, count: number) =>
  Array.from({ length: 200 }, (_, at) => `k${at}`).filter(
    (key) => partitionOf(key, count) === partition,
  );

class Queue {
  readonly world: PartitionedClients;
  readonly groups: PartitionedClients["rpc"]["groups"];

  constructor(world: PartitionedClients) {
    this.world = world;
    this.groups = world.rpc.groups;
  }

  static async create(world: PartitionedClients, settings = {}): Promise<Queue> {
    await world.rpc.topics.createTopic({ topic: TOPIC });
    const lease = { seconds: 60n };
    await world.rpc.groups.createGroup({ ...NAMES, settings: { lease, ...settings } });
    return new Queue(world);
  }

  async append(
    keys: readonly string[],
    value = "",
    options: { id?: string; delayS?: number } = {},
  ) {
    const { id = "", delayS } = options;
    const records = keys.map((key) => ({ key: Buffer.from(key), value: Buffer.from(value) }));
    const due = delayS && { due: { case: "delay", value: { seconds: BigInt(delayS) } } as const };
    const recordOptions = id || due ? keys.map((_, index) => ({ index, id, ...due })) : [];
    return await this.world.rpc.log.produce({ topic: TOPIC, records, recordOptions });
  }

  /** It is refused while the previous split is unfinished. */
  async split(total: number): Promise<void> {
    await this.world.until(() =>
      this.world.admin.addPartitions(TOPIC, total).then(
        () => true,
        (error) => assert.equal(error.reason, "SPLIT_BLOCKED", error.message),
      ),
    );
  }

  receive(member: string, more = {}) {
    return this.groups.receive({ ...NAMES, member, maxRecords: 1_000, ...more });
  }

  settle(deliveryId: bigint, offsets: readonly number[], outcome: Outcome, more = {}) {
    const settlements = [{ deliveryId, offsets: offsets.map(BigInt), outcome, ...more }];
    return this.groups.settle({ ...NAMES, member: "m", settlements });
  }

  /** Finishes all jobs that can run. @returns `KEY VALUE ATTEMPT` of each, in their order */
  async drain(): Promise<string[]> {
    const ran: string[] = [];
    for (;;) {
      const { deliveryId, records } = await this.receive("drain", { wait: { seconds: 3n } });
      if (records.length === 0) return ran;
      for (const { attempt, record } of records)
        ran.push(`${textOf(record?.record?.key)} ${textOf(record?.record?.value)} ${attempt}`);
      const offsets = records.map(({ record }) => Number(record?.offset));
      assert.equal((await this.settle(deliveryId, offsets, Outcome.DONE)).lostCount, 0);
    }
  }

  /** Waits until the counts are exact. */
  async status() {
    for (; ; await this.world.sleep(200)) {
      const status = (await this.groups.getGroup(NAMES)).group?.status;
      if (status?.jobCounts?.estimated === false) return status;
    }
  }

  async job(offset: number, topic = TOPIC) {
    const { job } = await this.groups.getJob({ ...NAMES, topic, offset: BigInt(offset) });
    assert.ok(job !== undefined);
    return job;
  }
}

test("a split keeps the order of each key's jobs, their IDs and their number", () =>
  simulated(1, 3, async (world) => {
    const queue = await Queue.create(world);
    await queue.append(KEYS, "placed", { id: "march" });
    await queue.split(2);
    await queue.append(KEYS, "paid");
    await queue.append(KEYS, "placed", { id: "march" });
    assert.equal((await queue.status()).lagRecords, 24n);
    await queue.split(4);
    assert.equal((await queue.status()).lagRecords, 24n);
    for (const [offset, key] of KEYS.entries()) {
      const { identity, partition, state } = await queue.job(offset);
      assert.deepEqual(
        [identity, partition, state],
        [`0-${offset}`, partitionOf(key, 4), JobState.QUEUED],
      );
    }

    const heir = 3;
    const first = await queue.receive("m", { topic: `${TOPIC}~${heir}`, maxRecords: 1 });
    assert.deepEqual(
      first.inherited.map(({ partition, originalName }) => [partition, originalName]),
      [
        [0, TOPIC],
        [1, `${TOPIC}~1`],
      ],
    );
    assert.equal(first.inherited[0]?.endOffset, 12n);
    const offsets = first.records.map(({ record }) => record?.offset ?? 0n);
    const settlements = [{ deliveryId: first.deliveryId, offsets, outcome: Outcome.RELEASED }];
    await queue.groups.settle({ ...NAMES, topic: `${TOPIC}~${heir}`, member: "m", settlements });

    const ran = await queue.drain();
    assert.deepEqual(
      KEYS.map((key) => ran.filter((line) => line.startsWith(key))),
      KEYS.map((key) => [`${key} placed 1`, `${key} paid 1`]),
    );
    const { lagRecords, overtakenRecords } = await queue.status();
    assert.deepEqual([lagRecords, overtakenRecords], [0n, 0n]);
    assert.equal((await queue.job(5, `${TOPIC}~0`)).state, JobState.DONE);
  }));

test("running jobs end in the parent, and the child takes over each outcome", () =>
  simulated(2, 3, async (world) => {
    const queue = await Queue.create(world, { maxAttempts: 3 });
    const keys = keysIn(1, 2).slice(0, 6);
    const [done = "", failed = "", dead = "", canceled = "", expired = ""] = keys;
    await queue.append(keys.slice(0, 5), "first", { id: "first" });
    const request = { sequence: 1n };
    const { deliveryId } = await queue.receive("m", request);
    await queue.append(keys, "second");
    await queue.split(2);

    assert.deepEqual(await queue.drain(), [`${keys[5]} second 1`]);
    const repeated = await queue.receive("m", request);
    assert.equal(repeated.records.length, 5);
    const { inFlightRecords, lagRecords } = await queue.status();
    assert.deepEqual([inFlightRecords, lagRecords], [5, 10n]);
    const { records } = await queue.groups.listRunning(NAMES);
    assert.deepEqual(
      records.map(({ identity, member }) => `${identity} ${member}`),
      [0, 1, 2, 3, 4].map((offset) => `0-${offset} m`),
    );
    const inChild = { deliveryId, offsets: [0n], outcome: Outcome.RELEASED };
    const misrouted = { ...NAMES, topic: `${TOPIC}~1`, member: "m", settlements: [inChild] };
    assert.equal((await queue.groups.settle(misrouted)).lostCount, 1);

    const waiting = queue.groups.getJob({ ...NAMES, offset: 0n, wait: { seconds: 20n } });
    await queue.groups.cancelJob({ ...NAMES, offset: 3n, includeRunning: true });
    const renewal = await queue.settle(deliveryId, [3], Outcome.RENEWED);
    assert.deepEqual(renewal.canceledOffsets, [3n]);
    await queue.settle(deliveryId, [0], Outcome.DONE);
    await queue.settle(deliveryId, [1], Outcome.FAILED, { reason: "no", delay: { seconds: 30n } });
    await queue.settle(deliveryId, [2], Outcome.SET_ASIDE, { reason: "never" });
    await queue.settle(deliveryId, [3], Outcome.RELEASED);
    assert.equal((await waiting).job?.state, JobState.DONE);
    assert.equal((await queue.settle(deliveryId, [1], Outcome.DONE)).lostCount, 1);
    assert.deepEqual(
      (await queue.drain()).sort(),
      [`${done} second 1`, `${canceled} second 1`].sort(),
    );
    const jobs = await Promise.all([1, 2, 3, 4].map((offset) => queue.job(offset)));
    assert.deepEqual(
      jobs.map(({ state, reason, partition }) => [state, reason, partition]),
      [
        [JobState.RETRYING, "no", 1],
        [JobState.DEAD_LETTER, "never", 1],
        [JobState.CANCELED, "", 1],
        [JobState.RUNNING, "", 0],
      ],
    );

    await world.sleep(65_000);
    assert.equal((await queue.groups.retryAside({ ...NAMES, offsets: [2n] })).count, 1);
    await queue.append([canceled, done], "again", { id: "first" });
    const ran = await queue.drain();
    assert.deepEqual(
      [failed, dead, canceled, expired, done].map((key) =>
        ran.flatMap((line) => (line.startsWith(`${key} `) ? line.slice(key.length + 1) : [])),
      ),
      [["first 2", "second 1"], ["first 1", "second 1"], ["again 1"], ["first 2", "second 1"], []],
    );
    await queue.split(4);
    assert.equal((await queue.status()).lagRecords, 0n);
  }));

test("a concurrency limit holds across a split", () =>
  simulated(
    3,
    1,
    async (world) => {
      const queue = await Queue.create(world, { maxConcurrency: 4 });
      await queue.append([...keysIn(3, 4).slice(0, 4), ...KEYS]);
      const first = [];
      for (const member of "1234") first.push(await queue.receive(member));
      await queue.split(4);
      assert.deepEqual(await queue.drain(), []);
      for (const [offset, { deliveryId }] of first.entries())
        await queue.settle(deliveryId, [offset], Outcome.DONE);
      assert.equal((await queue.drain()).length, KEYS.length);
    },
    1,
  ));

test("dead letters, delayed jobs and schedules are in one partition after a split", () =>
  simulated(
    4,
    1,
    async (world) => {
      const queue = await Queue.create(world);
      const { groups } = queue;
      const keys = Array.from({ length: 2_500 }, (_, at) => `key-${at}`);
      await queue.append(keys, "dead");
      for (let left = keys.length; left > 0;) {
        const { deliveryId, records } = await queue.receive("m");
        const offsets = records.map(({ record }) => Number(record?.offset));
        await queue.settle(deliveryId, offsets, Outcome.SET_ASIDE);
        left -= offsets.length;
      }
      await queue.append(keys.slice(0, 300), "blocked");
      const delayed = Number((await queue.append(KEYS, "delayed", { delayS: 120 })).firstOffset);
      assert.deepEqual(await queue.drain(), []);
      const queued = Number((await queue.append(KEYS, "queued")).firstOffset);
      for (const offset of [0, 1, 2, 3])
        await groups.cancelJob({ ...NAMES, offset: BigInt(queued + offset) });
      for (const name of KEYS)
        await groups.registerSchedule({ topic: TOPIC, name, cron: "* * * * *", timeZone: "UTC" });
      const countsOf = async () => {
        const { asideRecords, blockedRecords, delayedRecords, ...rest } = await queue.status();
        const { keysBehind, lagRecords, overtakenRecords } = rest;
        const counts = [asideRecords, blockedRecords, delayedRecords, keysBehind, lagRecords];
        return [...counts, overtakenRecords].map(Number);
      };
      assert.deepEqual(await countsOf(), [2_500, 300, 12, 300, 308, 0]);

      await queue.split(3);
      const { group: early = assert.fail() } = await groups.getGroup(NAMES);
      assert.match(describeGroup(early), /^lag +about .*^dead letters +(up to|about) /ms);
      assert.match(lagText(early), /^about /);
      assert.deepEqual(await countsOf(), [2_500, 300, 12, 300, 308, 0]);
      const { schedules } = await groups.listSchedules({ topic: TOPIC });
      assert.deepEqual(
        schedules.map(({ name, partition }) => [name, partition]),
        KEYS.map((name) => [name, partitionOf(`schedule:${name}`, 3)]),
      );
      const range = (from: number, length: number) =>
        Array.from({ length }, (_, at) => BigInt(from + at));
      const offsets = range(delayed, 6);
      assert.equal((await groups.cancelDelayed({ topic: TOPIC, offsets })).count, 6);
      const parent = { ...NAMES, topic: `${TOPIC}~0` };
      assert.equal((await groups.skipAside({ ...parent, offsets: range(0, 100) })).count, 100);
      assert.equal((await groups.retryAside({ ...NAMES, offsets: range(90, 210) })).count, 200);
      await failsWith(groups.retryAside({ ...NAMES, offsets: [9_000n] }), "PARTITION_REQUIRED");
      await world.sleep(120_000);
      const ran = await queue.drain();
      assert.deepEqual(
        ["dead", "blocked", "delayed", "queued"].map(
          (value) => ran.filter((line) => line.includes(value)).length,
        ),
        [200, 300, 6, 8],
      );
      assert.deepEqual(await countsOf(), [2_200, 0, 0, 0, 0, 0]);
      const { identity, state } = await queue.job(delayed + 11);
      assert.deepEqual([identity, state], [`0-${delayed + 11}`, JobState.DONE]);
    },
    1,
  ));

test("a trim after a split counts each lost job once, and no job counts as done", () =>
  simulated(
    5,
    1,
    async (world) => {
      const queue = await Queue.create(world, { holdsRetention: false });
      await queue.append(KEYS);
      await queue.split(2);
      await queue.status();
      for (const partition of [0, 1])
        await world.rpc.topics.trimTopic({ topic: `${TOPIC}~${partition}`, beforeOffset: 12n });
      assert.equal((await queue.status()).overtakenRecords, 12n);
      const { state, unknownCause, identity } = await queue.job(3);
      assert.deepEqual(
        [state, unknownCause, identity],
        [JobState.UNKNOWN, UnknownCause.REMOVED, "0-3"],
      );
      await failsWith(queue.groups.rescheduleJob({ ...NAMES, offset: 3n }), "JOB_NOT_WAITING");
    },
    1,
  ));

test("a worker that waits during a split gets the later jobs of the parent", () =>
  simulated(1, 1, async (world) => {
    const queue = await Queue.create(world);
    await queue.split(2);
    const waiting = queue.receive("m", { wait: { seconds: 5n } });
    await world.sleep(1_000);
    await queue.split(4);
    await waiting;
    await queue.append(keysIn(1, 4).slice(0, 1));
    const found = await queue.groups.findReadyPartitions({ ...NAMES, wait: { seconds: 3n } });
    assert.deepEqual([found.readyPartitions, found.unavailablePartitions], [[1], []]);
  }));
