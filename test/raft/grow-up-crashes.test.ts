// @tiers ci
// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { seedsFromEnv } from "../support/prng.ts";
import { DiskPair } from "./disk-pair.ts";

/** Time in which one who was cut off is back and all is done. */
const LONG_MS = 60_000;

/**
 * A partition of one takes commands and gets a second voter, while the power of one of the two is cut at the disk's
 * change of that number.
 * @returns false when there is no such change: it was all done before
 */
async function grow(seed: number, crashed: 0 | 1, change: number): Promise<boolean> {
  const pair = new DiskPair(seed);
  const [first, second] = pair.members;
  const victim = pair.members[crashed];
  const acknowledged: string[] = [];
  let next = 1;
  const propose = (): void => {
    const text = `${next % 3 === 0 ? "C" : "c"}${next}`;
    next += 1;
    first.partition?.propose(text, { bytes: text.length }).then(
      () => acknowledged.push(text),
      () => {},
    );
  };
  const isWhole = () => first.partition?.conf.voters.length === 2;
  const addSecond = (): void => {
    const type = first.partition?.conf.learners.length === 0 ? "add-learner" : "add-voter";
    const changing = isWhole() ? undefined : first.partition?.changeConf([{ type, replicaId: 2 }]);
    changing?.catch(() => {});
  };
  victim.crashAt(change);
  for (const member of pair.members) void member.start();
  let wasCrashed = false;
  for (let ms = 0; ms < LONG_MS && (ms < 60 || !isWhole()); ms += 5) {
    for (let count = 0; count < 3; count += 1) propose();
    if (ms % 20 === 15) addSecond();
    await pair.clock.advance(5);
    if (!victim.fs.isStopped) continue;
    wasCrashed = true;
    void victim.restart();
    await pair.clock.advance(200);
  }
  victim.fs.onStep(undefined);
  const isSettled = () => {
    const isLed = pair.members.some(({ partition }) => partition?.isLeaderReady);
    return isLed && first.machine.index === second.machine.index;
  };
  for (let ms = 0; ms < LONG_MS && (ms < 500 || !isSettled()); ms += 100) {
    await pair.clock.advance(100);
  }
  const what = `SEED=${seed}, node ${victim.id} cut off at change ${change}`;
  assert.ok(isWhole(), `${what}: the second voter was never added`);
  assert.ok(acknowledged.length > 0, what);
  for (const { machine, failures, id } of pair.members) {
    assert.deepEqual(failures, [], `${what}: node ${id}`);
    for (const text of acknowledged) assert.ok(machine.applied.includes(text), `${what}: ${text}`);
    assert.equal(new Set(machine.applied).size, machine.applied.length, what);
  }
  assert.deepEqual(first.machine.applied, second.machine.applied, what);
  for (const member of pair.members) member.end();
  return wasCrashed;
}

for (const seed of seedsFromEnv(1)) {
  for (const crashed of [0, 1] as const) {
    test(`a partition of one becomes one of two, whenever node ${crashed + 1} is cut off (SEED=${seed})`, async () => {
      let changes = 1;
      while (await grow(seed, crashed, changes)) changes += 1;
      assert.ok(changes > 20, `only ${changes} changes`);
    });
  }
}
