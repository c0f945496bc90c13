import { elementAt } from "../../../base/errors.ts";
import { firstNotBefore } from "../../../base/search.ts";
import {
  OUTCOME_DEAD_LETTER,
  OUTCOME_DONE,
  OUTCOME_FAILED,
  OUTCOME_RELEASED,
  OUTCOME_RENEWED,
  type Settlement,
} from "../../../topics/groups/commands.ts";
import type { HeldRecords } from "../../../topics/groups/state.ts";
import { invalid } from "../groups/errors.ts";

/** A range of offsets, with one type for all of them or one for each. */
export interface AcknowledgementBatch {
  readonly firstOffset: number;
  readonly lastOffset: number;
  readonly acknowledgeTypes: readonly number[];
}

/** Kafka's types. A gap says that the offset has no record. */
export const ACKNOWLEDGE_TYPES = { gap: 0, accept: 1, release: 2, reject: 3, renew: 4 } as const;

export type Effect = Pick<Settlement, "outcome" | "reason">;

/** By type. Only offsets with records are leased, so a member that reports one as a gap has not processed it. */
const EFFECTS: readonly Effect[] = [
  { outcome: OUTCOME_FAILED, reason: "The Kafka consumer did not find the record" },
  { outcome: OUTCOME_DONE, reason: "" },
  { outcome: OUTCOME_FAILED, reason: "The Kafka consumer released the record" },
  { outcome: OUTCOME_DEAD_LETTER, reason: "The Kafka consumer rejected the record" },
  { outcome: OUTCOME_RENEWED, reason: "" },
];

/** As in Kafka, the end of a session uses an attempt, because one of its records may have caused it. */
const CLOSED: Effect = {
  outcome: OUTCOME_FAILED,
  reason: "The Kafka consumer closed before it finished the record",
};
export const SESSION_LOST: Effect = {
  outcome: OUTCOME_FAILED,
  reason: "The Kafka consumer lost its session",
};

/** For records that have not reached the client. */
export const GIVEN_BACK: Effect = { outcome: OUTCOME_RELEASED, reason: "" };

/**
 * Finds the deliveries of acknowledged records, which Kafka's protocol does not name. The work depends on the records that
 * the member holds, and not on the lengths of the ranges.
 * @returns `isComplete` is false if the member does not hold all acknowledged records
 * @throws INVALID_REQUEST
 */
export function toSettlements(
  batches: readonly AcknowledgementBatch[],
  held: readonly HeldRecords[],
  isClosing: boolean,
) {
  const { accept, gap, reject } = ACKNOWLEDGE_TYPES;
  let missingCount = countRecords(batches);
  const settlements: Settlement[] = [];
  for (const { deliveryId, offsets } of held) {
    const byEffect = new Map<Effect, number[]>();
    let at = 0;
    for (const offset of offsets) {
      // Most offsets are in the same range as their predecessor.
      if ((batches[at]?.lastOffset ?? offset) < offset)
        at = firstNotBefore(
          at,
          batches.length,
          (one) => elementAt(batches, one).lastOffset < offset,
        );
      const type = typeAt(batches[at], offset);
      if (type !== undefined && type !== gap) missingCount -= 1;
      const isUnfinished = isClosing && type !== accept && type !== reject;
      const effect = isUnfinished ? CLOSED : EFFECTS[type ?? EFFECTS.length];
      if (effect === undefined) continue;
      const same = byEffect.get(effect);
      if (same === undefined) byEffect.set(effect, [offset]);
      else same.push(offset);
    }
    for (const [{ outcome, reason }, same] of byEffect)
      settlements.push({ deliveryId, offsets: same, outcome, delayMs: undefined, reason });
  }
  return { settlements, isComplete: missingCount === 0 };
}

function typeAt(batch: AcknowledgementBatch | undefined, offset: number): number | undefined {
  if (batch === undefined || offset < batch.firstOffset) return undefined;
  const types = batch.acknowledgeTypes;
  return types[types.length === 1 ? 0 : offset - batch.firstOffset];
}

/** Counts the offsets that are not gaps. @throws INVALID_REQUEST */
function countRecords(batches: readonly AcknowledgementBatch[]): number {
  let count = 0;
  let previous = -1;
  for (const { acknowledgeTypes: types, firstOffset, lastOffset } of batches) {
    if (firstOffset <= previous || lastOffset < firstOffset)
      throw invalid("The ranges of acknowledgements must rise, and must not overlap");
    const length = lastOffset - firstOffset + 1;
    if (types.length !== 1 && types.length !== length)
      throw invalid("A range of acknowledgements must have one type, or one for each offset");
    for (const type of types) {
      if (EFFECTS[type] === undefined)
        throw invalid(`The acknowledgement type ${type} is not valid`);
      if (type !== ACKNOWLEDGE_TYPES.gap) count += length / types.length;
    }
    previous = lastOffset;
  }
  return count;
}
