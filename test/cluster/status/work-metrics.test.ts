// @tiers ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import { Histogram, type MetricSource } from "../../../src/base/environment.ts";
import { nodeMetrics, TopicMetrics } from "../../../src/cluster/status/metrics.ts";
import { OUTCOME_DEAD_LETTER, OUTCOME_DONE } from "../../../src/topics/groups/commands.ts";
import { keyed } from "../../support/keyed-records.ts";
import { Several } from "../../support/simulated/cluster.ts";

/** By name and labels; of histograms how many values they have. */
function read(source: MetricSource): ReadonlyMap<string, number> {
  return new Map(
    source.read().map(({ name, value, labels = {} }) => {
      assert.ok(Object.hasOwn(source.table, name), name);
      const count = value instanceof Histogram ? value.count : value;
      return [[name, ...Object.values(labels)].join(" "), count];
    }),
  );
}

test("a leader counts what it acknowledges, each replica what it applies, and who is behind is seen", async () => {
  const cluster = await Several.three();
  const leader = await cluster.leads("default");
  const others = cluster.running().filter((server) => server !== leader);
  await cluster.append("default", "one", "two");
  await cluster.append("default", "three");
  await cluster.clock.advance(1_000);
  const work = (server = leader) => read(nodeMetrics(() => server.opened));
  assert.equal(work().get("proglog_log_append_batches_total"), 2);
  assert.equal(work().get("proglog_log_append_records_total"), 3);
  assert.equal(
    work().get("proglog_journal_sync_duration_seconds"),
    leader.node.work.journal.written.flushes,
  );
  for (const server of others) {
    const found = work(server);
    assert.equal(found.get("proglog_log_append_records_total"), 0, "only leaders acknowledge");
    assert.equal(found.get("proglog_raft_apply_lag_entries"), 0);
    assert.ok((found.get("proglog_raft_entries_applied_total") ?? 0) >= 2);
    assert.ok((found.get("proglog_log_size_bytes") ?? 0) > 0);
  }
  const [gone] = others;
  const lag = `proglog_raft_peer_lag_entries ${gone?.id}`;
  assert.equal(work().get(lag), 0);
  cluster.kill(gone?.name ?? "");
  for (const value of ["a", "b", "c"]) await cluster.append("default", value);
  assert.equal(work().get(lag), 3);
});

test("topics have series of their own when they are named, or among the busiest", async () => {
  const cluster = new Several();
  await cluster.start("a");
  for (const name of ["busy", "named", "quiet"]) await cluster.create(name);
  const node = () => cluster.server("a").opened;
  const metrics = new TopicMetrics(node, ["named", "unknown"], 1, cluster.clock);
  const topics = () => {
    const found = metrics.read().map(({ labels }) => labels?.["topic"]);
    return [...new Set(found)].sort();
  };
  await cluster.append("busy", "one");
  assert.deepEqual(topics(), ["busy", "named"]);
  assert.equal(read(metrics).get("proglog_topic_append_records_total busy"), 1);
  // What was busy an hour ago is not any more.
  await cluster.clock.advance(3_600_000);
  await cluster.append("quiet", "x");
  assert.deepEqual(topics(), ["named", "quiet"]);
  assert.deepEqual(new TopicMetrics(node, [], 0, cluster.clock).read(), []);
});

test("metrics of a group say how long records have waited for a member, and when it is to stop", async () => {
  const cluster = new Several();
  await cluster.start("a");
  await cluster.create("jobs");
  const { groups } = cluster.node("a").topics.topic("jobs");
  await cluster.run(groups.create("g", 0, { deadLettersMax: 2 }));
  await cluster.append("jobs", "poison", "next", "last");
  const metrics = new TopicMetrics(() => cluster.server("a").opened, [], 1, cluster.clock);
  /** Append times are read from the topic, and are there at the next reading. */
  const look = async () => {
    metrics.read();
    await cluster.clock.advance(0);
    const found = read(metrics);
    const of = (name: string) => found.get(`proglog_group_${name} jobs g`);
    const ages = [of("oldest_open_age_seconds"), of("lag_seconds")].map((age) =>
      Math.floor(age ?? -1),
    );
    return [...ages, of("lag_records"), of("aside_records"), of("aside_records_max")];
  };
  const member = { group: "g", member: "m", sequence: 0 };
  const take = async (outcome: number) => {
    const call = { ...member, settlements: [], recordsMax: 1, bytesMax: 1_000, waitMs: 0 };
    const { received } = await cluster.run(
      groups.receive(call, new AbortSource(), new AbortController().signal),
    );
    const { deliveryId = 0, offsets = [] } = received.delivered ?? {};
    const settlement = { deliveryId, offsets, outcome, delayMs: undefined, reason: "" };
    await cluster.run(groups.settle({ ...member, settlements: [settlement] }));
  };
  await cluster.clock.advance(60_000);
  assert.deepEqual(await look(), [60, 60, 3, 0, 2], "no member runs");
  await take(OUTCOME_DEAD_LETTER);
  await cluster.clock.advance(60_000);
  assert.deepEqual(await look(), [120, 120, 2, 1, 2]);
  await take(OUTCOME_DONE);
  await take(OUTCOME_DONE);
  assert.deepEqual(await look(), [120, 0, 0, 1, 2], "only the record that is set aside is old");
  const blocked = () => read(metrics).get("proglog_group_blocked_records jobs g");
  assert.equal(blocked(), 0);
  const records = ["poison", "second", "third"].map((value) => keyed("key", value));
  await cluster.run(cluster.node("a").topics.topic("jobs").produce({ records }));
  await cluster.run(groups.update("g", { deadLettersMax: 3 }, []));
  await take(OUTCOME_DEAD_LETTER);
  const idle = { ...member, settlements: [], recordsMax: 1, bytesMax: 1_000, waitMs: 0 };
  await cluster.run(groups.receive(idle, new AbortSource(), new AbortController().signal));
  await cluster.clock.advance(60_000);
  assert.deepEqual(await look(), [180, 60, 2, 2, 3], "two records wait behind their key");
  assert.equal(blocked(), 2);
});
