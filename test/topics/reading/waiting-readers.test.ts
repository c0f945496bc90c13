// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { ProglogError } from "../../../src/base/errors.ts";
import { settle } from "../../../src/testing/sim-clock.ts";
import { WaitingReaders } from "../../../src/topics/reading/waiting-readers.ts";
import { recordsBeyond } from "../../support/topic-reads.ts";

test("a reader is woken when the record that it waits for is appended, not before", async () => {
  const readers = new WaitingReaders(5);
  const woken: string[] = [];
  for (const offset of [4, 5, 7]) {
    void recordsBeyond(readers, offset).then(() => woken.push(`${offset}`));
  }
  await settle();
  assert.deepEqual(woken, ["4"]);
  readers.advance(7);
  await settle();
  assert.deepEqual(woken, ["4", "5"]);
  readers.advance(8);
  await settle();
  assert.deepEqual(woken, ["4", "5", "7"]);
  assert.equal(readers.count, 0);
});

test("a run of entries wakes once, with all of it there", async () => {
  const readers = new WaitingReaders(0);
  let next = 0;
  const seen: number[] = [];
  void recordsBeyond(readers, 0).then(() => seen.push(next));
  for (next = 1; next < 10; next += 1) readers.advance(next);
  assert.equal(readers.count, 1, "woken in the middle of the run");
  await settle();
  assert.deepEqual(seen, [10]);
});

test("a reader that has ended its wait is not called, before records come and after", async () => {
  const readers = new WaitingReaders(0);
  const told = () => assert.fail("told after it gave up");
  const giveUp = readers.whenAppended(0, { wake: told, fail: told });
  assert.equal(readers.count, 1);
  giveUp();
  assert.equal(readers.count, 0);
  readers.advance(1);
  await settle();
  giveUp();
});

test("closing fails the readers that wait and those that come later", async () => {
  const readers = new WaitingReaders(0);
  const waiting = recordsBeyond(readers, 0);
  readers.close(new ProglogError("TOPIC_NOT_FOUND", "Cannot read: the topic is gone"));
  await assert.rejects(waiting, /is gone/);
  await assert.rejects(recordsBeyond(readers, 0), /is gone/);
  assert.equal(readers.count, 0);
});
