import { stemOfMember } from "../../base/member-names.ts";
import type { GroupState } from "../groups/state.ts";

/** A response lists at most this many canceled records, which is the most that a delivery has. */
export const CANCELED_LISTED_MAX = 1_000;

/**
 * The requests of `groups/cancel-requests.ts` that this leader has not told their workers yet. The member that holds a record has no
 * call open while it works, so the next Receive of any member of the same worker gets the notice, and does not wait.
 *
 * A notice is sent once, and is not replicated. If it is lost, the member learns of the request when it renews its lease.
 */
export class CancelNotices {
  readonly #byOffset = new Map<number, { readonly deliveryId: number; readonly stem: string }>();

  /** @returns the `stemOfMember` of the members that get the notice */
  add(state: GroupState, offset: number): string {
    // Workers that have crashed never take their notices.
    if (this.#byOffset.size > 2 * state.cancelRequests.size) this.#prune(state);
    const deliveryId = state.recordAt(offset)?.deliveryId ?? 0;
    const stem = stemOfMember(state.leaseOf(deliveryId)?.member ?? "");
    this.#byOffset.set(offset, { deliveryId, stem });
    return stem;
  }

  hasFor(state: GroupState, member: string): boolean {
    return this.#offsetsFor(state, member).length > 0;
  }

  /** Removes the notices for the member's worker. @returns their offsets */
  take(state: GroupState, member: string): number[] {
    const offsets = this.#offsetsFor(state, member).slice(0, CANCELED_LISTED_MAX);
    for (const offset of offsets) this.#byOffset.delete(offset);
    return offsets;
  }

  #offsetsFor(state: GroupState, member: string): number[] {
    if (this.#byOffset.size === 0) return [];
    this.#prune(state);
    const stem = stemOfMember(member);
    const offsets: number[] = [];
    for (const [offset, notice] of this.#byOffset) if (notice.stem === stem) offsets.push(offset);
    return offsets;
  }

  #prune({ cancelRequests }: GroupState): void {
    for (const [offset, { deliveryId }] of this.#byOffset)
      if (!cancelRequests.has({ offset, deliveryId })) this.#byOffset.delete(offset);
  }
}
