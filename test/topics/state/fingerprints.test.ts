import assert from "node:assert/strict";
import { test } from "node:test";
import { refuse } from "../../../src/topics/definitions/errors.ts";
import { compareFingerprints, Fingerprints } from "../../../src/topics/state/fingerprints.ts";
import { type CommandOutcome, PartitionState } from "../../../src/topics/state/partition-state.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../../support/prng.ts";

const WRONG = refuse("FENCED", {});

/** A replica that was opened after entry `first`, and has applied the entries up to `last`. Its records never change. */
function replicaAt(first: number, last: number, wrongIndex = 0): Fingerprints {
  const fingerprints = new Fingerprints(PartitionState.empty({}));
  applyBetween(fingerprints, first, last, wrongIndex);
  return fingerprints;
}

function applyBetween(replica: Fingerprints, first: number, last: number, wrongIndex = 0): void {
  for (let index = first + 1; index <= last; index += 1) {
    const outcome: CommandOutcome = { kind: "released", count: index % 7 };
    replica.beforeEntry(index);
    replica.afterEntry(index, [index === wrongIndex ? WRONG : outcome]);
  }
}

for (const seed of seedsFromEnv(3)) {
  test(`replicas under load are compared at a recent entry, and differ only after a wrong outcome (seed ${seed})`, () => {
    const random = makeRandom(seed);
    for (const base of [1, 2 ** 31 - 900, 2 ** 32 - 900, 2 ** 40]) {
      const opened = base + integerFrom(random, 0, 100);
      const last = base + integerFrom(random, 2_000, 3_000);
      const lead = integerFrom(random, 1, 50);
      const ahead = replicaAt(base, last + lead).share(last + lead);
      const same = compareFingerprints(replicaAt(opened, last).share(last), ahead);
      assert.equal(same?.isSame, true);
      assert.ok(same.index >= last - 4 * lead, `compared at ${same.index} of ${last}`);
      const wrongIndex = last - integerFrom(random, 200, 400);
      const found = compareFingerprints(replicaAt(opened, last, wrongIndex).share(last), ahead);
      assert.equal(found?.isSame, false);
      assert.ok(found.index >= wrongIndex);
      assert.ok(ahead.length < 20);
    }
  });
}

test("deliveries of other records are different outcomes", () => {
  const [left = [], right = []] = [3, 4].map((offset) => {
    const replica = replicaAt(1, 1);
    const held = { deliveryId: 1, offsets: [2, offset], attempts: [1, 1] };
    replica.beforeEntry(2);
    replica.afterEntry(2, [
      { kind: "delivered", delivered: [{ ...held, leaseEndMs: 0, fencingToken: 0 }] },
    ]);
    return replica.share(2);
  });
  assert.equal(compareFingerprints(left, right)?.isSame, false);
});

test("replicas without a common entry are not compared", () => {
  const [early, late] = [replicaAt(1, 10).share(10), replicaAt(20, 30).share(30)];
  assert.equal(compareFingerprints(early, late), undefined);
});

test("the first outcome after a restart is compared if the replicas were compared before it", () => {
  const [running, restarted] = [replicaAt(1, 11), replicaAt(11, 11)];
  assert.equal(compareFingerprints(restarted.share(11), running.share(11))?.isSame, true);
  applyBetween(running, 11, 15);
  applyBetween(restarted, 11, 15, 12);
  assert.equal(compareFingerprints(restarted.share(15), running.share(15))?.isSame, false);
});

test("a snapshot ends the comparison of the outcomes before it", () => {
  const installed = replicaAt(1, 8);
  installed.share(8);
  installed.reset();
  applyBetween(installed, 12, 14);
  const found = compareFingerprints(installed.share(14), replicaAt(1, 14).share(14));
  assert.equal(found?.isSame, true);
});
