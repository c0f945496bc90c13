// @tiers ci
// @runtimes bun

// Goal: erasure and compaction remove no unfinished job of a group that holds retention, and a stuck job postpones only
// the erasure of its own key. Method: three simulated servers.

import assert from "node:assert/strict";
import { test } from "node:test";
import { describeErasure } from "../../../src/base/erasure-status.ts";
import { POSTPONED_TOMBSTONES_MAX } from "../../../src/cluster/maintenance/key-erasure.ts";
import { Outcome } from "../../../src/gen/proglog/v1/group_service_pb.ts";
import { isRunning } from "../../../src/testing/sim-machine.ts";
import { failsWith, type PartitionedClients, simulated } from "./partitioned-clients.ts";

const TOPIC = { topic: "orders" };
const GROUP = { ...TOPIC, group: "billing" };
const QUICK = { compactionMaxLag: { seconds: 2n } };

type Settings = Parameters<PartitionedClients["rpc"]["topics"]["createTopic"]>[0]["settings"];

const text = (bytes: Uint8Array | undefined) => Buffer.from(bytes ?? []).toString();

/** A record is `key=value`, or a key alone for a tombstone. */
async function createQueue(world: PartitionedClients, settings: Settings, holdsRetention = true) {
  const { groups, log, topics } = world.rpc;
  await topics.createTopic({ ...TOPIC, settings: { replicationFactor: 3, ...settings } });
  await groups.createGroup({ ...GROUP, settings: { holdsRetention } });
  return {
    async append(texts: readonly string[], delaySeconds = 0n) {
      const records = texts.map((one) => {
        const [key = "", value] = one.split("=");
        return { key: Buffer.from(key), value: Buffer.from(value ?? ""), deletion: !value };
      });
      const due = { case: "delay", value: { seconds: delaySeconds } } as const;
      const recordOptions = delaySeconds > 0n ? [{ due }] : [];
      await log.produce({ ...TOPIC, records, recordOptions });
    },
    /** Makes dead letters of the jobs with "bad" in their values. @returns the values of the others */
    async work() {
      const done: string[] = [];
      for (;;) {
        const { records, deliveryId } = await groups.receive({ ...GROUP, member: "m" });
        if (records.length === 0) return done.filter((value) => value !== "");
        for (const { record: stored } of records) {
          const { offset = 0n, record } = stored ?? {};
          const isBad = text(record?.value).includes("bad");
          if (!isBad) done.push(text(record?.value));
          const outcome = isBad ? Outcome.SET_ASIDE : Outcome.DONE;
          const settlements = [{ deliveryId, offsets: [offset], outcome }];
          await groups.settle({ ...GROUP, member: "m", settlements });
        }
      }
    },
    erase: (keyPrefix = "") =>
      topics.eraseDeletedKeys(
        { ...TOPIC, keyPrefix: Buffer.from(keyPrefix) },
        { timeoutMs: 20_000 },
      ),
    status: async () => describeErasure(await topics.getTopic(TOPIC), String).join("; "),
    readKey: async (key: string) =>
      (await log.consume({ ...TOPIC, key: Buffer.from(key) })).records.map(({ record }) =>
        text(record?.value),
      ),
    /** The number of servers that have the value in a file. */
    serversWith: (value: string) =>
      world.cluster.machines.filter(({ disk }) =>
        [...disk.dump().values()].some((bytes) => Buffer.from(bytes).includes(value)),
      ).length,
  };
}

async function restartAll(world: PartitionedClients): Promise<void> {
  const { machines } = world.cluster;
  for (const machine of machines) machine.kill();
  for (const machine of machines) machine.start();
  await world.until(() => machines.every(isRunning));
  await world.sleep(8_000);
}

test("erasing one key leaves the jobs of another deleted key, which is erased after they have run", () =>
  simulated(1, 3, async (world) => {
    const queue = await createQueue(world, {});
    await queue.append(["ann/1=of-ann"]);
    await queue.work();
    await queue.append(["order=was-placed", "order=was-paid", "order", "ann/1"]);
    await queue.erase("ann/");
    assert.deepEqual([queue.serversWith("of-ann"), queue.serversWith("was-paid")], [0, 3]);
    assert.match(await queue.status(), /^1 tombstone waits, .*: job 0-1 of group billing$/);
    await failsWith(queue.erase("order"), "ERASURE_PENDING", /job 0-1 of group billing/);
    await restartAll(world);
    await failsWith(queue.erase(), "ERASURE_PENDING", /job 0-1 of group billing/);
    assert.deepEqual(await queue.readKey("order"), [""]);

    assert.deepEqual(await queue.work(), ["was-placed", "was-paid"]);
    await queue.erase();
    assert.equal(queue.serversWith("was-paid"), 0);
    assert.equal(await queue.status(), "nothing is waiting");
  }));

for (const isKept of [false, true]) {
  test(`a dead letter${isKept ? " that retention has passed" : ""} postpones only its own key`, () =>
    simulated(2, 3, async (world) => {
      const retention = isKept && { retentionAge: { seconds: 3n } };
      const queue = await createQueue(world, { ...QUICK, ...retention });
      await queue.append(["ann=bad-of-ann", "carl=finished"]);
      await queue.work();
      const firstOffset = async () => (await world.rpc.topics.getTopic(TOPIC)).status?.firstOffset;
      await world.until(async () => !isKept || (await firstOffset()) !== 0n);
      const ofAnn = { ...TOPIC, key: Buffer.from("ann"), validateOnly: true };
      assert.equal((await world.rpc.log.deleteKeys(ofAnn)).keyCount, 1n);
      await queue.append(["ann", "bob=of-bob", "bob"]);
      await queue.work();
      await world.until(() => queue.serversWith("of-bob") === 0);
      await world.sleep(10_000);
      assert.match(await queue.status(), /job 0-0 of group billing/);
      const { records } = await world.rpc.groups.listAside({ ...GROUP, includeRecords: true });
      assert.deepEqual(
        records.map(({ record }) => text(record?.record?.value)),
        ["bad-of-ann"],
      );

      await world.rpc.groups.skipAside({ ...GROUP, offsets: [0n] });
      await queue.work();
      await world.until(() => queue.serversWith("bad-of-ann") === 0);
    }));
}

test("a delayed job that was due before its key was deleted still runs, also without its original", () =>
  simulated(3, 3, async (world) => {
    const queue = await createQueue(world, { ...QUICK, retentionAge: { seconds: 1n } });
    await queue.append(["ann=reminder"], 4n);
    await world.sleep(10_000);
    await queue.append(["ann"]);
    await world.sleep(10_000);
    assert.match(await queue.status(), /job 0-0 of group billing/);
    assert.deepEqual(await queue.work(), ["reminder"]);
  }));

test("a canceled job, and a group that does not hold retention, postpone nothing", () =>
  simulated(4, 3, async (world) => {
    const queue = await createQueue(world, {}, false);
    await world.rpc.groups.createGroup({ ...GROUP, group: "holder" });
    await queue.append(["bob=waits", "ann=of-ann", "ann"]);
    await world.rpc.groups.cancelJob({ ...GROUP, group: "holder", offset: 1n });
    await queue.erase();
    assert.equal(queue.serversWith("of-ann"), 0);
  }));

test("with more held tombstones than the state lists, the later ones wait too", () =>
  simulated(5, 3, async (world) => {
    const queue = await createQueue(world, QUICK);
    const count = POSTPONED_TOMBSTONES_MAX + 2;
    const keys = Array.from({ length: count }, (_, at) => `k${at}`);
    for (const part of [keys.slice(0, 500), keys.slice(500)]) {
      await queue.append(part.map((key) => `${key}=secret`));
      await queue.append(part);
    }
    await world.sleep(5_000);
    assert.match(await queue.status(), new RegExp(`^${count} tombstones wait, .*job 0-0 of`));
    const { records } = await world.rpc.log.consume({ ...TOPIC, maxRecords: 5_000 });
    assert.equal(records.filter(({ record }) => !record?.deletion).length, count);
    await world.rpc.groups.deleteGroup(GROUP);
    await world.until(() => queue.serversWith("secret") === 0);
  }));

test("compaction waits for the jobs of a group that holds retention", () =>
  simulated(6, 3, async (world) => {
    const compaction = { compaction: true, conflictWindowRecords: 1 };
    const queue = await createQueue(world, { ...QUICK, ...compaction });
    await queue.append(["order=placed", "order=paid", "order=shipped", "other=last"]);
    await world.sleep(10_000);
    assert.deepEqual(await queue.work(), ["placed", "paid", "shipped", "last"]);
    await world.until(async () => (await queue.readKey("order")).length === 1);
  }));

for (const eraseDeletedKeys of [undefined, true]) {
  test(`turning erasure off undoes no deletion (${eraseDeletedKeys ? "on" : "auto"})`, () =>
    simulated(7, 3, async (world) => {
      const { topics } = world.rpc;
      const queue = await createQueue(world, { eraseDeletedKeys }, false);
      await queue.append(["ann=of-ann", "bob=of-bob", "ann"]);
      await topics.updateTopic({ ...TOPIC, settings: { eraseDeletedKeys: false } });
      await queue.append(["bob"]);
      await restartAll(world);
      const read = () => Promise.all(["ann", "bob"].map(queue.readKey));
      assert.deepEqual(await read(), [[""], ["of-bob", ""]]);

      await topics.updateTopic({ ...TOPIC, settings: QUICK });
      await world.until(() => queue.serversWith("of-ann") === 0);
      await world.until(async () => (await queue.status()) === "");
      assert.deepEqual(await read(), [[""], ["of-bob", ""]]);
    }));
}
