// @tiers ci
// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { isClockFar } from "../../../src/cluster/clock-watch.ts";
import { nodeMetrics } from "../../../src/cluster/status/metrics.ts";
import { readAll, startNode, texts } from "../../support/simulated/node.ts";
import { stop } from "../refusals.ts";

const HOUR_US = 3_600_000_000;

test("a clock is far when most peers say so, and never when there is none", () => {
  assert.equal(isClockFar([]), false);
  assert.equal(isClockFar([1_000, -2_000_000]), false);
  assert.equal(isClockFar([HOUR_US, 10]), false);
  assert.equal(isClockFar([-HOUR_US, HOUR_US]), true);
  assert.equal(isClockFar([HOUR_US]), true);
});

const DAY_US = 24 * HOUR_US;

test("after a clock was years ahead, append times, look-ups and retention are right again", async () => {
  const life = await startNode({ settings: { retentionIntervalMs: 10_000 } });
  const { clock, node } = life;
  await node.topics.create("a", { retentionAgeMs: 600_000 });
  const topic = node.topics.topic("a");
  const produce = async (text: string) =>
    (await topic.produce({ records: texts(text) })).appendTimeUs;
  await clock.advance(HOUR_US / 1000);
  await produce("before");
  clock.jumpWall(5_000 * DAY_US);
  const secondsAhead = () => {
    const readings = nodeMetrics(() => node).read();
    return readings.find(({ name }) => name === "proglog_log_append_time_ahead_seconds")?.value;
  };
  const aheadUs = await produce("ahead");
  assert.ok(secondsAhead() === 0 && aheadUs === clock.wallUs());
  clock.jumpWall(-5_000 * DAY_US);
  assert.equal(secondsAhead(), (5_000 * DAY_US) / 1e6);
  await clock.advance(11_000);
  assert.equal(secondsAhead(), 0);
  assert.ok((await produce("after")) <= clock.wallUs());
  await clock.advance(60_000);
  const lastUs = await produce("last");
  assert.equal(await topic.resolve({ at: "time", timeUs: lastUs }), 3);
  assert.equal(await topic.resolve({ at: "time", timeUs: lastUs + 1 }), 4);
  assert.deepEqual(await readAll(node, "a"), ["before", "ahead", "after", "last"]);
  await clock.advance(400_000);
  assert.equal(topic.status().firstOffset, 0, "records went before their time");
  await stop(life);
  const next = await startNode({ fs: life.fs.reopen(), seed: 2 });
  next.clock.jumpWall(clock.wallUs() - next.clock.wallUs());
  assert.equal(await next.node.topics.topic("a").resolve({ at: "time", timeUs: lastUs }), 3);
  await next.clock.advance(800_000);
  assert.equal(next.node.topics.topic("a").status().firstOffset, 4, "old records stayed");
  await stop(next);
});

test("a clock that jumps ahead removes nothing by age for an hour, also after a start", async () => {
  const settings = { retentionIntervalMs: 10_000 };
  const life = await startNode({ settings });
  await life.node.topics.create("a", { retentionAgeMs: 60_000 });
  const produced = life.node.topics.topic("a").produce({ records: texts("x") });
  const { appendTimeUs } = await produced;
  await life.clock.advance(20_000);
  life.clock.jumpWall(30 * DAY_US);
  await life.clock.advance(3_000_000);
  assert.equal(life.node.topics.topic("a").status().firstOffset, 0);
  await stop(life);
  const next = await startNode({ fs: life.fs.reopen(), seed: 2, settings });
  // A wrong time zone is enough.
  next.clock.jumpWall(appendTimeUs + HOUR_US - next.clock.wallUs());
  await next.clock.advance(3_000_000);
  assert.equal(next.node.topics.topic("a").status().firstOffset, 0);
  // Nobody has set it back: it is right.
  await next.clock.advance(700_000);
  assert.equal(next.node.topics.topic("a").status().firstOffset, 1);
  await stop(next);
});
