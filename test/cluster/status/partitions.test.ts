// @runtimes bun node

// Goal: the status, the load and the metrics show a partitioned topic as one, and name a partition that has a problem.
import assert from "node:assert/strict";
import { test } from "node:test";
import { TopicMetrics } from "../../../src/cluster/status/metrics.ts";
import { CounterSums } from "../../../src/cluster/status/partition-sums.ts";
import { Several } from "../../support/simulated/cluster.ts";

test("the load, its history and the metrics of a topic add up its partitions", async () => {
  const cluster = new Several();
  await cluster.start("a");
  await cluster.create("events", { partitions: 3 });
  const { cluster: view, topics } = cluster.node("a");
  for (const partition of [0, 1, 2]) {
    await cluster.leads(`events~${partition}`);
    await cluster.run(
      topics.topic(`events~${partition}`).groups.create("g", 0, { deadLettersMax: 2 }),
    );
  }
  await cluster.clock.advance(10_000);
  await cluster.append("events~0", "a");
  await cluster.append("events~2", "b", "c");

  const { reports } = await cluster.run(view.survey());
  const loads = [...reports.values()].flatMap(({ load }) => load?.topics ?? []);
  assert.deepEqual(
    loads.map(({ topic, rates }) => [topic, (rates.appendedRecords / rates.appends).toFixed(6)]),
    [["events", "1.500000"]],
  );

  await cluster.clock.advance(15_000);
  const appended = async (topic: string) => {
    const history = await cluster.run(view.histories.load(topic));
    return history.reduce((sum, rates) => sum + (rates?.appendedRecords ?? 0), 0);
  };
  const one = await appended("events~0");
  assert.ok(one > 0);
  assert.equal(Math.round((await appended("events")) / one), 3);
  assert.equal(await appended("events~1"), 0);

  const metrics = new TopicMetrics(() => cluster.server("a").opened, ["events"], 0, cluster.clock);
  const readings = metrics.read();
  assert.ok(readings.every(({ labels }) => labels?.["topic"] === "events"));
  const valuesOf = (name: string) =>
    readings.filter((reading) => reading.name === `proglog_${name}`).map(({ value }) => value);
  assert.deepEqual(valuesOf("topic_append_records_total"), [3]);
  assert.deepEqual(valuesOf("topic_led_partitions"), [3]);
  assert.deepEqual(valuesOf("group_lag_records"), [3]);
  assert.deepEqual(valuesOf("group_lag_seconds"), [], "the age of two partitions is not known yet");
});

test("the status counts a topic once, and names its partitions that have a problem", async () => {
  const cluster = await Several.three();
  await cluster.create("events", { partitions: 12 });
  await cluster.until(() => cluster.isReplicated("events~11"));
  const { cluster: view } = cluster.node("a");
  const all = view.replicas({ topic: "events" });
  const [before, last] = [all.slice(0, 7), all[6]];
  assert.ok(last !== undefined && all.length === 36 && last.topic === "events~2");
  assert.deepEqual([...before, ...view.replicas({ topic: "events", after: last })], all);

  for (const name of ["b", "c"]) cluster.kill(name);
  await cluster.clock.advance(20_000);
  const { status, problems } = await cluster.run(view.survey());
  assert.deepEqual([status.topics, status.topicsLeaderless], [2, 2]);
  assert.deepEqual([status.partitions, status.partitionsLeaderless], [13, 13]);
  assert.match(
    problems[0]?.message ?? "",
    /^13 partitions \(default, events~0, .* 8 more\) have no/,
  );
});

test("a sum of counters neither falls nor jumps when partitions move", () => {
  const sums = new CounterSums();
  const read = (parts: Record<number, number>) => {
    sums.begin();
    return sums.sum("s", new Map(Object.entries(parts).map(([id, value]) => [Number(id), value])));
  };
  assert.equal(read({ 1: 5, 2: 10 }), 15);
  assert.equal(read({ 1: 6 }), 16, "one has left");
  assert.equal(read({ 1: 6, 3: 100 }), 16, "one has come");
  assert.equal(read({ 1: 2, 3: 101 }), 19, "one has begun again");
});

test("a topic whose only replica is down is reported as leaderless", async () => {
  const cluster = await Several.three();
  await cluster.create("alone", { replicationFactor: 1 });
  const { name } = await cluster.leads("alone");
  cluster.kill(name);
  await cluster.clock.advance(20_000);
  const { cluster: view } = cluster.node(name === "a" ? "b" : "a");
  assert.equal((await cluster.run(view.survey())).status.topicsLeaderless, 1);
});
