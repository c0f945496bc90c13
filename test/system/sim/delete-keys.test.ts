// @tiers ci
// @runtimes bun

// Goal: DeleteKeys reaches every key and every unfinished job that it selects and no others, and its failures report what
// it has done. Method: three simulated servers.

import assert from "node:assert/strict";
import { test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { elementAt } from "../../../src/base/errors.ts";
import { failureOf } from "../../../src/cli/client/failure.ts";
import { StateMemory } from "../../../src/cluster/memory/state-memory.ts";
import { Action } from "../../../src/gen/proglog/v1/access_service_pb.ts";
import { Outcome } from "../../../src/gen/proglog/v1/group_service_pb.ts";
import { LogService } from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { Partitioning } from "../../../src/gen/proglog/v1/topic_service_pb.ts";
import { isRunning } from "../../../src/testing/sim-machine.ts";
import {
  COUNT,
  failsWith,
  keysIn,
  type PartitionedClients,
  simulated,
} from "./partitioned-clients.ts";

type Rpc = PartitionedClients["rpc"];
type Settings = Parameters<Rpc["topics"]["createTopic"]>[0]["settings"];
type Request = Parameters<Rpc["log"]["deleteKeys"]>[0];

const TOPIC = { topic: "mail" };
const QUEUE = { ...TOPIC, group: "mailer" };
const ANN = { ...TOPIC, keyPrefix: Buffer.from("ann/") };

const text = (bytes: Uint8Array | undefined) => Buffer.from(bytes ?? []).toString();

const succeeded = () => assert.fail("The call has succeeded");

async function counts({ rpc }: PartitionedClients, request: Request) {
  const { keyCount, jobCount } = await rpc.log.deleteKeys(request);
  return { keys: Number(keyCount), jobs: Number(jobCount) };
}

/** The loop of a client whose calls may take two seconds. @returns the number of keys, and that of the calls */
async function untilDone(world: PartitionedClients, log: Rpc["log"], request: Request) {
  for (let [calls, resumeToken] = [1, request.resumeToken ?? ""]; ; calls += 1) {
    try {
      const { keyCount } = await log.deleteKeys({ ...request, resumeToken }, { timeoutMs: 2_000 });
      return { keys: Number(keyCount), calls };
    } catch (thrown) {
      const { reason, metadata } = failureOf(thrown);
      assert.match(reason ?? `${thrown}`, /^(?:DELETION_PENDING|RATE_LIMITED)$/);
      resumeToken = metadata["resumeToken"] ?? resumeToken;
      assert.ok(resumeToken.length < 1_000);
      await world.sleep(Number(metadata["retryDelayMs"] ?? 0));
    }
  }
}

/** A caller that may only delete the keys of Ann, 1,000 in a second. */
async function limitedCaller(world: PartitionedClients): Promise<Rpc["log"]> {
  const { secret } = await world.rpc.access.createToken({
    name: "eraser",
    grants: [{ actions: [Action.DELETE], topic: TOPIC.topic, key: "ann/*" }],
    limits: { recordsPerSecond: 1_000n },
  });
  return world.cluster.addHost("eraser").services(secret).log;
}

/** A record is `key=value`, or a key alone for a tombstone. */
async function createQueue(world: PartitionedClients, settings: Settings = {}) {
  const { groups, log, topics } = world.rpc;
  await topics.createTopic({ ...TOPIC, settings: { replicationFactor: 3, ...settings } });
  await groups.createGroup({ ...QUEUE, settings: { skipTombstones: true } });
  const receive = (group = QUEUE.group) => groups.receive({ ...TOPIC, group, member: "m" });
  return {
    receive,
    async append(texts: readonly string[], delaySeconds = 0n) {
      const records = texts.map((one) => {
        const [key = "", value] = one.split("=");
        return { key: Buffer.from(key), value: Buffer.from(value ?? ""), deletion: !value };
      });
      const due = { case: "delay", value: { seconds: delaySeconds } } as const;
      await log.produce({ ...TOPIC, records, recordOptions: delaySeconds > 0n ? [{ due }] : [] });
    },
    /** Settles all jobs that can be received. @returns them in the form of `append` */
    async work(outcome: Outcome = Outcome.DONE, group = QUEUE.group) {
      const jobs: string[] = [];
      for (;;) {
        const { records, deliveryId } = await receive(group);
        if (records.length === 0) return jobs;
        for (const { record: { record } = {} } of records)
          jobs.push([record?.key, record?.value].map(text).filter(Boolean).join("="));
        const offsets = records.map(({ record }) => record?.offset ?? 0n);
        const settlements = [{ deliveryId, offsets, outcome }];
        await groups.settle({ ...TOPIC, group, member: "m", settlements });
      }
    },
  };
}

for (const eraseDeletedKeys of [undefined, false]) {
  test(`jobs in every state are canceled, with erasure ${eraseDeletedKeys === false ? "off" : "auto"}`, () =>
    simulated(1, 3, async (world) => {
      const { groups } = world.rpc;
      const queue = await createQueue(world, { eraseDeletedKeys });
      await queue.append(["ann/dead=1"]);
      await queue.work(Outcome.SET_ASIDE);
      await queue.append(["ann/retrying=1"]);
      await queue.work(Outcome.FAILED);
      await queue.append(["ann/running=1"]);
      const { deliveryId } = await queue.receive();
      await queue.append(["ann/due=1"], 1n);
      await queue.append(["ann/delayed=1"], 20n);
      await queue.append(["anna/delayed=1"], 20n);
      await queue.append(["ann/dead=blocked", "ann/queued=1", "anna/queued=1"]);
      await world.sleep(1_500);

      const expected = { keys: 6, jobs: 7 };
      assert.deepEqual(await counts(world, { ...ANN, validateOnly: true }), expected);
      assert.deepEqual(await counts(world, ANN), expected);
      assert.deepEqual(await counts(world, ANN), { keys: 0, jobs: 0 });
      const { job } = await groups.getJob({ ...QUEUE, offset: 2n });
      assert.equal(job?.cancelRequested, true);
      const settlements = [{ deliveryId, offsets: [2n], outcome: Outcome.FAILED }];
      await groups.settle({ ...QUEUE, member: "m", settlements });
      await queue.append(["ann/dead=again"]);
      await world.sleep(60_000);
      assert.deepEqual((await queue.work()).sort(), [
        "ann/dead=again",
        "anna/delayed=1",
        "anna/queued=1",
      ]);
    }));
}

test("the jobs before an earlier tombstone are canceled in all groups, and a read model gets the tombstones", () =>
  simulated(2, 3, async (world) => {
    const queue = await createQueue(world);
    await world.rpc.groups.createGroup({ ...TOPIC, group: "model" });
    await queue.append(["ann/1=old", "ann/1", "ann/2=old", "bob=old", "bob"]);
    assert.deepEqual(await counts(world, ANN), { keys: 2, jobs: 4 });
    assert.deepEqual(await queue.work(), ["bob=old"]);
    const ofModel = await queue.work(Outcome.DONE, "model");
    assert.deepEqual([...new Set(ofModel)].sort(), ["ann/1", "ann/2", "bob", "bob=old"]);
  }));

test("the erasure removes the jobs for whose cancellations there is no memory", (t) => {
  t.mock.method(StateMemory.prototype, "admitJobChange", () => false);
  return simulated(1, 3, async (world) => {
    const { groups, log } = world.rpc;
    const queue = await createQueue(world);
    await queue.append(["ann/running=1"]);
    const { deliveryId } = await queue.receive();
    await queue.append(["ann/due=1"], 1n);
    await queue.append(["ann/delayed=1"], 30n);
    await queue.append(["ann/old=1", "ann/old", "ann/queued=1", "ann/running=2", "bob=1"]);
    await world.sleep(1_500);
    await failsWith(log.deleteKeys(ANN, { timeoutMs: 20_000 }), "JOB_CHANGES_FULL");
    const { records } = await log.consume({ ...TOPIC, start: { case: "offset", value: 0n } });
    assert.equal(text(records[0]?.record?.key), "ann/running");

    const settlements = [{ deliveryId, offsets: [0n], outcome: Outcome.FAILED }];
    await groups.settle({ ...QUEUE, member: "m", settlements });
    await log.deleteKeys(ANN, { timeoutMs: 20_000 });
    assert.deepEqual(await queue.work(), ["bob=1"]);
    await world.sleep(60_000);
    assert.deepEqual(await queue.work(), []);
  });
});

test("a dead letter that retention has passed is canceled and erased, and holds nothing", () =>
  simulated(3, 3, async (world) => {
    const { groups, topics } = world.rpc;
    const queue = await createQueue(world, { retentionAge: { seconds: 3n } });
    await queue.append(["ann/1=her-secret", "bob=fails"]);
    await queue.work(Outcome.SET_ASIDE);
    await queue.append(["ann/1=her-secret-too", "carl=done"]);
    await queue.work();
    const firstOffset = async () => (await topics.getTopic(TOPIC)).status?.firstOffset ?? 0n;
    await world.until(async () => (await firstOffset()) >= 4n);

    const request = { ...TOPIC, key: Buffer.from("ann/1"), erase: true };
    assert.deepEqual(await counts(world, request), { keys: 1, jobs: 2 });
    for (const { disk } of world.cluster.machines)
      assert.ok(![...disk.dump().values()].some((bytes) => text(bytes).includes("her-secret")));
    assert.equal((await groups.listAside(QUEUE)).records.length, 1);
    const { status } = await topics.getTopic(TOPIC);
    await queue.work();
    await world.until(async () => (await firstOffset()) >= (status?.nextOffset ?? 0n));
  }));

test("a key whose records retention has removed loses its record IDs", () =>
  simulated(4, 3, async (world) => {
    const { log, topics } = world.rpc;
    await topics.createTopic(TOPIC);
    const key = Buffer.from("ann/1");
    const batch = { ...TOPIC, records: [{ key }], recordOptions: [{ id: "welcome" }] };
    await log.produce(batch);
    await topics.trimTopic({ ...TOPIC, beforeOffset: 1n });
    assert.equal((await log.produce(batch)).duplicate, true);
    await log.deleteKeys({ ...TOPIC, key });
    await log.deleteKeys({ ...TOPIC, key });
    const { duplicate, firstOffset } = await log.produce(batch);
    assert.deepEqual([duplicate, firstOffset], [false, 2n]);
  }));

test("short calls continue with their token, also after the topic has grown", () =>
  simulated(5, 3, async (world) => {
    const { log, topics } = world.rpc;
    await topics.createTopic({
      ...TOPIC,
      settings: { partitions: 40, partitioning: Partitioning.CLIENT },
    });
    for (let partition = 0; partition < 40; partition += 1) {
      const length = partition === 7 ? 9_000 : 10;
      const records = Array.from({ length }, (_, at) => ({ key: Buffer.from(`ann/${at}`) }));
      await log.produce({ topic: `mail~${partition}`, records });
    }
    const limited = await limitedCaller(world);
    const counted = await untilDone(world, limited, { ...ANN, validateOnly: true });
    assert.ok(counted.keys === 9_390 && counted.calls > 1, JSON.stringify(counted));
    await world.sleep(5_000);

    const { metadata } = await limited
      .deleteKeys(ANN, { timeoutMs: 2_000 })
      .then(succeeded, failureOf);
    const { resumeToken = "", outcome } = metadata;
    assert.equal(outcome, "unknown");
    const ofBob = { ...TOPIC, keyPrefix: Buffer.from("bob/"), resumeToken };
    await failsWith(log.deleteKeys(ofBob), "FIELD_INVALID", /resume_token/);
    await topics.addPartitions({ ...TOPIC, partitions: 41 });
    await log.produce({ topic: "mail~40", records: [{ key: Buffer.from("ann/new") }] });
    assert.equal((await untilDone(world, limited, { ...ANN, resumeToken })).keys, 9_391);

    await topics.deleteTopic(TOPIC);
    await topics.createTopic(TOPIC);
    await failsWith(log.deleteKeys({ ...ANN, resumeToken }), "TOPIC_REPLACED");
  }));

test("a deletion that a split interrupts continues with its token, and counts each key once", () =>
  simulated(
    5,
    1,
    async (world) => {
      const { log, topics } = world.rpc;
      await topics.createTopic(TOPIC);
      const records = Array.from({ length: 6_000 }, (_, at) => ({ key: Buffer.from(`ann/${at}`) }));
      await log.produce({ ...TOPIC, records });
      const deleting = (await limitedCaller(world)).deleteKeys(ANN).then(succeeded, failureOf);
      await world.sleep(500);
      await topics.addPartitions({ ...TOPIC, partitions: 2 });
      const { metadata, reason } = await deleting;
      assert.equal(reason, "DELETION_PENDING");
      const resumeToken = metadata["resumeToken"] ?? "";
      assert.equal((await counts(world, { ...ANN, resumeToken })).keys, records.length);
      assert.deepEqual((await log.listKeys(TOPIC)).records, []);
    },
    1,
  ));

test("an unavailable partition fails the call, which reports the keys of the others", () =>
  simulated(6, 1, async (world) => {
    const all = Array.from({ length: COUNT }, (_, partition) => keysIn(partition));
    for (const keys of all) await world.produce(keys);
    const down = world.leaderOf(0);
    const left = all.filter((_, partition) => world.leaderOf(partition) !== down).flat();
    down.kill();
    await world.sleep(8_000);

    const request = { topic: "events", keyPrefix: Buffer.from("key-") };
    const { metadata } = await world.rpc.log.deleteKeys(request).then(succeeded, failureOf);
    const { keyCount, outcome, partition, resumeToken = "" } = metadata;
    assert.deepEqual([keyCount, outcome], [`${left.length}`, "unknown"]);
    assert.notEqual(partition, undefined);
    down.start();
    await world.until(() => isRunning(down));
    await world.sleep(8_000);
    assert.deepEqual(await counts(world, { ...request, resumeToken }), { keys: 400, jobs: 0 });
  }));

test("a topic that keeps histories refuses an erasure before it deletes anything", () =>
  simulated(7, 3, async (world) => {
    const { log, topics } = world.rpc;
    await topics.createTopic({ ...TOPIC, settings: { partitions: 3, eraseDeletedKeys: false } });
    await log.produce({ ...TOPIC, records: [{ key: Buffer.from("ann/1") }] });
    const failure = await log.deleteKeys({ ...ANN, erase: true }).then(succeeded, failureOf);
    assert.deepEqual([failure.reason, failure.mayBeDone], ["ERASURE_OFF", false]);
    assert.deepEqual(await counts(world, ANN), { keys: 1, jobs: 0 });
  }));

test("a repeated call completes a deletion whose leader was killed, at any moment", async () => {
  for (const afterMs of [10, 40, 100, 200])
    await simulated(afterMs, 3, async (world) => {
      const queue = await createQueue(world);
      await queue.append([...Array.from({ length: 2_500 }, (_, at) => `ann/${at}=1`), "bob=1"]);
      const { status } = await world.rpc.topics.getTopic(TOPIC);
      const { cluster } = world;
      const leader = cluster.machines.find(
        (one) => cluster.nodeOf(one)?.cluster.nodeId === status?.leader?.serverId,
      );
      const first = world.rpc.log.deleteKeys(ANN).then(() => undefined, failureOf);
      await world.sleep(afterMs);
      (leader ?? assert.fail()).kill();
      const failure = await first;
      await world.sleep(8_000);
      const { keys } = await counts(world, ANN);
      assert.ok(failure ? failure.mayBeDone || keys === 2_500 : keys === 0);
      assert.deepEqual(await queue.work(), ["bob=1"]);
    });
});

test("the rate limit applies at every server, and counts each key once", () =>
  simulated(7, 1, async (world) => {
    const { access, log, topics } = world.rpc;
    await topics.createTopic({ ...TOPIC, settings: { replicationFactor: 1 } });
    const { secret } = await access.createToken({
      name: "eraser",
      grants: [{ actions: [Action.DELETE], topic: TOPIC.topic }],
      limits: { recordsPerSecond: 1_000n },
    });
    const records = Array.from({ length: 8_000 }, (_, at) => ({ key: Buffer.from(`ann/${at}`) }));
    const logs = world.cluster.machines.map(({ address }, at) => {
      const host = world.cluster.addHost(`eraser-${at}`);
      return createClient(LogService, host.connection(`http://${address}`, secret).transport);
    });
    for (const [at, limited] of logs.entries()) {
      await log.produce({ ...TOPIC, records });
      // This client would measure `timeoutMs` on the real clock.
      const { message, metadata } = await limited
        .deleteKeys(ANN, { headers: { "grpc-timeout": "2S" } })
        .then(succeeded, failureOf);
      assert.match(message, /rate limit/);
      const { keyCount, outcome, resumeToken = "" } = metadata;
      assert.ok(Number(keyCount) <= 4_000 && outcome === "unknown", JSON.stringify(metadata));
      await world.sleep(3_000);
      const next = elementAt(logs, (at + 1) % logs.length);
      const done = await next.deleteKeys({ ...ANN, resumeToken, erase: true });
      assert.equal(done.keyCount, 8_000n);
      await world.sleep(2_000);
      assert.equal((await next.deleteKeys(ANN)).keyCount, 0n);
    }
  }));
