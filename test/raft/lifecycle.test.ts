// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { ProglogError } from "../../src/base/errors.ts";
import { Lifecycle } from "../../src/raft/lifecycle.ts";

const REASON = new ProglogError("DRAINING", "The server is stopping");

test("a replica that fails and is then stopped halts once, and its waits get the first error", async () => {
  let haltCount = 0;
  const lifecycle = new Lifecycle(() => {
    haltCount += 1;
  });
  lifecycle.recovered();
  const waiting = lifecycle.until(() => false);
  const first = new Error("first");
  lifecycle.fail(first);
  lifecycle.fail(new Error("second"));
  assert.deepEqual([lifecycle.isHalted, lifecycle.stopReason], [true, undefined]);
  lifecycle.stop(REASON, true);
  lifecycle.tellWatchers();
  await assert.rejects(waiting, first);
  assert.deepEqual([haltCount, lifecycle.stopReason, lifecycle.hasRecovered], [1, REASON, true]);
});

test("a replica that is stopped during its recovery ends its waits, and never counts as recovered", async () => {
  const lifecycle = new Lifecycle(() => {});
  const waiting = lifecycle.until(() => false);
  lifecycle.stop(REASON, false);
  lifecycle.tellWatchers();
  await waiting;
  assert.equal(lifecycle.hasRecovered, false);
  assert.throws(() => lifecycle.checkNotStopped(), REASON);
});
