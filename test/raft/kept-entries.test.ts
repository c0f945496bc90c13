// @tiers ci
// @runtimes bun node
// @schedule own-process

// The memory of the applied entries that a leader keeps for followers that are a little behind.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Abortable } from "../../src/base/abortable.ts";
import { collectGarbage } from "../support/garbage.ts";
import { RaftCluster } from "./raft-cluster.ts";

/** Applies one entry for each of `count` callers. @param isBehind whether one follower gets none of them */
async function afterEntries(count: number, isBehind = true) {
  const cluster = await RaftCluster.started();
  const [slow] = cluster.followers;
  if (isBehind) cluster.route = (from, to) => (to === slow || from === slow ? [] : [1]);
  const { partition, node } = cluster.leader ?? assert.fail();
  assert.ok(partition !== undefined && node !== undefined);
  const callers: WeakRef<Abortable>[] = [];
  for (let at = 0; at < count; at += 1) {
    const caller: Abortable = { reason: undefined, whenAborted: () => () => {} };
    callers.push(new WeakRef(caller));
    await Promise.all([partition.propose("a", { bytes: 1, caller }), cluster.run(100)]);
  }
  return { cluster, callers, budget: node.cacheBudget };
}

test("applied entries do not keep their callers alive", async () => {
  const { callers, budget } = await afterEntries(100);
  await collectGarbage();
  const alive = callers.filter((caller) => caller.deref() !== undefined);
  // A conservative collector may keep a few.
  assert.ok(alive.length < 20, `${alive.length} callers are alive`);
  assert.ok(budget.bytes >= 100, "The entries are not kept");
});

test("the number of small entries is limited", async () => {
  const [fewer, more] = [await afterEntries(300), await afterEntries(400)];
  assert.equal(more.budget.bytes, fewer.budget.bytes);
});

test("a leader does not keep the entries that all followers have", async () => {
  const [one, many] = [await afterEntries(1, false), await afterEntries(100, false)];
  assert.ok(many.budget.bytes <= 2 * one.budget.bytes, `${many.budget.bytes} bytes`);
});

test("a quiesced leader keeps no entries", async () => {
  const { cluster, budget } = await afterEntries(10, false);
  assert.ok(budget.bytes > 0);
  await cluster.run(30_000);
  assert.equal(budget.bytes, 0);
});
