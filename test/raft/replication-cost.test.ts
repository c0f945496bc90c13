// @runtimes bun node

// What a leader spends on replication, in entries and messages. All times are those of the simulated clock.

import assert from "node:assert/strict";
import { test } from "node:test";
import { KIB } from "../../src/base/units.ts";
import { CoreMessageType } from "../../src/raft/core.ts";
import { messageEntryCount, messageType } from "../../src/raft/core-messages.ts";
import { DEFAULT_RAFT_LIMITS } from "../../src/raft/raft-node.ts";
import { type Member, RaftCluster } from "./raft-cluster.ts";

const HOLD_MS = DEFAULT_RAFT_LIMITS.appendHoldMs;

/** A leader with a near and a far follower. An entry is committed after one sync and a round trip to the near one. */
async function start({ nearMs = 0.25, farMs = 0.5, syncMs = 0.5 } = {}) {
  const cluster = new RaftCluster();
  cluster.flushMs = () => syncMs;
  for (const member of cluster.members) void member.start();
  await cluster.run(5000);
  const { clock, leader } = cluster;
  const [near, far] = cluster.followers;
  assert.ok(leader?.partition !== undefined && near !== undefined && far !== undefined);
  const { partition } = leader;
  const delaysMs = new Map([
    [near, [nearMs]],
    [far, [farMs]],
  ]);
  /** The number of entries in each append message. */
  const appends = new Map<Member, number[]>([
    [near, []],
    [far, []],
  ]);
  cluster.route = (from, to, { message }) => {
    if (messageType(message) === CoreMessageType.append) {
      appends.get(to)?.push(messageEntryCount(message));
    }
    return delaysMs.get(from === leader ? to : from) ?? [];
  };
  const latenciesMs: number[] = [];
  const call = async (text = "a") => {
    const startMs = clock.monotonicMs();
    await partition.propose(text, { bytes: text.length });
    latenciesMs.push(clock.monotonicMs() - startMs);
  };
  /** Runs callers that each wait for a response. They share a client, which needs `turnMs` for each call. */
  const loop = async (callers: number, durationMs: number, { turnMs = 0, text = "a" } = {}) => {
    const endMs = clock.monotonicMs() + durationMs;
    let freeMs = 0;
    const next = () => {
      const nowMs = clock.monotonicMs();
      freeMs = Math.max(freeMs, nowMs) + turnMs;
      if (nowMs < endMs) clock.schedule(freeMs - nowMs, () => void call(text).then(next));
    };
    for (let at = 0; at < callers; at += 1) next();
    await cluster.run(durationMs);
  };
  const appendsTo = (member: Member) => appends.get(member) ?? [];
  const commitMs = 2 * nearMs + syncMs;
  return { cluster, leader, near, far, delaysMs, appendsTo, latenciesMs, commitMs, call, loop };
}

function assertAtMost(value: number, max: number, what: string): void {
  assert.ok(value <= max + 1e-6, `${what}: ${value}, expected at most ${max}`);
}

function mean(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0) / values.length;
}

test("one caller gets an entry for each call without a delay, and the commit index needs no messages", async () => {
  const { leader, near, appendsTo, latenciesMs, commitMs, loop } = await start();
  await loop(1, 100, { turnMs: 0.5 });
  assertAtMost(Math.max(...latenciesMs), commitMs, "latency");
  assert.equal(leader.machine.entries.length, latenciesMs.length);
  // A heartbeat releases what is held.
  assertAtMost(appendsTo(near).filter((count) => count === 0).length, 1, "empty append messages");
});

test("a follower that the majority does not wait for gets several entries in one message", async () => {
  const { cluster, leader, far, appendsTo, latenciesMs, loop } = await start();
  await loop(1, 100);
  assertAtMost(appendsTo(far).length, latenciesMs.length / 4, "append messages");
  await cluster.run(2 * HOLD_MS);
  assert.deepEqual(far.machine.entries, leader.machine.entries);
});

test("such a follower applies each entry at most a hold, a trip and a sync after the leader", async () => {
  const { cluster, leader, far, loop } = await start();
  const appliedMs = new Map<number, number>();
  const lagsMs: number[] = [];
  cluster.onApply = (member, index) => {
    const nowMs = cluster.clock.monotonicMs();
    if (member === leader) appliedMs.set(index, nowMs);
    if (member === far) lagsMs.push(nowMs - (appliedMs.get(index) ?? nowMs));
  };
  await loop(1, 100, { turnMs: 0.3 });
  await cluster.run(50);
  assert.equal(lagsMs.length, appliedMs.size);
  assertAtMost(Math.max(...lagsMs), HOLD_MS + 0.5 + 0.5, "lag");
});

test("a read on such a follower does not wait for the hold", async () => {
  const { cluster, leader, far, loop } = await start();
  const readsMs: number[] = [];
  for (const delayMs of [20, 31, 42, 53, 64]) {
    cluster.clock.schedule(delayMs, async () => {
      const [startMs, index] = [cluster.clock.monotonicMs(), leader.partition?.appliedIndex ?? 0];
      await far.partition?.readIndex();
      const isCurrent = (far.partition?.appliedIndex ?? 0) >= index;
      readsMs.push(isCurrent ? cluster.clock.monotonicMs() - startMs : Number.POSITIVE_INFINITY);
    });
  }
  await loop(1, 100);
  assert.equal(readsMs.length, 5);
  // To the leader, the answer, and a sync.
  assertAtMost(Math.max(...readsMs), 0.5 + 0.5 + 0.5, "read");
});

test("entries that are rare or large go to all followers at once", async () => {
  for (const options of [{ turnMs: 2 * HOLD_MS }, { text: "a".repeat(64 * KIB) }]) {
    const { far, near, appendsTo, loop } = await start();
    await loop(1, 60, options);
    assert.deepEqual(appendsTo(far), appendsTo(near));
  }
});

test("when the faster follower fails, one call waits for the hold, and later ones do not", async () => {
  const { cluster, near, delaysMs, latenciesMs, loop } = await start();
  cluster.clock.schedule(51, () => delaysMs.set(near, []));
  await loop(1, 100);
  const slowMs = latenciesMs.filter((ms) => ms > 1.5 + 1e-6);
  assert.equal(slowMs.length, 1);
  assertAtMost(Math.max(...slowMs), HOLD_MS + 1.5, "latency");
});

test("a follower that becomes the faster one gets its entries at once again", async () => {
  const { cluster, near, far, delaysMs, latenciesMs, commitMs, loop } = await start();
  cluster.clock.schedule(50, () => delaysMs.set(near, [1.5]).set(far, [0.25]));
  await loop(1, 150);
  assertAtMost(Math.max(...latenciesMs.slice(-20)), commitMs, "latency");
});

test("callers that wait for their responses share two entries, although their calls arrive one by one", async () => {
  const { leader, latenciesMs, loop } = await start({ nearMs: 2, farMs: 3, syncMs: 1 });
  await loop(64, 300, { turnMs: 0.03 });
  assertAtMost(leader.machine.entries.length, latenciesMs.length / 30, "entries");
});

test("two callers have an entry each in flight", async () => {
  const { latenciesMs, commitMs, loop } = await start({ nearMs: 2, farMs: 3 });
  await loop(2, 100, { turnMs: 1 });
  assertAtMost(Math.max(...latenciesMs), commitMs, "latency");
});

test("with distant followers, callers that wait for their responses need one round trip", async () => {
  const { latenciesMs, commitMs, loop } = await start({ nearMs: 20, farMs: 30 });
  await loop(64, 1000, { turnMs: 0.03 });
  assertAtMost(mean(latenciesMs), 1.15 * commitMs, "mean latency");
});

test("a steady flow of commands waits for half of a commit on average", async () => {
  for (const nearMs of [1, 20]) {
    const { cluster, latenciesMs, commitMs, call } = await start({ nearMs, farMs: 2 * nearMs });
    for (let at = 0; at < 1000; at += 1)
      cluster.clock.schedule((at * nearMs) / 10, () => void call());
    await cluster.run(110 * nearMs);
    assert.equal(latenciesMs.length, 1000);
    assertAtMost(mean(latenciesMs), 1.55 * commitMs, "mean latency");
  }
});

test("after a burst, a small command waits for at most one commit, a large or a later one not at all", async () => {
  for (const { text, afterMs, commits } of [
    { text: "a", afterMs: 0, commits: 2 },
    { text: "a".repeat(64 * KIB), afterMs: 0, commits: 1 },
    { text: "a", afterMs: HOLD_MS, commits: 1 },
  ]) {
    const { cluster, latenciesMs, commitMs, call } = await start({ nearMs: 1, farMs: 2 });
    const burst = Promise.all(Array.from({ length: 32 }, () => call()));
    void burst.then(() => cluster.clock.schedule(afterMs, () => void call(text)));
    await cluster.run(50);
    assert.equal(latenciesMs.length, 33);
    assert.equal(latenciesMs.at(-1), commits * commitMs);
  }
});
