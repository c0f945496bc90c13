// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { Code, ConnectError } from "@connectrpc/connect";
import { Partitioning } from "../../../src/gen/proglog/v1/topic_service_pb.ts";
import { simulated } from "./partitioned-clients.ts";
import { runProduct } from "./product/run.ts";

test("clients and the archive follow topics that grow under faults", async () => {
  const { violations, counts } = await runProduct(2, { isGrowthOnly: true });
  assert.deepEqual(violations, [], "To repeat the run: npm run suite -- sim --growth --seed 2");
  assert.ok(counts.has("topic grown") && counts.has("grown topic restored"));
});

test("settings and consumer groups that change while a topic grows reach all partitions", () =>
  simulated(1, 3, async (world) => {
    const { admin, rpc } = world;
    const whole = { topic: "growing" };
    const { topic } = whole;
    await admin.createTopic(topic);
    await admin.getTopic(topic);
    for (const total of [2, 3]) {
      const growing = admin.addPartitions(topic, total, { partitioning: "client" });
      const changes = Array.from({ length: 12 }, async (_, at) => {
        await world.sleep(2 * at);
        await rpc.groups.createGroup({ ...whole, group: `g${total}-${at}` });
      });
      await world.sleep(8);
      await Promise.all([
        growing,
        ...changes,
        admin.updateTopic(topic, { maxRecordBytes: 1_024 * total }),
      ]);
      const { partitions } = await rpc.topics.getTopic(whole);
      assert.deepEqual(
        partitions.map(({ settingsDiffer }) => settingsDiffer),
        Array(total).fill(false),
      );
      const { groups } = await rpc.groups.listGroups(whole);
      assert.deepEqual(
        groups.filter(({ incomplete }) => incomplete).map(({ name }) => name),
        [],
      );
    }
  }));

for (const [name, totals] of [
  ["from one partition", [1, 4]],
  ["several times", [2, 3, 4, 5, 6, 7, 8]],
] as const) {
  test(`each creation and deletion of a consumer group succeeds while its topic grows ${name}`, () =>
    simulated(1, 3, async (world) => {
      const { admin, rpc, cluster } = world;
      const [partitions, ...later] = totals;
      const failures: string[] = [];
      // In each round, another server learns of the growth late.
      for (let round = 0; round < 9; round += 1) {
        const whole = { topic: `growing-${round}` };
        const { topic } = whole;
        await admin.createTopic(topic, {
          partitions,
          ...(partitions > 1 && { partitioning: "client" }),
        });
        for (let at = 0; at < 12; at += 1)
          await rpc.groups.createGroup({ ...whole, group: `old-${at}` });
        for (const [at, machine] of cluster.machines.entries())
          machine.slowness = at === round % 3 ? 20 : 1;
        const growing = (async () => {
          for (const total of later)
            await admin.addPartitions(topic, total, { partitioning: "client" });
        })();
        const changes = Array.from({ length: 12 }, async (_, at) => {
          await world.sleep(8 * at);
          await Promise.all([
            rpc.groups.createGroup({ ...whole, group: `new-${at}` }),
            rpc.groups.deleteGroup({ topic, group: `old-${at}` }),
          ]).catch((error) => failures.push(String(error)));
        });
        await Promise.all([growing, ...changes]);
        assert.deepEqual(failures, []);
        const { groups } = await rpc.groups.listGroups(whole);
        assert.deepEqual(
          groups.map((group) => [group.name.slice(0, 3), group.incomplete]),
          Array(12).fill(["new", false]),
        );
      }
    }));
}

// Clients continue with the partition that a response names, and would then never learn of the others.
test("a read that began before its topic grew names no partition", () =>
  simulated(1, 3, async (world) => {
    const { admin, log, rpc } = world;
    const topic = "growing";
    await admin.createTopic(topic);
    const reading = rpc.log.consume({ topic, wait: { seconds: 30n } }, { timeoutMs: 60_000 });
    await world.sleep(1_000);
    await admin.addPartitions(topic, 2, { partitioning: "client" });
    await log.topic(topic).append("new", { partition: 0 });
    const { records, partition } = await reading;
    assert.deepEqual([records.length, partition], [1, undefined]);
  }));

// Every instance of an application may do this when it starts. On these disks, the requests would time out if they ran in turn.
test("many simultaneous requests to add partitions get their result, and no error about a leader", () =>
  simulated(1, 3, async ({ admin, rpc, cluster }) => {
    await admin.createTopic("growing");
    await admin.createTopic("by-key", { partitions: 2 });
    for (const machine of cluster.machines) machine.slowness = 50;
    const outcomesOf = async (topic: string, partitions: number) => {
      const request = { topic, partitions, partitioning: Partitioning.CLIENT };
      const outcomes = Array.from({ length: 100 }, () =>
        rpc.topics.addPartitions(request).then(
          () => "ok",
          (error) => Code[ConnectError.from(error).code],
        ),
      );
      return [...new Set(await Promise.all(outcomes))];
    };
    assert.deepEqual(await outcomesOf("growing", 4), ["ok"]);
    assert.deepEqual(await outcomesOf("growing", 4), ["ok"]);
    assert.deepEqual(await outcomesOf("growing", 3), ["InvalidArgument"]);
    assert.deepEqual(await outcomesOf("by-key", 3), ["InvalidArgument"]);
  }));
