// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { effectiveGroupSettings } from "../../../src/topics/definitions/settings.ts";
import { lagOf } from "../../../src/topics/groups/lag.ts";
import { GroupState } from "../../../src/topics/groups/state.ts";

test("the blocked records are unknown when more are delivered than were counted", () => {
  const counters = { nowMs: 0, lastDeliveryId: 0, lastFencingToken: 0 };
  const state = GroupState.create(effectiveGroupSettings({}), 0, counters);
  const deliver = (run: number[], next: number) => {
    const recipients = [{ member: "m", sequence: 0, picks: [{ lane: 1, run, next }] }];
    state.deliver({ kind: "deliver", group: "g", revision: state.revision, to: 10, recipients });
  };
  deliver([], 0);
  assert.deepEqual(lagOf(state, { countDeliverable: (offset) => 12 - offset }), {
    lagRecords: 12,
    blockedRecords: 10,
  });
  // Compaction has left one of them.
  state.passed.rangeBelow(state.position).report(1);
  assert.deepEqual(lagOf(state, { countDeliverable: (offset) => 12 - offset }), {
    lagRecords: 3,
    blockedRecords: 1,
  });
  deliver([0, 1], 2);
  assert.deepEqual(lagOf(state, { countDeliverable: (offset) => 12 - offset }), {
    lagRecords: 5,
    blockedRecords: undefined,
  });
});
