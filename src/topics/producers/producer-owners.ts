import { encodeText } from "../../base/bytes.ts";
import { sha256 } from "../../platform/sha256.ts";

/*
 * A caller that has `append` but not `produce` owns its producers. The topic stores their IDs as `OWNER/ID`, which no
 * client can send, so such a caller can neither fence nor use another caller's producer. This needs feature level 9.
 */

/** An owner is 132 bits of a hash, in base64url. */
const OWNER_CHARACTERS = 22;

/** An owner with at most this many producers loses one only if it is the least recently used of all owned ones. */
export const OWNER_SHARE = 64;

/** @param writer identifies a caller on every server, whichever of its credentials it presents */
export function ownerFor(writer: string): string {
  return Buffer.from(sha256(encodeText(writer)))
    .toString("base64url")
    .slice(0, OWNER_CHARACTERS);
}

/** The ID under which the producer is stored. */
export function ownedId(owner: string | undefined, id: string): string {
  return owner === undefined ? id : `${owner}/${id}`;
}

export function ownerOf(storedId: string): string | undefined {
  return storedId[OWNER_CHARACTERS] === "/" ? storedId.slice(0, OWNER_CHARACTERS) : undefined;
}

/** The ID that the client chose. */
export function clientIdOf(storedId: string): string {
  return ownerOf(storedId) === undefined ? storedId : storedId.slice(OWNER_CHARACTERS + 1);
}

/** How many producers each owner has in a topic. It is derived from their IDs, and not stored. */
export class OwnerCounts {
  readonly #counts = new Map<string, number>();
  /** The producers of all owners. */
  total = 0;

  countOf(owner: string): number {
    return this.#counts.get(owner) ?? 0;
  }

  change(storedId: string, by: 1 | -1): void {
    const owner = ownerOf(storedId);
    if (owner === undefined) return;
    const count = (this.#counts.get(owner) ?? 0) + by;
    if (count === 0) this.#counts.delete(owner);
    else this.#counts.set(owner, count);
    this.total += by;
  }

  /**
   * The owned producer to evict: one of the owner that has the most, if that is more than its share. So a caller that
   * opens producers without end soon evicts only its own.
   * @param storedIds of all producers, least recently used first
   */
  victimAmong(storedIds: Iterable<string>): string | undefined {
    let most = 0;
    for (const count of this.#counts.values()) most = Math.max(most, count);
    const countMin = most > OWNER_SHARE ? most : 1;
    for (const id of storedIds) {
      if ((this.#counts.get(ownerOf(id) ?? "") ?? 0) >= countMin) return id;
    }
    return undefined;
  }
}
