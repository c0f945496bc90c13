// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { effectiveGroupSettings } from "../../../src/topics/definitions/settings.ts";
import { LaneIndex } from "../../../src/topics/delivery/lane-index.ts";
import { PendingSettlements } from "../../../src/topics/delivery/pending-settlements.ts";
import { Picker } from "../../../src/topics/delivery/picker.ts";
import { OUTCOME_DONE } from "../../../src/topics/groups/commands.ts";
import { GroupState } from "../../../src/topics/groups/state.ts";

const RECORDS = 500;

/** The offsets, and how often one of them was read. */
function counted(offsets: readonly number[]) {
  const reads = { count: 0 };
  const get = (target: readonly number[], name: string | symbol) => {
    reads.count += 1;
    return Reflect.get(target, name);
  };
  return { reads, offsets: new Proxy(offsets, { get }) };
}

// Method: count what is read of a delivery while all of it is being settled, and the key of another one is behind.
test("what is being settled is looked at once a record, not once for each other record", () => {
  const counters = { nowMs: 0, lastDeliveryId: 0, lastFencingToken: 0 };
  const state = GroupState.create(effectiveGroupSettings({}), 0, counters);
  const all = Array.from({ length: RECORDS }, (_, offset) => offset);
  const { reads, offsets } = counted(all);
  const singles = { offsets, lanes: all.map((offset) => 100 + offset) };
  const picks = [{ lane: 1, run: [RECORDS], next: RECORDS + 1 }];
  const delivered = state.deliver({
    kind: "deliver",
    group: "g",
    revision: 0,
    to: RECORDS + 2,
    recipients: [
      { member: "a", sequence: 0, picks: [], singles },
      { member: "b", sequence: 0, picks },
    ],
  });
  assert.deepEqual([delivered?.length, state.inFlight, state.behind], [2, RECORDS + 1, 1]);
  const settling = new PendingSettlements();
  const done = { outcome: OUTCOME_DONE, delayMs: undefined, reason: "", offsets: all };
  settling.add([{ deliveryId: 1, ...done }]);
  reads.count = 0;
  const waiting = [{ member: "c", sequence: 0, recordsMax: 10, bytesMax: 1_000 }];
  const picker = new Picker(state, new LaneIndex(), settling, 0, waiting);
  assert.equal(picker.finish("g"), undefined);
  assert.ok(reads.count < 20 * RECORDS, `${reads.count} reads`);
});
