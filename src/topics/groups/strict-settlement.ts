import type { TransactionSettlement } from "./commands.ts";
import { OUTCOME_DONE, type Settlement } from "./commands.ts";
import { DEAD_LETTER, type LaneState } from "./open-record.ts";
import type { GroupState } from "./state.ts";

/** Why a transaction cannot settle a record. */
interface Obstacle {
  readonly offset: number;
  readonly why: string;
}

/** The first record that is finished already or has been delivered again. Neither is ever undone. */
export function findLost(
  state: GroupState,
  { deliveries }: TransactionSettlement,
): Obstacle | undefined {
  for (const { deliveryId, offsets } of deliveries) {
    const offset = offsets.find((one) => !isOf(state, one, deliveryId));
    if (offset !== undefined) return { offset, why: "it was settled or delivered again" };
  }
  return undefined;
}

/**
 * Returns settlements that are certain to finish all records of a transaction, or the reason why there are none. An
 * ordinary settlement finishes as many records as it can.
 */
export function planSettlement(
  state: GroupState,
  settlement: TransactionSettlement,
): Settlement[] | Obstacle {
  const lost = findLost(state, settlement);
  if (lost !== undefined) return lost;
  const finishedCounts = new Map<LaneState, number>();
  const planned: Settlement[] = [];
  for (const { deliveryId, offsets: required, earlierOffsets } of settlement.deliveries) {
    const earlier = earlierOffsets.filter((offset) => isOf(state, offset, deliveryId));
    const offsets = [...new Set([...earlier, ...required])].sort((left, right) => left - right);
    for (const offset of offsets) {
      const lane = state.recordAt(offset, deliveryId)?.within;
      if (lane === undefined) continue;
      const count = finishedCounts.get(lane) ?? 0;
      if (lane.open[count]?.offset !== offset)
        return { offset, why: "an earlier record of its key is not settled" };
      finishedCounts.set(lane, count + 1);
    }
    planned.push({ deliveryId, offsets, outcome: OUTCOME_DONE, delayMs: undefined, reason: "" });
  }
  return planned;
}

/** As {@link planSettlement}, for records that must be in flight until the transaction ends. */
export function planHold(
  state: GroupState,
  settlement: TransactionSettlement,
): Settlement[] | Obstacle {
  const planned = planSettlement(state, settlement);
  if (!Array.isArray(planned)) return planned;
  for (const { deliveryId, offsets } of planned) {
    for (const offset of offsets) {
      const { status, within } = state.recordAt(offset, deliveryId) ?? {};
      if (status === DEAD_LETTER) return { offset, why: "it is a dead letter" };
      if (within !== undefined && within.open[0]?.deliveryId !== deliveryId)
        return { offset, why: "an earlier record of its key was delivered again" };
    }
  }
  return planned;
}

function isOf(state: GroupState, offset: number, deliveryId: number): boolean {
  if (state.handover?.freezes(deliveryId)) return false;
  return state.recordAt(offset, deliveryId)?.deliveryId === deliveryId;
}
