import { ProglogError } from "../../../base/errors.ts";
import type { HeldRecords } from "../../../topics/groups/state.ts";
import type { PartitionGroups } from "../../../topics/topics.ts";
import { type Effect, GIVEN_BACK, SESSION_LOST } from "./acknowledgements.ts";

interface Holder {
  readonly group: string;
  readonly member: string;
}

/** One delivery to a member of a share group. The front end keeps it to return records after its request has ended. */
export class ShareLease {
  readonly #groups: PartitionGroups;
  readonly #holder: Holder;
  readonly #deliveryId: number;

  constructor(groups: PartitionGroups, { group, member }: Holder, deliveryId: number) {
    this.#groups = groups;
    this.#holder = { group, member };
    this.#deliveryId = deliveryId;
  }

  /** Whether the member still holds any of its records. */
  get isHeld(): boolean {
    return this.#held().some(({ deliveryId }) => deliveryId === this.#deliveryId);
  }

  /** Returns records that have not reached the client, without using an attempt. It never rejects. */
  giveBack(): Promise<void> {
    const own = this.#held().filter(({ deliveryId }) => deliveryId === this.#deliveryId);
    return this.#settle(own, GIVEN_BACK);
  }

  /**
   * Returns the unordered records of this delivery and of earlier ones, because their session has ended. The others stay
   * until their lease ends: the client may still be working on them, and no two members may work on one key. So do all
   * records under a limit on concurrency, whose slots would be used twice. It never rejects.
   */
  abandon(): Promise<void> {
    const lost = this.#held("shareable").filter(({ deliveryId }) => deliveryId <= this.#deliveryId);
    return this.#settle(lost, SESSION_LOST);
  }

  #held(only?: "shareable"): readonly HeldRecords[] {
    try {
      return this.#groups.heldBy(this.#holder.group, this.#holder.member, only);
    } catch (thrown) {
      // The leader has changed, or the consumer group was deleted.
      if (thrown instanceof ProglogError) return [];
      throw thrown;
    }
  }

  async #settle(held: readonly HeldRecords[], effect: Effect): Promise<void> {
    if (held.length === 0) return;
    const settlements = held.map((records) => ({ ...records, ...effect, delayMs: undefined }));
    // After a failure, the records come back when their lease ends.
    await this.#groups
      .settle({ ...this.#holder, sequence: 0, settlements })
      .catch((error) => this.#groups.attemptFailed(error));
  }
}
