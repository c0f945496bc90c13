import type { LanePick } from "../groups/commands.ts";
import type { Lane } from "../groups/lane.ts";
import { IN_FLIGHT } from "../groups/open-record.ts";
import type { GroupState } from "../groups/state.ts";
import type { PendingSettlements } from "./pending-settlements.ts";
import type { KeyTurn, PickedDelivery, WaitingMember } from "./picker.ts";
import { PASSING_DELIVERIES_MAX } from "./turns.ts";

/**
 * Divides a quota among the keys. Without a quota, a key with a backlog is busy, so the scan passes its records and finds
 * those of other keys. With one, the key is free whenever a job may start, and its records are always the oldest.
 *
 * So the scan also passes the records of a free lane that has had its turn. The lanes that are behind are served in the
 * order in which they became free, and alternate with the scan, so that neither old nor new keys starve. Records whose
 * keys all differ are never passed, and keep their order. A record without a key cannot be passed.
 *
 * With turns alone, a key with more jobs than the others would finish last, one job at a time, while the other slots are
 * idle. So half of the slots in use go to the oldest passed records, whether or not it is their turn.
 *
 * Nothing here is replicated. Under a new leader, a lane that is not behind yet gets one more turn.
 */
export class KeyTurns {
  /** The lanes that have got new records since the scan was last at the end of the topic. */
  readonly #served = new Set<Lane>();
  #isScanFirst = false;
  #waitCount = 0;
  /** The picks by age whose jobs may still be running. */
  #byAge: readonly LanePick[] = [];
  /** The jobs that were picked by age since the last one that was picked in its turn. */
  #byAgeStreak = 0;

  /** @param startCount how many jobs the quota and the waiting members can start now */
  next(state: GroupState, settling: PendingSettlements, startCount: number): KeyTurn {
    const { inFlight, lanes, limitedBehind, settings } = state;
    this.#byAge = this.#byAge.filter(({ lane, run }) => {
      const first = lanes.get(lane)?.open[0];
      if (first?.status !== IN_FLIGHT || first.offset !== run[0]) return false;
      return !settling.includes(first.offset, first.deliveryId);
    });
    let slotCount = inFlight + startCount;
    // A settlement is still pending for a moment after it was applied.
    settling.forEach(({ offset, deliveryId }) => {
      if (state.recordAt(offset, deliveryId)?.status === IN_FLIGHT) slotCount -= 1;
    });
    const byAgeRoom = Math.floor(slotCount / 2) - this.#byAge.length;
    // Free lanes take at most half of the room that the others leave for lanes that are behind, so they never halt the group.
    const spareCount = settings.keysBehindMax - limitedBehind - lanes.readyPassed.size;
    const yieldingMax = Math.floor(spareCount / 2);
    return {
      // The streak is limited, because slow jobs may occupy all other slots.
      byAgeMax: Math.min(startCount, byAgeRoom, slotCount - this.#byAgeStreak),
      isScanFirst: this.#isScanFirst && yieldingMax > 0,
      mayWaitForScan: this.#waitCount < PASSING_DELIVERIES_MAX,
      served: this.#served,
      yieldingMax,
    };
  }

  /** Notes a delivery that is proposed. @param endOffset the topic's stable offset */
  count(
    picked: PickedDelivery<WaitingMember>,
    { lanes, settings }: GroupState,
    endOffset: number,
  ): void {
    const { command, recordCount, retryCount, behindCount, byAge, waitsForScan } = picked;
    const inTurnCount = recordCount - retryCount - byAge.length;
    this.#byAge = this.#byAge.concat(byAge);
    this.#byAgeStreak = inTurnCount > 0 ? 0 : this.#byAgeStreak + byAge.length;
    const [dueLane] = lanes.readyPassed;
    const hasRotated = behindCount > byAge.length || byAge.some(({ lane }) => lane === dueLane);
    if (waitsForScan || hasRotated) this.#isScanFirst = true;
    else if (inTurnCount > 0) this.#isScanFirst = false;
    this.#waitCount = waitsForScan ? this.#waitCount + 1 : 0;
    if (command.to >= endOffset || 2 * this.#served.size > settings.keysBehindMax)
      this.#served.clear();
    if (command.to >= endOffset) return;
    for (const { singles } of command.recipients)
      for (const lane of singles?.lanes ?? []) this.#served.add(lane);
  }
}
