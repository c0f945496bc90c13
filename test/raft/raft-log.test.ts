// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { poisoningPool } from "../../src/base/buffer-pool.ts";
import { describePayload } from "../../src/raft/entries.ts";
import { EntryCache } from "../../src/raft/entry-cache.ts";
import { RaftLog } from "../../src/raft/raft-log.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";
import { FakeDisk, FakeRaftJournal } from "../support/fake-raft-journal.ts";

function tailOf(bytesMax = 100, budget = { bytesMax: 1000, bytes: 0 }) {
  const cache = new EntryCache<string>(budget, bytesMax);
  const add = (index: number, size = 10, batch?: string) => {
    const payload = new Uint8Array(size);
    cache.add({ index, term: 1, kind: 0, payloadBytes: size, payload, batch });
    return cache.at(index);
  };
  return { cache, add, budget };
}

test("the cache has no gaps, is cut at its end and dropped at its front, and counts its bytes", () => {
  const { cache, add, budget } = tailOf();
  for (const index of [5, 6, 7, 8]) add(index);
  assert.throws(() => add(10), /gap/);
  assert.equal(cache.at(4), undefined);
  assert.equal(cache.at(9), undefined);
  assert.deepEqual(
    cache.cutFrom(7).map(({ index }) => index),
    [7, 8],
  );
  add(7);
  cache.dropThrough(5);
  assert.equal(cache.at(5), undefined);
  assert.equal(cache.at(7)?.index, 7);
  assert.equal(cache.bytes, 20);
  assert.deepEqual(cache.cutFrom(20), []);
  assert.deepEqual(
    cache.cutFrom(1).map(({ index }) => index),
    [6, 7],
  );
  assert.ok(cache.isEmpty);
  assert.equal(budget.bytes, 0);
  add(40);
  assert.equal(cache.at(40)?.index, 40);
});

test("payloads leave memory only when there is too much, and nobody waits for them", () => {
  const { cache, add } = tailOf(25);
  const [first, second] = [add(1), add(2, 10, "caller")];
  assert.ok(first !== undefined && second !== undefined);
  cache.releasePayload(first);
  assert.ok(first.payload !== undefined);
  add(3);
  cache.releasePayload(second);
  assert.ok(second.payload !== undefined);
  cache.releasePayload(first);
  assert.equal(first.payload, undefined);
  assert.equal(first.payloadBytes, 10);
  assert.equal(cache.bytes, 20);
});

test("an entry that was cut during its write is not subtracted from the budget twice", () => {
  const { cache, add, budget } = tailOf(5);
  const cut = add(1);
  assert.ok(cut !== undefined);
  cache.cutFrom(1);
  add(1);
  cache.releasePayload(cut);
  assert.equal(budget.bytes, 10);
});

test("a pooled payload counts with its whole buffer, which is released once", () => {
  const { cache, budget } = tailOf(5);
  const pool = poisoningPool();
  const buffer = pool.take(33);
  const payload = buffer?.bytes;
  const entry = { index: 1, term: 1, kind: 0, payloadBytes: 33, payload, buffer, batch: undefined };
  cache.add(entry);
  assert.equal(budget.bytes, 40);
  cache.releasePayload(entry);
  assert.equal(pool.freeBytes, 40);
  cache.dropThrough(1);
  assert.equal(budget.bytes, 0);
});

test("applied entries are kept up to a bound, for who is a little behind", () => {
  const { cache, add } = tailOf();
  for (const index of [1, 2, 3, 4, 5]) add(index);
  cache.dropApplied(3, 35);
  assert.equal(cache.at(2), undefined);
  assert.equal(cache.at(3)?.index, 3);
  cache.dropApplied(5, 0);
  assert.ok(cache.isEmpty);
});

test("a payload is only given to the entry that it came with", () => {
  const disk = new FakeDisk();
  disk.add(1, { index: 4, term: 1 });
  const log = new RaftLog(new FakeRaftJournal(disk, new SimClock()), 1, tailOf().cache);
  const payload = new Uint8Array([1]);
  const entry = (index: number, term: number) => {
    return { index, term, type: 0, data: describePayload(payload.length) };
  };
  log.stage([entry(5, 2)], [{ payload }]);
  assert.ok(log.hasOtherStaged([entry(5, 3)]));
  assert.ok(!log.hasOtherStaged([entry(5, 2), entry(6, 2)]));
  assert.throws(() => log.add([entry(5, 3)], []), /without its payload/);
  assert.equal(log.add([entry(5, 2)], [])[0]?.payload, payload);
  log.cutFrom(5);
  log.unstage();
  assert.throws(() => log.add([entry(5, 2)], []), /without its payload/);
});
