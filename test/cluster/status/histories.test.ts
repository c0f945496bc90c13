// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { HISTORY_LENGTH } from "../../../src/cluster/cluster-view.ts";
import type { LocalNode } from "../../../src/cluster/local-node.ts";
import type { NodeView } from "../../../src/cluster/node-view.ts";
import { LoadMeter } from "../../../src/cluster/status/load.ts";
import { LoadHistory } from "../../../src/cluster/status/load-history.ts";
import { Recent } from "../../../src/cluster/status/recent.ts";
import { PartitionUsage } from "../../../src/topics/records/usage.ts";
import { Several } from "../../support/simulated/cluster.ts";

test("a history is bounded, and an interval without a sample is unknown", () => {
  const recent = new Recent<number>();
  assert.deepEqual(recent.upTo(7), []);
  recent.add(7, 1);
  recent.add(9, 0);
  assert.deepEqual(recent.upTo(9), [1, undefined, 0]);
  assert.deepEqual(recent.upTo(10), [1, undefined, 0]);
  assert.deepEqual(recent.upTo(11), [1, undefined, 0, undefined]);
  for (let interval = 10; interval <= 500; interval += 1) recent.add(interval, interval);
  assert.deepEqual([recent.upTo(500).length, recent.upTo(500).at(-1)], [HISTORY_LENGTH, 500]);
  assert.deepEqual(recent.upTo(10_000), []);
});

test("any server has the load of all, and it is unknown for the time that a lost server served", async () => {
  const cluster = await Several.three();
  for (const topic of ["busy", "idle"]) await cluster.create(topic);
  await cluster.clock.advance(30_000);
  for (let batch = 0; batch < 10; batch += 1) await cluster.append("busy", `${batch}`);
  await cluster.clock.advance(15_000);
  const appended = async (server: string, topic: string) => {
    const history = await cluster.run(cluster.node(server).cluster.histories.load(topic));
    return history.map((rates) => rates?.appendedRecords);
  };
  for (const server of ["a", "b", "c"]) {
    for (const topic of ["", "busy"]) {
      const rates = (await appended(server, topic)).slice(-6);
      const sum = rates.reduce<number>((total, rate) => total + (rate ?? Number.NaN), 0);
      // Ten records in one or two intervals of 4 to 6 seconds.
      assert.ok(sum > 1.5 && sum < 2.6, `${server} has ${rates} for "${topic}"`);
    }
    assert.deepEqual((await appended(server, "idle")).slice(-6), Array(6).fill(0));
  }
  await assert.rejects(appended("a", "none"), { reason: "TOPIC_NOT_FOUND" });

  cluster.kill("c");
  await cluster.clock.advance(30_000);
  const rates = await appended("a", "");
  assert.deepEqual(rates.slice(-2), [0, 0]);
  assert.deepEqual(new Set(rates.slice(-12, -7)), new Set([undefined]));
});

test("the leader has the lag of a group, and a new group of that name does not inherit it", async () => {
  const cluster = await Several.three();
  await cluster.create("orders");
  await cluster.clock.advance(30_000);
  const { node } = await cluster.leads("orders");
  const { groups, info } = node.topics.topic("orders");
  const lags = () => [...new Set(node.cluster.histories.lag(info.id, "billing"))];
  await cluster.run(groups.create("billing", 0, {}));
  await cluster.clock.advance(6_000);
  await cluster.append("orders", "one");
  await cluster.clock.advance(6_000);
  assert.deepEqual(lags(), [0, 1]);
  await cluster.run(groups.delete("billing"));
  await cluster.run(groups.create("billing", 0, {}));
  await cluster.clock.advance(6_000);
  assert.deepEqual(lags(), [1]);
});

test("a topic that is left out for busier ones has an unknown load, not none", () => {
  let nowMs = 0;
  const usage = new PartitionUsage();
  const topics = Array.from({ length: 101 }, (_, at) => {
    return { entry: { id: at + 1 }, handle: { usage: new PartitionUsage(usage) } };
  });
  const clock = { monotonicMs: () => nowMs };
  const parts = { clock, usage, replicas: { list: () => topics } };
  const node = {
    ...parts,
    catalogue: { state: { byId: () => undefined, partitionedById: () => undefined } },
  } as unknown as LocalNode;
  const meter = new LoadMeter(node, () => 0);
  const history = new LoadHistory(node, { members: () => [] } as unknown as NodeView, meter);
  for (const used of [topics, []]) {
    for (const { entry, handle } of used) handle.usage.appended(5 * entry.id, 1, 0.001);
    nowMs += 5_000;
    meter.sample();
    history.sample();
  }
  const appended = (topicId: number) => history.here(topicId).map((one) => one?.appendedRecords);
  assert.deepEqual(appended(1), [undefined, 0]);
  assert.deepEqual(appended(2), [2, 0]);
});
