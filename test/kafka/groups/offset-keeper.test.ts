// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { Budget } from "../../../src/base/budget.ts";
import { SILENT_LOGGER } from "../../../src/base/environment.ts";
import { ClockWatch } from "../../../src/cluster/clock-watch.ts";
import { OffsetKeeper } from "../../../src/service/kafka/groups/offset-keeper.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import { FakeCluster, FakeOffsets } from "./fake-cluster.ts";

const DAY_MS = 24 * 3_600_000;

function commitOf(offset: number) {
  return [{ topic: "orders", topicId: 1, partition: 0, committed: { offset, metadata: "" } }];
}

test("an unchanged commit is skipped, but only after it was acknowledged", async () => {
  const { coordinator, offsets } = new FakeCluster();
  const commit = (offset: number) => coordinator.keeper.change("g", commitOf(offset));
  await Promise.all([commit(1), commit(1)]);
  await commit(1);
  assert.equal(offsets.changeCount, 2);
  await Promise.all([commit(2), commit(1)]);
  assert.equal(offsets.stored.get("g")?.offset, 1);
});

test("a full cache lets unchanged commits of further groups be written", async () => {
  const clock = new SimClock();
  const offsets = new FakeOffsets(clock);
  const keeper = new OffsetKeeper(offsets, 1, clock, new Budget(1));
  for (const group of ["g", "g", "h", "h"]) await keeper.change(group, commitOf(1));
  assert.equal(offsets.changeCount, 3);
});

test("offsets expire after a week without use, whatever fail-overs there are", async () => {
  const clock = new SimClock();
  const offsets = new FakeOffsets(clock);
  /** Each period has its own coordinator. */
  const pass = async (days: number, active = "") => {
    const keeper = new OffsetKeeper(offsets, 1, clock, new Budget(100_000));
    for (let quarter = 0; quarter < 4 * days; quarter += 1) {
      await keeper.expire((group) => group === active);
      await clock.advance(DAY_MS / 4);
    }
    return [...offsets.stored.keys()];
  };
  for (const group of ["idle", "quiet"])
    await offsets.change(group, { term: 0, sequence: 0 }, commitOf(1));
  assert.deepEqual(await pass(6, "quiet"), ["idle", "quiet"]);
  assert.deepEqual(await pass(6, "quiet"), ["quiet"]);
  assert.deepEqual(await pass(7), ["quiet"]);
  clock.jumpWall(30_000 * DAY_MS);
  assert.deepEqual(await pass(1), ["quiet"], "members have a day to return after an outage");
  assert.deepEqual(await pass(2), []);
});

test("the coordinator expires offsets by itself, and a renewal never overwrites a commit", async () => {
  const { clock, coordinator, offsets } = new FakeCluster();
  await coordinator.keeper.change("g", commitOf(1));
  await clock.advance(2 * DAY_MS);
  offsets.afterFind = () => coordinator.keeper.change("g", commitOf(2));
  await coordinator.keeper.expire(() => true);
  assert.equal(offsets.stored.get("g")?.offset, 2);
  offsets.afterFind = async () => {};
  await clock.advance(9 * DAY_MS);
  assert.equal(offsets.stored.size, 0);
});

test("a clock that has jumped ahead does not expire the offsets of a group that was idle for a day", async () => {
  const clock = new SimClock();
  const offsets = new FakeOffsets(clock);
  const watch = new ClockWatch({
    clock,
    logger: SILENT_LOGGER,
    peerOffsetsUs: () => [],
    appendTimesUs: () => [],
  });
  offsets.earliestNowUs = (lifetimeMs) => watch.earliestUs(lifetimeMs);
  const keeper = new OffsetKeeper(offsets, 1, clock, new Budget(100_000));
  await keeper.change("g", commitOf(1));
  const pass = async (days: number) => {
    await clock.advance(days * DAY_MS);
    await keeper.expire(() => false);
    return offsets.stored.size;
  };
  await pass(0);
  clock.jumpWall(30 * DAY_MS * 1_000);
  assert.deepEqual([await pass(2), await pass(5), await pass(2)], [1, 1, 0]);
});

test("neither renewal nor expiry changes an offset that a transaction holds or has just committed", async () => {
  const clock = new SimClock();
  const offsets = new FakeOffsets(clock);
  const keeper = new OffsetKeeper(offsets, 1, clock, new Budget(100_000));
  const pass = async (hasMembers: boolean) => {
    await clock.advance(9 * DAY_MS);
    await keeper.expire(() => hasMembers);
  };
  await keeper.change("g", commitOf(1));
  offsets.afterFind = async () => keeper.stampPending("g", commitOf(2));
  await pass(true);
  offsets.afterFind = async () => {};
  offsets.findPending = async () => [...offsets.stored.values()];
  for (const hasMembers of [true, false, false]) await pass(hasMembers);
  assert.equal(offsets.changeCount, 1);

  offsets.findPending = async () => {
    await offsets.change("g", { term: 1, sequence: 2 }, commitOf(2));
    return [];
  };
  await pass(false);
  assert.equal(offsets.stored.get("g")?.offset, 2);
});
