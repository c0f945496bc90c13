// @tiers ci
// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { BLOCK_RECORDS } from "../../../src/topics/keys/block.ts";
import { RecentKeys } from "../../../src/topics/keys/recent-keys.ts";
import { KeyWaiters } from "../../../src/topics/reading/key-waiters.ts";
import { toNumber } from "../../../src/topics/records/key-hash.ts";
import { seedsFromEnv } from "../../support/prng.ts";
import { hashOf, integersFrom, recordsOf } from "./support.ts";

for (const seed of seedsFromEnv(8)) {
  test(`recent keys find what a search of all keys finds (SEED=${seed})`, () => {
    const random = integersFrom(seed);
    const first = random(3) * 2 ** 33 + random(1000);
    const recent = new RecentKeys(first);
    const twin: string[] = [];
    const universe = [3, 300, 100_000][random(3)] ?? 3;
    const total = random(3) === 0 ? 500 : 3 * BLOCK_RECORDS;
    let dropped = 0;
    while (twin.length < total) {
      const keys = Array.from({ length: 1 + random(3000) }, () =>
        random(10) === 0 ? "" : `order-${random(universe)}`,
      );
      recent.add(recordsOf(keys));
      twin.push(...keys);
      dropped = Math.max(dropped, twin.length - BLOCK_RECORDS - random(1000));
      recent.dropBefore(first + dropped);
      assert.ok(recent.firstOffset <= first + dropped);
      assert.equal(recent.nextOffset, first + twin.length);
      for (let look = 0; look < 20; look += 1) {
        const key = `order-${random(universe)}`;
        const from = dropped + random(twin.length - dropped + 1);
        const before = from + random(twin.length - from + 1);
        const max = 1 + random(20);
        const last = twin.lastIndexOf(key);
        const latest = last >= from ? first + last : undefined;
        assert.equal(recent.latest(hashOf(key), first + from), latest);
        const expected: number[] = [];
        for (let at = before - 1; at >= from && expected.length < max; at -= 1) {
          if (twin[at] === key) expected.push(first + at);
        }
        const found = recent.newestFirst(hashOf(key), first + from, first + before, max);
        assert.deepEqual(found, expected);
        const all: number[] = [];
        for (let at = from; at < before && all.length < max; at += 1) {
          if (twin[at] === key) all.push(first + at);
        }
        const oldest = recent.oldestFirst(hashOf(key), first + from, first + before, max);
        assert.deepEqual(oldest, all);
      }
    }
    const from = dropped + random(twin.length - dropped);
    const visited: string[] = [];
    recent.visit(first + from, first + twin.length, (high, low, offset) => {
      visited.push(`${offset} ${toNumber({ high, low })}`);
    });
    const expected = twin.flatMap((key, at) =>
      at < from || key === "" ? [] : [`${first + at} ${toNumber(hashOf(key))}`],
    );
    assert.deepEqual(visited, expected);
  });
}

test("keys that were read again from a later start give the same answers from there on", () => {
  const random = integersFrom(1);
  const keys = Array.from({ length: 90_000 }, () => `k${random(20_000)}`);
  const whole = new RecentKeys(0);
  whole.add(recordsOf(keys));
  const window = 40_000;
  const start = keys.length - window - 17;
  const rebuilt = new RecentKeys(start);
  for (let at = start; at < keys.length; at += 1000) {
    rebuilt.add(recordsOf(keys.slice(at, at + 1000)));
  }
  for (let look = 0; look < 5000; look += 1) {
    const since = keys.length - random(window + 1);
    const hash = hashOf(`k${random(20_000)}`);
    assert.equal(rebuilt.latest(hash, since), whole.latest(hash, since));
  }
});

test("a record wakes the readers that wait for its key, once, and no others", () => {
  const random = integersFrom(1);
  const waiters = new KeyWaiters();
  const recent = new RecentKeys(0);
  const twin = new Map<string, Set<number>>();
  const woken: number[] = [];
  const ends = new Map<number, () => void>();
  for (let step = 0; step < 20_000; step += 1) {
    const key = `k${random(step < 10_000 ? 5000 : 50)}`;
    const waiting = twin.get(key) ?? new Set();
    if (random(3) > 0) {
      twin.set(key, waiting.add(step));
      ends.set(
        step,
        waiters.wait(hashOf(key), {
          wake: () => woken.push(step),
          fail: assert.ifError,
        }),
      );
    } else if (random(4) === 0) {
      const [one] = waiting;
      if (one !== undefined) {
        waiting.delete(one);
        ends.get(one)?.();
        ends.get(one)?.();
      }
    } else {
      recent.add(recordsOf([key]), waiters);
      assert.deepEqual(woken.splice(0), [...waiting]);
      twin.delete(key);
    }
  }
  for (const key of twin.keys()) recent.add(recordsOf([key]), waiters);
  assert.ok(waiters.isEmpty);
});
