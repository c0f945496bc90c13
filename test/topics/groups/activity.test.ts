// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import { TopicMetrics } from "../../../src/cluster/status/metrics.ts";
import { LIVE_MS } from "../../../src/topics/groups/activity.ts";
import {
  OUTCOME_DEAD_LETTER,
  OUTCOME_DONE,
  OUTCOME_FAILED,
} from "../../../src/topics/groups/commands.ts";
import { Several } from "../../support/simulated/cluster.ts";

async function startQueue() {
  const cluster = await Several.three();
  let leader = await cluster.leads("default");
  const topic = () => leader.node.topics.topic("default");
  await cluster.run(topic().groups.create("g", 0, { retryDelayMs: 600_000 }));
  const receive = (member: string, waitMs = 0, caller = new AbortSource()) => {
    const call = {
      group: "g",
      member,
      sequence: 0,
      settlements: [],
      recordsMax: 1,
      bytesMax: 1_000,
      waitMs,
    };
    return topic().groups.receive(call, caller, new AbortController().signal);
  };
  return {
    cluster,
    topic,
    receive,
    /** Reports the outcome twice, as a member does whose response was lost. */
    async attempt(outcome: number) {
      const { delivered } = (await cluster.run(receive("m"))).received;
      const settlements = [
        { ...(delivered ?? assert.fail()), outcome, delayMs: undefined, reason: "" },
      ];
      const call = { group: "g", member: "m", sequence: 0, settlements };
      await cluster.run(topic().groups.settle(call));
      await cluster.run(topic().groups.settle(call));
    },
    async metric(name: string) {
      const metrics = new TopicMetrics(() => leader.opened, [], 1, cluster.clock);
      metrics.read();
      await cluster.clock.advance(0);
      return metrics.read().find((one) => one.name === `proglog_${name}`)?.value;
    },
    async failOver() {
      await cluster.stop(leader.name);
      leader = await cluster.leads("default");
    },
  };
}

test("each outcome is counted once, and only by the leader of that time", async () => {
  const { cluster, attempt, receive, metric, failOver } = await startQueue();
  await cluster.append("default", "a", "b", "c", "d", "e");
  for (const outcome of [OUTCOME_DONE, OUTCOME_FAILED, OUTCOME_DEAD_LETTER]) await attempt(outcome);
  await cluster.run(receive("crashes"));
  await cluster.clock.advance(35_000);
  assert.equal(await metric("group_done_records_total"), 1);
  assert.equal(await metric("group_failed_attempts_total"), 2);
  assert.equal(await metric("group_dead_lettered_records_total"), 1);
  assert.equal(await metric("group_expired_attempts_total"), 1);
  assert.equal(Math.floor((await metric("group_wait_seconds")) ?? 0), 35);

  await failOver();
  assert.equal(await metric("group_done_records_total"), 0);
  assert.equal(
    await metric("group_workers"),
    undefined,
    "workers may still be looking for the leader",
  );
  await cluster.clock.advance(LIVE_MS);
  assert.equal(await metric("group_workers"), 0);
  await attempt(OUTCOME_DONE);
  await attempt(OUTCOME_DONE);
  assert.equal(await metric("group_done_records_total"), 2);
  assert.equal(await metric("group_wait_seconds"), 0, "a retry that is not due cannot start");
});

test("only members that wait or hold a lease stay listed", async () => {
  const { cluster, attempt, receive, metric, topic } = await startQueue();
  const names = () =>
    topic()
      .groups.members("g")
      .map(({ name }) => name);
  await cluster.append("default", "a", "b");
  await attempt(OUTCOME_DONE);
  await cluster.run(receive("busy"));
  const connection = new AbortSource();
  const idle = [1, 2].map((number) => `host.7.0123456789abcdef-${number}`);
  const waiting = Promise.allSettled(idle.map((name) => receive(name, 60_000, connection)));
  await cluster.clock.advance(LIVE_MS);
  assert.deepEqual(names(), ["busy", ...idle]);
  assert.equal(await metric("group_workers"), 2, "the members of a process are one worker");
  connection.abort(new ProglogError("CANCELED", "The worker was killed"));
  await cluster.run(waiting);
  assert.deepEqual(names(), ["busy"]);
  await cluster.clock.advance(30_000);
  assert.deepEqual(names(), []);
});
