// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { ProducerState } from "../../../src/client-core/append/producer-state.ts";

test("a batch keeps its sequence number and its unknown outcome until it is acknowledged", () => {
  const state = new ProducerState("private");
  state.open({ id: "p", epoch: 7 });
  state.markUnknown(1, 2);
  assert.deepEqual([state.mayBeAppended(0), state.mayBeAppended(1)], [false, true]);
  state.acknowledge();
  assert.deepEqual(state.stamp(0), { id: "p", epoch: 7, sequence: 1 });
  assert.deepEqual([state.mayBeAppended(0), state.canRenumber], [true, false]);
  state.acknowledge();
  assert.deepEqual([state.mayBeAppended(0), state.canRenumber], [false, true]);
});

test("the next epoch starts at 0, without the batches that were given up", () => {
  const state = new ProducerState("private");
  state.open({ id: "p", epoch: 7 });
  state.acknowledge();
  state.markUnknown(0, 1);
  state.fence();
  assert.equal(state.stamp(0), undefined);
  state.open({ id: "p", epoch: 8 });
  assert.deepEqual(state.stamp(0), { id: "p", epoch: 8, sequence: 0 });
  assert.equal(state.mayBeAppended(1), false);
});

const refusal = (reason: string) => ({ reason, message: "", isRetryable: false, mayBeDone: false });
const LOST = { reason: undefined, message: "", isRetryable: true, mayBeDone: true };

function opened(kind: ConstructorParameters<typeof ProducerState>[0] = "private"): ProducerState {
  const state = new ProducerState(kind);
  state.open({ id: "p", epoch: 1 });
  return state;
}

test("each kind of producer is reopened for its own reasons", () => {
  const reasons = ["PRODUCER_UNKNOWN", "SEQUENCE_GAP", "PRODUCER_FENCED", "TOPIC_REPLACED"];
  const reopening = (state: ProducerState) =>
    reasons.filter((reason) => state.needsReopening(refusal(reason)));
  assert.deepEqual(reopening(opened()), ["PRODUCER_UNKNOWN", "SEQUENCE_GAP", "PRODUCER_FENCED"]);
  assert.deepEqual(reopening(opened("shared")), ["PRODUCER_UNKNOWN", "SEQUENCE_GAP"]);
  assert.deepEqual(reopening(opened("streaming")), ["PRODUCER_UNKNOWN", "TOPIC_REPLACED"]);
});

test("a batch that may have been appended is neither renumbered nor moved to another partition", () => {
  const state = opened();
  assert.equal(state.release(LOST), false);
  assert.equal(state.callFailed(LOST), true);
  assert.equal(state.release(refusal("NO_QUORUM")), false);
  assert.equal(state.callFailed(refusal("PRODUCER_UNKNOWN")), false);
  assert.deepEqual(state.stamp(0), { id: "p", epoch: 1, sequence: 0 });
  assert.equal(state.giveUp(refusal("PRODUCER_UNKNOWN")), true);
  assert.equal(state.isOpen, false);
});

test("a failed condition proves that a lost attempt appended nothing, but still ends the epoch", () => {
  const state = opened();
  state.callFailed(LOST);
  assert.deepEqual([state.giveUp(refusal("KEY_CHANGED")), state.isOpen], [false, false]);
});
