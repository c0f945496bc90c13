import assert from "node:assert/strict";
import { test } from "node:test";
import { orderOf } from "../../src/archive/format/compacted-ranges.ts";
import { StateObjects } from "../../src/archive/format/state-objects.ts";
import { forAnotherName } from "../../src/archive/restore.ts";
import { isContinuation } from "../../src/archive/restoring/restore-source.ts";
import { SharedState } from "../../src/archive/restoring/shared-state.ts";
import { KIB } from "../../src/base/units.ts";
import { PartitionState } from "../../src/topics/state/partition-state.ts";
import { MemoryStore } from "./memory-store.ts";

const STATE = {
  timeUs: 1,
  startOffset: 0,
  nextOffset: 7,
  topicsMade: 1,
  bytes: new Uint8Array(65 * KIB).fill(255),
};
const TOPIC = { clusterId: "c", topicId: 1, name: "t", life: 0, state: STATE };

const CHECKS: Record<string, () => unknown> = {
  "counts as completely compacted": () => assert.equal(orderOf(STATE.bytes, 7).compactedTo, 7),
  "is restored unchanged under another name": () => assert.equal(forAnotherName(STATE), STATE),
  "continues no other topic": () => assert.equal(isContinuation(TOPIC, TOPIC), false),
  "stays in its head": async () =>
    assert.equal(
      await new StateObjects(new MemoryStore(), "states/").save(STATE, undefined),
      STATE,
    ),
};

for (const [behaviour, check] of Object.entries(CHECKS))
  test(`the state of a newer version ${behaviour}, but a bug of the decoder is thrown`, async (t) => {
    await check();
    for (const method of ["decode", "outline"] as const)
      t.mock.method(PartitionState, method, failWithBug);
    await assert.rejects(async () => check(), TypeError);
  });

test("partitions with the state of a newer version cannot be aligned", (t) => {
  assert.throws(() => new SharedState("t", [STATE]), { reason: "DATA_DIR_INVALID" });
  t.mock.method(PartitionState, "decode", failWithBug);
  assert.throws(() => new SharedState("t", [STATE]), TypeError);
});

function failWithBug(): never {
  throw new TypeError("A bug");
}
