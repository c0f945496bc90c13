import assert from "node:assert/strict";
import { test } from "node:test";
import { OUTCOME_RENEWED } from "../../../src/topics/groups/commands.ts";
import { startQueue } from "./leader-queue.ts";

test("a renewal shortens a lease after the setting was lowered", async (t) => {
  const queue = await startQueue(t, { leaseMs: 60_000 });
  await queue.append("ab");
  const received = await queue.receive();
  await queue.groups.update("g", { leaseMs: 2_000 }, []);
  const renewed = await queue.settle(received, OUTCOME_RENEWED);
  assert.deepEqual(renewed, { lost: [], lostCount: 0, leaseEndsAfterMs: 2_000 });
  await queue.clock.advance(3_000);
  assert.equal((await queue.groups.get("g")).status.inFlightRecords, 0);
});
