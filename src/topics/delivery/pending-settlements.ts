import { firstFrom, OUTCOME_DONE, type Settlement } from "../groups/commands.ts";

interface DeliveredRecord {
  readonly offset: number;
  readonly deliveryId: number;
}

/**
 * The settlements that the leader has received and not applied yet. The next delivery is applied after them, so the
 * picker treats their records as done, and their lanes continue without waiting for another entry. If a settlement has
 * no effect after all, applying the delivery finds the lane busy and passes it.
 */
export class PendingSettlements {
  /** The offsets that are settled as done, by delivery ID. Invariant: each list rises. */
  readonly #done = new Map<number, (readonly number[])[]>();
  /** The number of offsets in these lists. */
  count = 0;

  get isEmpty(): boolean {
    return this.#done.size === 0;
  }

  add(settlements: readonly Settlement[]): void {
    for (const { outcome, deliveryId, offsets } of settlements) {
      if (outcome !== OUTCOME_DONE) continue;
      this.count += offsets.length;
      const others = this.#done.get(deliveryId);
      if (others === undefined) this.#done.set(deliveryId, [offsets]);
      else others.push(offsets);
    }
  }

  /** Removes settlements that were applied or refused. */
  delete(settlements: readonly Settlement[]): void {
    for (const { outcome, deliveryId, offsets } of settlements) {
      const all = outcome === OUTCOME_DONE ? this.#done.get(deliveryId) : undefined;
      if (all === undefined) continue;
      // Only one copy is removed, because a retry may have added the same offsets.
      const at = all.indexOf(offsets);
      if (at < 0) continue;
      all.splice(at, 1);
      this.count -= offsets.length;
      if (all.length === 0) this.#done.delete(deliveryId);
    }
  }

  includes(offset: number, deliveryId: number): boolean {
    if (this.#done.size === 0) return false;
    return (
      this.#done
        .get(deliveryId)
        ?.some((offsets) => offsets[firstFrom(offsets, offset)] === offset) === true
    );
  }

  /** Calls `visit` with each record that counts as done. */
  forEach(visit: (record: DeliveredRecord) => void): void {
    for (const [deliveryId, all] of this.#done) {
      for (const offsets of all) for (const offset of offsets) visit({ offset, deliveryId });
    }
  }
}
