import { TEMPORARY_PRODUCER_PREFIX } from "../../base/temporary-producers.ts";
import { isTemporaryProducerId } from "../definitions/names.ts";
import { clientIdOf, ownedId } from "./producer-owners.ts";
import { PRODUCERS_MAX, type ProducerSlots } from "./producer-slots.ts";

/** With this many temporary producers, a new one takes over the ID of the one that was idle for longest. */
export const TEMPORARY_PRODUCERS_MAX = 1_024;

/** The same in a full table. With fewer, commands that run at the same time would fence each other. */
export const TEMPORARY_PRODUCERS_MIN = 256;

export type KnownProducers = Pick<ProducerSlots<unknown>, "all" | "owned">;

/**
 * Chooses the IDs of temporary producers, so that any number of short commands occupies a bounded part of a partition's
 * table. Only the leader chooses: its entry opens an ordinary producer, which fences the previous user of the ID.
 */
export class TemporaryProducers {
  /** The stored IDs whose entries have not been applied yet, so the table still lists them as idle. */
  readonly #opening = new Set<string>();

  /** Calls `open` with the ID to use instead of `wantedId`. Each owner has its own temporary producers. */
  async open<T>(
    known: KnownProducers,
    owner: string | undefined,
    wantedId: string,
    open: (producerId: string) => Promise<T>,
  ): Promise<T> {
    const producerId = this.#idToReuse(known, owner) ?? wantedId;
    const storedId = ownedId(owner, producerId);
    this.#opening.add(storedId);
    try {
      return await open(producerId);
    } finally {
      this.#opening.delete(storedId);
    }
  }

  #idToReuse({ all, owned }: KnownProducers, owner: string | undefined): string | undefined {
    const prefix = ownedId(owner, TEMPORARY_PRODUCER_PREFIX);
    const storedIds = [...all.keys()].filter(
      (id) => id.startsWith(prefix) && isTemporaryProducerId(clientIdOf(id)),
    );
    const isFull = (owner === undefined ? all.size - owned.total : owned.total) >= PRODUCERS_MAX;
    if (storedIds.length < (isFull ? TEMPORARY_PRODUCERS_MIN : TEMPORARY_PRODUCERS_MAX)) return;
    const idlest = storedIds.find((id) => !this.#opening.has(id));
    return idlest && clientIdOf(idlest);
  }
}
