import assert from "node:assert/strict";
import { test } from "node:test";
import { toOffset } from "../../../src/base/units.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import { COPY_WAIT_MS_MAX, ServedCopies } from "../../../src/topics/replica/served-copies.ts";

const REPLICA = 2;
const END = 100;
const REFUSED = { reason: "DRAINING" };

function open() {
  const clock = new SimClock();
  const log = { firstOffset: toOffset(10), isRemovalWaiting: () => false };
  const copies = new ServedCopies(log, clock);
  async function* noPieces() {}
  const request = (snapshotIndex: number | undefined, firstOffset = 10) =>
    copies
      .serve({ fromReplica: REPLICA, firstOffset, endOffset: END, snapshotIndex }, noPieces())
      .next();
  return { clock, copies, request };
}

/** An idle topic has sent a snapshot of entry 10, and then planned a compaction. */
function openOutdated() {
  const opened = open();
  opened.copies.offered(10);
  opened.copies.removalPlanned(11);
  return opened;
}

test("a snapshot from before a plan is always refused, and a newer one with the same offset is copied", async () => {
  const { clock, copies, request } = openOutdated();
  await assert.rejects(request(10), REFUSED);
  assert.equal(copies.holdsPlans, true);
  copies.offered(12);
  await request(12);
  assert.equal(copies.holdsPlans, false);
  await clock.advance(COPY_WAIT_MS_MAX);
  await assert.rejects(request(10), REFUSED);
});

test("a snapshot from before a start or an installed snapshot is refused", async () => {
  const { copies, request } = open();
  await assert.rejects(request(10), REFUSED);
  copies.offered(12);
  await assert.rejects(request(10), REFUSED);
  copies.stateReplaced();
  await assert.rejects(request(12), REFUSED);
});

test("a plan that was in flight does not end the hold, and refusals do not extend it", async () => {
  const { clock, copies, request } = openOutdated();
  await assert.rejects(request(10), REFUSED);
  copies.removalPlanned(12);
  assert.equal(copies.holdsPlans, true);
  await clock.advance(COPY_WAIT_MS_MAX);
  await assert.rejects(request(11), REFUSED);
  assert.equal(copies.holdsPlans, false);
  copies.removalPlanned(13);
  await assert.rejects(request(12), REFUSED);
  assert.equal(copies.holdsPlans, true);
});

test("a copy whose first records were trimmed holds trims, but no plans", async () => {
  const { copies, request } = open();
  copies.offered(10);
  await assert.rejects(request(10, 5), REFUSED);
  assert.deepEqual([copies.holdsTrims, copies.holdsPlans], [true, false]);
  await request(12);
  assert.equal(copies.holdsTrims, false);
});

test("a copy is refused if it begins with trimmed records that are being erased", async () => {
  const { copies, request } = open();
  copies.offered(10);
  copies.refuseBefore(20);
  await assert.rejects(request(10, 19), REFUSED);
  await request(12, 20);
});
