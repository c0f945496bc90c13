// @tiers ci
// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY_BYTES } from "../../src/base/bytes.ts";
import { MEMBER_COUNT_MAX } from "../../src/metadata/members.ts";
import {
  CORE_ENTRY_BYTES_MAX,
  CORE_MEMBERS_MAX,
  CORE_MESSAGE_ENTRIES_MAX,
  CoreRefusedError,
} from "../../src/raft/core.ts";
import { seededCore } from "../../src/testing/open-server.ts";
import { write } from "../support/suites/raft-core-replication.ts";
import { CoreCluster, confOf } from "./core-cluster.ts";

// Goal: what the core takes has limits, and its seed determines what it does. This takes seconds, and no runtime makes
// a difference: wasm-core.test.ts and wasm-trap.test.ts have what one could do wrong.

/** Everything that a cluster does in a life with elections, in one text. */
async function traceOf(seed: number): Promise<string> {
  const cluster = new CoreCluster(await seededCore(seed), [1, 2, 3, 4, 5]);
  const trace: string[] = [];
  cluster.filter = (message) => {
    trace.push(Buffer.from(message).toString("hex"));
    return true;
  };
  for (let round = 0; round < 160; round += 1) {
    const [leader] = cluster.leaders();
    if (leader !== undefined) write(cluster, leader, `round ${round}`);
    if (round % 40 === 20 && leader !== undefined) cluster.isolate(leader);
    if (round % 40 === 39) cluster.heal();
    cluster.tick();
    const roles = cluster.all.map(({ role, leader: known }) => `${role}${known}`);
    trace.push(`${round}: ${roles.join(" ")}`);
  }
  for (const { id } of cluster.all) trace.push(JSON.stringify(cluster.partition(id).status()));
  return trace.join("\n");
}

test("the same seed gives the same run, another one another", async () => {
  const first = await traceOf(1);
  assert.equal(await traceOf(1), first);
  assert.notEqual(await traceOf(2), first);
});

test("what is proposed has limits, so that every message of it can be sent", async () => {
  const cluster = new CoreCluster(await seededCore(1), [1, 2, 3]);
  cluster.elect(1);
  const [largest, many] = [new Uint8Array(CORE_ENTRY_BYTES_MAX), CORE_MESSAGE_ENTRIES_MAX];
  assert.equal(cluster.partition(1).propose([largest]), "ok");
  const small = new Uint8Array(5).fill(1);
  assert.equal(cluster.partition(1).propose(new Array(many).fill(small)), "ok");
  cluster.settle();
  for (const { log } of cluster.all) assert.equal(log.lastIndex(), 3 + many);
  const change = { type: "add-learner", replicaId: 4 } as const;
  const tooMuch = [
    () => cluster.partition(1).propose([new Uint8Array(largest.length + 1)]),
    () => cluster.partition(1).propose(new Array(many + 1).fill(small)),
    () => cluster.partition(1).propose([]),
    () => cluster.partition(1).proposeConfChange([change], new Uint8Array(largest.length + 1)),
    () =>
      cluster
        .partition(1)
        .proposeConfChange(new Array(CORE_MEMBERS_MAX + 1).fill(change), EMPTY_BYTES),
  ];
  for (const call of tooMuch) assert.throws(call, CoreRefusedError);
  assert.equal(cluster.partition(1).hasReady, false);
});

test("a partition has limits, and room for a replica on each server of the largest cluster", async () => {
  assert.ok(CORE_MEMBERS_MAX >= 2 * MEMBER_COUNT_MAX);
  const cluster = new CoreCluster(await seededCore(1), []);
  const learners = Array.from({ length: MEMBER_COUNT_MAX - 1 }, (_, at) => at + 2);
  cluster.add(1, confOf([1], learners));
  // The core takes seconds for so many, so they are all one: it is not their number that it refuses.
  const most = new Array<number>(CORE_MEMBERS_MAX).fill(2);
  assert.throws(() => cluster.add(1, confOf([1], most)), /ConfStates not equivalent/);
  assert.throws(() => cluster.add(1, confOf([1], [...most, 2])), {
    name: "CoreRefusedError",
    message: "Cannot open a partition of 2049 replicas: the limit is 2048",
  });
});
