// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { POISON, poisoningPool } from "../../src/base/buffer-pool.ts";
import { holdReceived } from "../../src/raft/payloads.ts";
import { RaftCluster } from "./raft-cluster.ts";

test("a received payload keeps the buffer of its request only if it fills most of it", () => {
  for (const [length, freeBytes] of [
    [32, 64],
    [33, 0],
  ] as const) {
    for (const isReusable of [true, false]) {
      const pool = poisoningPool();
      const buffer = pool.take(64);
      assert.ok(buffer !== undefined);
      const payload = buffer.bytes.subarray(0, length).fill(1);
      const held = holdReceived(payload, { buffer }, isReusable ? pool : undefined);
      buffer.release();
      assert.deepEqual([held.payload, pool.freeBytes], [new Uint8Array(length).fill(1), freeBytes]);
      held.buffer?.release();
      assert.equal(held.payload[0], isReusable ? POISON : 1);
    }
  }
});

test("a follower reuses the memory of an applied entry, unless its machine keeps a view", async () => {
  const cluster = await RaftCluster.started();
  const views: Uint8Array[] = [];
  for (const [at, { machine }] of cluster.followers.entries()) {
    const apply = machine.apply.bind(machine);
    machine.keepsNoView = () => at === 0;
    machine.apply = (payload, index, term) => {
      views[at] = payload;
      return apply(payload, index, term);
    };
  }
  void cluster.leader?.propose("a");
  await cluster.run(100);
  assert.deepEqual(views, [Uint8Array.of(POISON), new TextEncoder().encode("a")]);
  for (const { machine } of cluster.members) assert.deepEqual(machine.applied, ["a"]);
});
