// Goal: a renewal shortens a lease only at a feature level at which all replicas let it expire at the same time.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { LEVELS } from "../../../src/base/features.ts";
import { CatalogueState } from "../../../src/metadata/catalogue-state.ts";
import { OUTCOME_DONE, OUTCOME_RENEWED } from "../../../src/topics/groups/commands.ts";
import { startQueue } from "./leader-queue.ts";

const BELOW = LEVELS.shortenedLeases - 1;

/** Two jobs run under a lease of a minute. */
async function startRunning(t: TestContext, level: number) {
  t.mock.getter(CatalogueState.prototype, "featureLevel", () => level);
  const queue = await startQueue(t, { leaseMs: 60_000 });
  await queue.append("ab");
  const received = await queue.receive();
  return {
    ...queue,
    deliveryId: received.delivered?.deliveryId ?? assert.fail(),
    renew: () => queue.settle(received, OUTCOME_RENEWED),
    lower: () => queue.groups.update("g", { leaseMs: 2_000 }, []),
    async inFlightAfter(ms: number) {
      await queue.clock.advance(ms);
      return (await queue.groups.get("g")).status.inFlightRecords;
    },
  };
}

for (const level of [BELOW, LEVELS.shortenedLeases]) {
  test(`a renewal after the lease was lowered, at level ${level}`, async (t) => {
    const { lower, renew, inFlightAfter } = await startRunning(t, level);
    await lower();
    assert.deepEqual(await renew(), { lost: [], lostCount: 0, leaseEndsAfterMs: 2_000 });
    assert.equal(await inFlightAfter(3_000), level === BELOW ? 2 : 0);
    assert.equal(await inFlightAfter(60_000), 0);
  });
}

test("a lease that was kept is renewed as usual near its end", async (t) => {
  const { lower, renew, inFlightAfter } = await startRunning(t, BELOW);
  await lower();
  for (let second = 0; second < 70; second += 1) {
    await renew();
    assert.equal(await inFlightAfter(1_000), 2);
  }
  assert.equal(await inFlightAfter(1_500), 0);
});

test("a renewal does not shorten what the commands in flight before it extend", async (t) => {
  const { lower, renew, inFlightAfter } = await startRunning(t, BELOW);
  await inFlightAfter(59_000);
  await Promise.all([renew(), lower(), renew()]);
  assert.equal(await inFlightAfter(50_000), 2);
});

test("a renewal behind a reset of the setting does not shorten the lease", async (t) => {
  const { groups, renew, inFlightAfter } = await startRunning(t, BELOW);
  await Promise.all([groups.update("g", {}, ["leaseMs"]), renew()]);
  assert.equal(await inFlightAfter(50_000), 2);
});

test("a renewal that keeps the lease reports the lost records, also to a retry", async (t) => {
  const { groups, deliveryId, lower, inFlightAfter } = await startRunning(t, BELOW);
  const settle = (sequence: number, outcome: number, offsets: number[]) => {
    const settlements = [{ deliveryId, offsets, outcome, delayMs: undefined, reason: "" }];
    return groups.settle({ group: "g", member: "m", sequence, settlements });
  };
  await lower();
  await settle(1, OUTCOME_DONE, [0]);
  for (const _ of "12") assert.deepEqual((await settle(2, OUTCOME_RENEWED, [0, 1])).lost, [0]);
  assert.equal(await inFlightAfter(3_000), 1);
});
