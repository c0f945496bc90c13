import assert from "node:assert/strict";
import { test } from "node:test";
import {
  ACKNOWLEDGE_TYPES,
  type AcknowledgementBatch,
  toSettlements,
} from "../../../../src/service/kafka/shares/acknowledgements.ts";
import {
  OUTCOME_DEAD_LETTER,
  OUTCOME_DONE,
  OUTCOME_FAILED,
  OUTCOME_RENEWED,
} from "../../../../src/topics/groups/commands.ts";

const { accept, gap, reject, release, renew } = ACKNOWLEDGE_TYPES;

function range(firstOffset: number, lastOffset: number, ...acknowledgeTypes: number[]) {
  return { firstOffset, lastOffset, acknowledgeTypes };
}

/** Each settlement is its outcome, followed by its offsets. */
function settle(batches: AcknowledgementBatch[], held: number[], isClosing = false) {
  const { isComplete, settlements } = toSettlements(
    batches,
    [{ deliveryId: 1, offsets: held }],
    isClosing,
  );
  return {
    isComplete,
    settled: settlements.map(({ offsets, outcome }) => [outcome, ...(offsets ?? [])]),
  };
}

const EACH_TYPE = [range(0, 4, accept, reject, release, renew, gap)];

test("each type of acknowledgement has its outcome", () => {
  assert.deepEqual(settle(EACH_TYPE, [0, 1, 2, 3, 4, 5]), {
    isComplete: true,
    settled: [
      [OUTCOME_DONE, 0],
      [OUTCOME_DEAD_LETTER, 1],
      [OUTCOME_FAILED, 2],
      [OUTCOME_RENEWED, 3],
      [OUTCOME_FAILED, 4],
    ],
  });
});

test("a closing member fails all that it has neither accepted nor rejected", () => {
  assert.deepEqual(settle(EACH_TYPE, [0, 1, 2, 3, 4, 5], true).settled, [
    [OUTCOME_DONE, 0],
    [OUTCOME_DEAD_LETTER, 1],
    [OUTCOME_FAILED, 2, 3, 4, 5],
  ]);
});

test("held records outside the ranges stay held", () => {
  assert.deepEqual(settle([range(1, 2, accept), range(5, 5, accept)], [0, 1, 2, 3, 5, 6]), {
    isComplete: true,
    settled: [[OUTCOME_DONE, 1, 2, 5]],
  });
});

test("a member must hold every acknowledged offset that is not a gap", () => {
  assert.deepEqual(settle([range(0, 2 ** 40, accept)], [1]), {
    isComplete: false,
    settled: [[OUTCOME_DONE, 1]],
  });
  assert.equal(settle([range(0, 1, gap, accept)], [1]).isComplete, true);
});

const REFUSED: [what: string, batches: AcknowledgementBatch[], message: RegExp][] = [
  ["overlapping ranges", [range(0, 1, accept), range(1, 2, accept)], /must not overlap/],
  ["a reversed range", [range(1, 0, accept)], /must rise/],
  ["a negative offset", [range(-1, 0, accept)], /must rise/],
  ["no type", [range(0, 0)], /one type, or one for each offset/],
  ["too few types", [range(0, 2, accept, accept)], /one type, or one for each offset/],
  ["an unknown type", [range(0, 0, 5)], /type 5 is not valid/],
];

for (const [what, batches, message] of REFUSED)
  test(`acknowledgements with ${what} are refused`, () => {
    assert.throws(() => settle(batches, [0]), { code: "INVALID_REQUEST", message });
  });
