import { OwnerCounts, ownerOf } from "./producer-owners.ts";

/**
 * Producers of a table without an owner. Adding one more removes the one that was idle for longest. There may be as
 * many again with an owner (`producer-owners.ts`), and neither kind evicts the other.
 */
export const PRODUCERS_MAX = 4_096;

type IsPinned<Producer> = (id: string, producer: Producer) => boolean;

/** A bounded map of producers by their stored IDs, in the order of their last use. */
export class ProducerSlots<Producer> {
  readonly #producers = new Map<string, Producer>();
  readonly #owned = new OwnerCounts();

  /** The one that was idle for longest comes first. */
  get all(): ReadonlyMap<string, Producer> {
    return this.#producers;
  }

  get owned(): Readonly<Pick<OwnerCounts, "countOf" | "total">> {
    return this.#owned;
  }

  /**
   * Adds or replaces a producer, as the one that was used last.
   * @param isPinned selects producers without an owner that must stay. If all must, the table exceeds its limit
   * @returns the ID of the producer that it has evicted
   */
  use(id: string, producer: Producer, isPinned?: IsPinned<Producer>): string | undefined {
    let victim: string | undefined;
    if (!this.#producers.delete(id)) {
      victim = this.#victimFor(id, isPinned);
      if (victim !== undefined) this.delete(victim);
      this.#owned.change(id, 1);
    }
    this.#producers.set(id, producer);
    return victim;
  }

  delete(id: string): void {
    if (this.#producers.delete(id)) this.#owned.change(id, -1);
  }

  /** The producer that must make room for a new one; undefined if there is room. */
  #victimFor(newId: string, isPinned?: IsPinned<Producer>): string | undefined {
    const ownedCount = this.#owned.total;
    if (ownerOf(newId) !== undefined) {
      return ownedCount < PRODUCERS_MAX
        ? undefined
        : this.#owned.victimAmong(this.#producers.keys());
    }
    if (this.#producers.size - ownedCount < PRODUCERS_MAX) return undefined;
    for (const [id, producer] of this.#producers)
      if (ownerOf(id) === undefined && !isPinned?.(id, producer)) return id;
    return undefined;
  }
}
