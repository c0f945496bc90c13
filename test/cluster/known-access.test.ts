// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { AccessState } from "../../src/access/access-state.ts";
import { KnownAccess } from "../../src/cluster/known-access.ts";
import { SimClock, settle } from "../../src/testing/sim-clock.ts";

/** A node with access control. The test decides when each read of the catalogue completes. */
function setUp() {
  const clock = new SimClock();
  const reads: PromiseWithResolvers<void>[] = [];
  const catalogue = {
    state: {
      access: Object.assign(new AccessState(), { isGuarded: true as boolean }),
      featureLevel: 16,
    },
    isOnlyVoter: false,
    isStale: false,
    confirm() {
      const read = Promise.withResolvers<void>();
      reads.push(read);
      return read.promise;
    },
  };
  const known = new KnownAccess(catalogue, clock);
  const completeRead = async () => {
    (reads.shift() ?? assert.fail("No read is running")).resolve();
    await settle();
  };
  return { catalogue, clock, completeRead, known, reads };
}

test("the lease counts from the start of its read, however late that completes", async () => {
  const { clock, completeRead, known } = setUp();
  known.renew();
  await clock.advance(8_900);
  await completeRead();
  assert.equal(known.isCurrent, true);
  await clock.advance(100);
  assert.equal(known.isCurrent, false);
  known.renew();
  await completeRead();
  assert.equal(known.isCurrent, true);
});

test("after a start, callers wait for the first lease for a limited time", async () => {
  const { clock, completeRead, known } = setUp();
  const waiting = known.awaitFirstLease();
  assert.ok(waiting);
  await clock.advance(2_000);
  await waiting;
  assert.equal(known.awaitFirstLease(), undefined);
  assert.deepEqual([known.isCurrent, known.hasExpired], [false, false]);
  await completeRead();
  assert.equal(known.isCurrent, true);
});

test("the lease of an only voter outlasts a pause of its process", async () => {
  const { catalogue, clock, completeRead, known } = setUp();
  catalogue.isOnlyVoter = true;
  known.renew();
  await completeRead();
  await clock.advance(3_600_000);
  assert.equal(known.isCurrent, true);
  assert.equal(known.catchUp(), undefined);
});

test("without tokens and grants, the lease follows the replica's freshness and causes no reads", async () => {
  const { catalogue, clock, completeRead, known, reads } = setUp();
  catalogue.state.access.isGuarded = false;
  known.renew();
  await completeRead();
  for (const isStale of [false, true]) {
    catalogue.isStale = isStale;
    await clock.advance(9_000);
    known.renew();
    assert.equal(known.isCurrent, !isStale);
  }
  assert.equal(reads.length, 0);
});

test("callers that arrive during a read share the next one", async () => {
  const { completeRead, known, reads } = setUp();
  const results: boolean[] = [];
  for (let caller = 0; caller < 100; caller += 1)
    void known.catchUp()?.then((result) => results.push(result));
  await completeRead();
  assert.deepEqual([results.length, reads.length], [1, 1]);
  await completeRead();
  assert.deepEqual([results.filter(Boolean).length, reads.length], [100, 0]);
});
