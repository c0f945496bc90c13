import assert from "node:assert/strict";
import { test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import { shareMemberName } from "../../../src/service/kafka/shares/records.ts";
import { OUTCOME_DONE } from "../../../src/topics/groups/commands.ts";
import { SlowDisks } from "../../support/simulated/slow-disks.ts";

const SHARE_MEMBER = shareMemberName("/10.0.0.1", "first");

/** Asks the leader to move while `member` holds a record, and lets a second pass. */
async function transferWhileHeld(member: string) {
  const cluster = await SlowDisks.of();
  const { cluster: view, topics } = cluster.node("a");
  const { groups, info } = topics.topic("default");
  const caller = new AbortSource();
  await cluster.run(groups.create("g", 0, {}));
  await cluster.append("default", "x");
  const call = { group: "g", member, sequence: 0, settlements: [] };
  const request = { ...call, recordsMax: 1, bytesMax: 1_000, waitMs: 0 };
  const { received } = await cluster.run(
    groups.receive(request, caller, new AbortController().signal),
  );
  const { deliveryId, offsets } = received.delivered ?? assert.fail();
  const done = { deliveryId, offsets, outcome: OUTCOME_DONE, delayMs: undefined, reason: "" };
  const moved = view.transferLeadership("default", "", { caller });
  await cluster.clock.advance(1_000);
  return {
    cluster,
    moved,
    accept: () => cluster.run(groups.settle({ ...call, settlements: [done] })),
    isPaused: () => view.kafka.shareDeliveries.isPaused(info.id),
  };
}

test("a leader moves when its share consumers have acknowledged their records", async () => {
  const { accept, cluster, isPaused, moved } = await transferWhileHeld(SHARE_MEMBER);
  assert.deepEqual([cluster.leader("default")?.name, isPaused()], ["a", true]);
  await accept();
  await cluster.run(moved, 500);
  assert.equal(isPaused(), false);
});

test("a share consumer that does not acknowledge cannot keep the leader in place", async () => {
  const { cluster, moved } = await transferWhileHeld(SHARE_MEMBER);
  await cluster.run(moved, 2_000);
});

test("other workers do not delay the move", async () => {
  const { cluster } = await transferWhileHeld("worker");
  assert.notEqual(cluster.leader("default")?.name, "a");
});
