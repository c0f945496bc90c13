// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import type { LogRecord } from "proglog";
import { partitionOfKey } from "../../../src/base/partitions.ts";
import { GroupOrder, Outcome } from "../../../src/gen/proglog/v1/group_service_pb.ts";
import { isRunning } from "../../../src/testing/sim-machine.ts";
import { GOOD_LINK } from "../../../src/testing/sim-network.ts";
import { COUNT, failsWith, keyIn, keysIn, NAMES, simulated } from "./partitioned-clients.ts";

// Goal: a consumer group treats a partitioned topic as one. Method: three whole servers in simulated time, with the
// client library as the workers, and the generated client for everything that the library would hide.

test("a request is refused where its response or its effect would be wrong", () =>
  simulated(1, 3, async ({ rpc: { groups } }) => {
    const total = { ...NAMES, settings: { order: GroupOrder.TOTAL } };
    await failsWith(groups.createGroup(total), "SETTING_INVALID", /total order.*6 partitions/);
    await failsWith(groups.createGroup({ ...NAMES, topic: "events~1" }), "FIELD_INVALID");
    await failsWith(groups.getGroup(NAMES), "GROUP_NOT_FOUND", /topic "events":/);
    await failsWith(
      groups.findReadyPartitions({ ...NAMES, wait: { seconds: 60n } }),
      "GROUP_NOT_FOUND",
    );
    await groups.createGroup(NAMES);
    await failsWith(groups.createGroup(NAMES), "GROUP_EXISTS", /topic "events":/);
    for (const call of [
      () => groups.receive({ ...NAMES, member: "m", onePartition: true }),
      () => groups.moveGroup({ ...NAMES, start: { case: "offset", value: 0n } }),
      () => groups.moveGroup({ ...NAMES, start: { case: "lastRecords", value: 1n } }),
      () => groups.retryAside({ ...NAMES, offsets: [0n] }),
      () => groups.skipAside({ ...NAMES, offsets: [0n] }),
    ])
      await failsWith(call(), "PARTITION_REQUIRED");
    await failsWith(groups.deleteGroup({ ...NAMES, topic: "events~1" }), "FIELD_INVALID");
    await failsWith(groups.findReadyPartitions({ ...NAMES, partitions: [COUNT] }), "FIELD_INVALID");
    await failsWith(groups.findReadyPartitions({ ...NAMES, topicId: 99_999n }), "TOPIC_REPLACED");
    await failsWith(groups.findReadyPartitions({ ...NAMES, topic: "none" }), "TOPIC_NOT_FOUND");
  }));

test("a partition is ready after each event that frees records, and not after an empty Receive", () =>
  simulated(2, 3, async (world) => {
    const { groups, topics, cluster, log } = world.rpc;
    await groups.createGroup({ ...NAMES, settings: { lease: { seconds: 5n } } });
    for (const partition of [0, 1]) {
      const names = { ...NAMES, topic: `events~${partition}`, member: "m" };
      const receive = () => groups.receive({ ...names, maxRecords: 1 });
      const settleAs = ({ deliveryId }: { deliveryId: bigint }, offset: bigint, outcome: Outcome) =>
        groups.settle({ ...names, settlements: [{ deliveryId, offsets: [offset], outcome }] });
      /** Returns the delivery that `event` has made possible. */
      const wakes = async (event: () => Promise<unknown>) => {
        assert.deepEqual((await receive()).records, []);
        assert.deepEqual(await world.ready(), []);
        const waiting = world.ready(60n);
        await world.sleep(100);
        await event();
        assert.deepEqual(await waiting, [partition]);
        const delivery = await receive();
        assert.equal(delivery.records.length, 1);
        return delivery;
      };
      const key = keyIn(partition);
      const first = await wakes(() => world.produce([key, key]));
      await wakes(() => settleAs(first, 0n, Outcome.DONE));
      const afterLease = await wakes(async () => {});
      await settleAs(afterLease, 1n, Outcome.FAILED);
      await settleAs(await wakes(async () => {}), 1n, Outcome.DONE);
      const moved = await wakes(() =>
        groups.moveGroup({ ...names, start: { case: "offset", value: 1n } }),
      );
      await settleAs(moved, 1n, Outcome.DONE);
      const afterTransfer = await wakes(async () => {
        await cluster.transferLeadership({ topic: names.topic });
        await world.produce([key]);
      });
      await settleAs(afterTransfer, 2n, Outcome.DONE);
      const recordOptions = [{ due: { case: "delay", value: { seconds: 2n } } } as const];
      await log.produce({ topic: "events", records: [{ key: Buffer.from(key) }], recordOptions });
      await settleAs(await wakes(async () => {}), 4n, Outcome.DONE);
    }
    const waiting = failsWith(world.ready(60n), "TOPIC_NOT_FOUND");
    await world.sleep(100);
    await topics.deleteTopic({ topic: "events" });
    await waiting;
  }));

test("workers with a grant on the group handle all records in order per key while leaders are killed", () =>
  simulated(3, 3, async (world) => {
    await world.admin.createGroup("events", "g", { lease: "5s" });
    const grants = [{ actions: ["work"], topic: "events", group: "g" }] as const;
    const { secret } = await world.admin.createToken("worker", { grants });
    const [keys, rounds] = [Array.from({ length: COUNT }, (_, at) => keysIn(at).slice(0, 2)), 8];
    for (let round = 0; round < rounds; round += 1)
      await Promise.all(keys.map((own) => world.produce(own, `${round}`)));
    const handled = new Map<string, number>();
    const wrong: string[] = [];
    const handle = async (record: LogRecord, attempt: number) => {
      const [key, round] = [Buffer.from(record.key).toString(), record.json<number>()];
      const count = handled.get(key) ?? 0;
      // A record may be delivered again, but none may overtake an earlier one.
      if (round > count || record.partition !== partitionOfKey(record.key, COUNT))
        wrong.push(`${key}=${round}`);
      await world.sleep(600);
      if (round === 3 && attempt === 1) throw new Error("The handler fails");
      handled.set(key, Math.max(count, round + 1));
    };
    for (const concurrency of [1, 2, 4]) world.work(handle, { concurrency }, secret);
    await world.sleep(1_000);
    for (const machine of world.cluster.machines) {
      machine.kill();
      await world.sleep(2_000);
      machine.start();
      await world.until(() => isRunning(machine));
    }
    await world.until(async () => (await world.admin.getGroup("events", "g")).lag === 0);
    assert.deepEqual(wrong, []);
    assert.deepEqual([...handled.values()], Array(keys.flat().length).fill(rounds));
  }));

test("idle workers make no calls, and one record does not wake all of them", () =>
  simulated(7, 3, async (world) => {
    await world.admin.createGroup("events", "g");
    const [workerCount, recordCount] = [18, 12];
    let handled = 0;
    for (let count = 0; count < workerCount; count += 1)
      world.work(() => (handled += 1), { concurrency: 3 });
    await world.sleep(1_000);
    world.workerCalls = 0;
    await world.sleep(1_000);
    assert.equal(world.workerCalls, 0);
    for (let count = 0; count < recordCount; count += 1) {
      await world.produce([keyIn(count % COUNT)]);
      await world.sleep(100);
      assert.equal(handled, count + 1);
    }
    assert.ok(world.workerCalls < (recordCount * workerCount) / 2, `${world.workerCalls} calls`);
  }));

for (const concurrency of [1, 5]) {
  test(`a flooded partition uses all ${concurrency} slots, and the others do not wait for its backlog`, () =>
    simulated(4, 3, async (world) => {
      for (let round = 0; round < 20; round += 1) await world.produce(keysIn(0));
      let [flooded, atWork, atWorkMax] = [0, 0, 0];
      const served = new Set<number | undefined>();
      const handle = async ({ partition }: LogRecord) => {
        atWork += 1;
        atWorkMax = Math.max(atWorkMax, atWork);
        await world.sleep(100);
        atWork -= 1;
        if (partition === 0) flooded += 1;
        else served.add(partition);
      };
      await world.admin.createGroup("events", "g");
      world.work(handle, { concurrency });
      await world.until(() => flooded > 10);
      assert.equal(atWorkMax, concurrency);
      const before = flooded;
      await Promise.all([1, 2, 3, 4, 5].map((partition) => world.produce([keyIn(partition)])));
      await world.until(() => served.size === COUNT - 1);
      assert.ok(flooded - before <= 10 * concurrency, `${flooded - before} records came first`);
      assert.equal(atWorkMax, concurrency);
    }));
}

test("a partition without a leader is named, holds up no other, and is completed by a repeated change", () =>
  simulated(5, 1, async (world) => {
    const { admin, rpc } = world;
    await admin.createGroup("events", "g");
    const partitions = Array.from({ length: COUNT }, (_, at) => at);
    for (const partition of partitions) await world.produce([keyIn(partition)]);
    const leader = world.leaderOf(0);
    const lost = partitions.filter((partition) => world.leaderOf(partition) === leader);
    const others = partitions.filter((partition) => !lost.includes(partition));
    leader.kill();
    await world.sleep(5_000);

    const group = await admin.getGroup("events", "g");
    const unknown = group.partitions?.filter(({ progress }) => progress === undefined);
    assert.deepEqual(
      unknown?.map(({ partition }) => partition),
      lost,
    );
    assert.deepEqual(
      [group.lag, group.isIncomplete, group.blockedRecords],
      [others.length, true, undefined],
    );
    await failsWith(rpc.groups.listAside(NAMES), "NO_QUORUM", /events~0/);
    const late = { ...NAMES, group: "late" };
    await failsWith(rpc.groups.createGroup(late), "NO_QUORUM", /except partitions? 0/);

    const handled: (number | undefined)[] = [];
    const named = new Set<number>();
    world.work(({ partition }) => handled.push(partition), {
      onUnavailable: (one) => named.add(one),
    });
    await world.until(() => handled.length === others.length && named.size === lost.length);
    assert.deepEqual([handled.toSorted(), [...named]], [others, lost]);
    leader.start();
    await world.until(() => handled.length === COUNT);
    await world.sleep(3_000);

    const [, listed] = await admin.listGroups("events");
    assert.deepEqual(
      listed?.partitions?.flatMap((one) => (one.isMissing ? [one.partition] : [])),
      lost,
    );
    await assert.rejects(
      world.log
        .topic("events")
        .group("late")
        .run(() => {}),
      /"events~0"/,
    );
    await rpc.groups.createGroup(late);
    assert.equal((await admin.getGroup("events", "late")).isIncomplete, false);
  }));

test("a worker reports a slow leader only if it stays slow, and not as a missing one", () =>
  simulated(7, 1, async (world) => {
    const { network } = world.cluster;
    await world.admin.createGroup("events", "g");
    for (let partition = 0; partition < COUNT; partition += 1)
      await world.produce(keysIn(partition));
    const reports: string[] = [];
    world.work(() => world.sleep(100), { onUnavailable: (_, error) => reports.push(error) });
    const slowDown = async (durationMs: number) => {
      const link = { ...GOOD_LINK, latencyMsMin: 200, latencyMsMax: 200 };
      for (const from of world.cluster.machines)
        for (const to of world.cluster.machines) network.setLink(from.name, to.name, link);
      await world.sleep(durationMs);
      network.heal();
      await world.sleep(1_000);
    };
    await world.sleep(1_000);
    await slowDown(1_000);
    assert.deepEqual(reports, []);
    await slowDown(4_000);
    assert.match(reports[0] ?? "", /"events~\d": its leader has not responded within/);
  }));

test("a worker that stops does not wait for a partition without a leader", () =>
  simulated(8, 1, async (world) => {
    await world.admin.createGroup("events", "g");
    await world.produce(keysIn(0));
    const leader = world.leaderOf(0);
    let isReported = false;
    const handle = () => {
      if (isRunning(leader)) leader.kill();
    };
    world.work(handle, { concurrency: 2, onUnavailable: () => (isReported = true) });
    await world.until(() => isReported);
    world.workerCalls = 0;
    await world.stopWorkers();
    assert.equal(world.workerCalls, 0);
  }));

test("lag, seeking and dead letters are available for the topic and for each partition", () =>
  simulated(6, 3, async (world) => {
    const { admin, rpc } = world;
    for (const name of ["g", "h", "i"]) await admin.createGroup("events", name, { maxAttempts: 1 });
    for (const partition of [1, 2, 5]) await world.produce(keysIn(partition).slice(0, 3), "bad");
    const lags = async () => {
      const { lag, partitions = [] } = await admin.getGroup("events", "h");
      return [lag, ...partitions.map(({ progress }) => progress?.lag)];
    };
    assert.deepEqual(await lags(), [9, 0, 3, 3, 0, 0, 3]);
    await world.sleep(6_000);
    const { lagHistory } = await rpc.groups.getGroup({ ...NAMES, includeLagHistory: true });
    assert.equal(lagHistory?.samples.at(-1)?.lagRecords, 9n);
    assert.deepEqual(await admin.seekGroup("events", "h", "end"), {
      offset: undefined,
      skippedRecords: 9,
    });
    assert.equal((await admin.seekGroup("events", "h", 1, { partition: 2 })).offset, 1);
    assert.deepEqual(await lags(), [2, 0, 0, 2, 0, 0, 0]);
    await admin.seekGroup("events", "h", new Date(1));
    assert.deepEqual(await lags(), [9, 0, 3, 3, 0, 0, 3]);
    await admin.updateGroup("events", "h", { maxAttempts: 7 });
    assert.equal((await admin.getGroup("events~4", "h")).settings.maxAttempts, 7);
    const first = await rpc.groups.listGroups({ ...NAMES, pageSize: 2 });
    const rest = await rpc.groups.listGroups({ ...NAMES, pageToken: first.nextPageToken });
    assert.deepEqual(
      [first, rest].map(({ groups }) => groups.map(({ name }) => name)),
      [["g", "h"], ["i"]],
    );
    await admin.deleteGroup("events", "i");
    await assert.rejects(admin.getGroup("events~5", "i"), { reason: "GROUP_NOT_FOUND" });

    world.work(() => Promise.reject(new Error("The handler fails")));
    await world.until(async () => (await admin.getGroup("events", "g")).deadLetters === 9);
    await world.stopWorkers();
    const paged: string[] = [];
    for (let pageToken: string | undefined; pageToken !== "";) {
      const page = await rpc.groups.listAside({
        ...NAMES,
        pageSize: 2,
        pageToken: pageToken ?? "",
      });
      paged.push(page.records.map(({ partition, offset }) => `${partition}:${offset}`).join(" "));
      pageToken = page.nextPageToken;
    }
    assert.deepEqual(paged, ["1:0 1:1", "1:2 2:0", "2:1 2:2", "5:0 5:1", "5:2"]);
    assert.deepEqual(await admin.listDeadLetters("events", "g", { partition: 0 }), []);
    const letters = await admin.listDeadLetters("events", "g");
    assert.deepEqual([letters[3]?.partition, letters[3]?.record?.text()], [2, "bad"]);
    assert.equal(await admin.skipDeadLetters("events", "g", letters.slice(2, 4)), 2);
    assert.equal(await admin.skipDeadLetters("events~1", "g", "all"), 2);
    assert.equal(await admin.retryDeadLetters("events", "g", "all"), 5);
  }));
