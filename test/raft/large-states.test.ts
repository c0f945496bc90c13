// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { MIB } from "../../src/base/units.ts";
import { CORE_STATE_BYTES_MAX, CoreMessageType } from "../../src/raft/core.ts";
import { messageType } from "../../src/raft/core-messages.ts";
import { RaftCluster } from "./raft-cluster.ts";

const TEXTS = 5;

/** A leader whose state is larger than a message, and a follower that needs it. */
async function behind() {
  const cluster = await RaftCluster.started({ limits: { snapshotTicksMax: 30 } });
  const leader = cluster.leader ?? assert.fail();
  const slow = cluster.followers[0] ?? assert.fail();
  cluster.route = (from, to) => (to === slow || from === slow ? [] : [1]);
  for (let number = 0; number < TEXTS; number += 1) {
    leader.propose(`${number}`.padEnd(MIB - 100, "x"));
    await cluster.run(20);
  }
  assert.ok(leader.machine.state.encode().length > CORE_STATE_BYTES_MAX);
  leader.save();
  let snapshots = 0;
  const route = (_from: unknown, _to: unknown, { message }: { readonly message: Uint8Array }) => {
    if (messageType(message) === CoreMessageType.snapshot) snapshots += 1;
    return [1];
  };
  return { cluster, leader, slow, route, snapshots: () => snapshots };
}

test("a state that is too large for a message gets to a replica all the same", async () => {
  const { cluster, leader, slow, route, snapshots } = await behind();
  cluster.route = route;
  await cluster.run(2_000);
  assert.deepEqual(slow.machine.applied, leader.machine.applied);
  assert.equal(snapshots(), 1);
  leader.propose("after");
  await cluster.run(500);
  assert.equal(slow.machine.applied.at(-1), "after");
});
