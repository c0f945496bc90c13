import assert from "node:assert/strict";
import { test } from "node:test";
import { SimClock } from "../../src/testing/sim-clock.ts";
import { COPY_WAIT_MS_MAX, ServedCopies } from "../../src/topics/served-copies.ts";

const REPLICA = 2;
const END = 100;
const REFUSED = { reason: "DRAINING" };

/** An idle topic has sent two snapshots, and then planned a compaction at index 11. */
function setUp() {
  const clock = new SimClock();
  const copies = new ServedCopies({ isRemovalWaiting: () => false }, clock);
  copies.offered(REPLICA, 9, END);
  copies.offered(REPLICA, 10, END);
  copies.removalPlanned(11);
  async function* noPieces() {}
  const request = (endOffset = END) =>
    copies.serve(REPLICA, { firstOffset: 0, endOffset }, noPieces()).next();
  return { clock, copies, request };
}

for (const nextOffset of [END, END + 5]) {
  test(`outdated snapshots with one offset are all refused, and a newer one at ${nextOffset} is copied`, async () => {
    const { copies, request } = setUp();
    await assert.rejects(request(), REFUSED);
    await assert.rejects(request(), REFUSED);
    assert.equal(copies.holdsPlans, true);
    copies.offered(REPLICA, 12, nextOffset);
    await request(nextOffset);
    assert.equal(copies.holdsPlans, false);
  });
}

test("a repair that is mistaken for an outdated copy succeeds later", async () => {
  const { clock, request } = setUp();
  await assert.rejects(request(), REFUSED);
  await clock.advance(COPY_WAIT_MS_MAX);
  await request();
});
