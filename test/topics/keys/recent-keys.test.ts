// @tiers ci
// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { BLOCK_RECORDS } from "../../../src/topics/keys/block.ts";
import { RecentKeys } from "../../../src/topics/keys/recent-keys.ts";
import { KeyWaiters } from "../../../src/topics/reading/key-waiters.ts";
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
      }
    }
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

test("a record wakes the readers that wait for its key or a prefix of it, once", () => {
  const random = integersFrom(1);
  const waiters = new KeyWaiters();
  const waiting = new Map<number, { key: string; isPrefix: boolean; end: () => void }>();
  const woken: number[] = [];
  for (let step = 0; step < 20_000; step += 1) {
    const key = `k${random(step < 10_000 ? 5000 : 50)}`;
    if (random(3) > 0) {
      const isPrefix = random(2) === 0;
      const reader = { wake: () => woken.push(step), fail: assert.ifError };
      const end = waiters.wait({ key: Buffer.from(key), isPrefix }, reader);
      waiting.set(step, { key, isPrefix, end });
    } else if (random(4) === 0) {
      const one = step - 1 - random(20);
      waiting.get(one)?.end();
      waiting.get(one)?.end();
      waiting.delete(one);
    } else {
      waiters.appended(recordsOf(["", key]));
      const wanted = [...waiting]
        .filter(([, one]) => (one.isPrefix ? key.startsWith(one.key) : key === one.key))
        .map(([number]) => number);
      assert.deepEqual(woken.splice(0).sort(), wanted.sort());
      for (const number of wanted) waiting.delete(number);
    }
  }
});

test("a reader of a very long key is woken by it", () => {
  for (const length of [1_023, 1_024, 1_025, 5_000]) {
    const [waiters, key] = [new KeyWaiters(), "k".repeat(length)];
    let wokenCount = 0;
    waiters.wait(
      { key: Buffer.from(key) },
      { wake: () => (wokenCount += 1), fail: assert.ifError },
    );
    waiters.appended(recordsOf([key]));
    assert.equal(wokenCount, 1);
  }
});
