import { CHECK_MS, type Vitals } from "../peers/vitals.ts";

/** Servers do not notice the loss of a peer at the same moment. */
const BROKEN_CHECKS = 1_500 / CHECK_MS;
/** A peer that the others have not reached for so long is down. */
const DOWN_CHECKS = 1_000 / CHECK_MS;
/** When it returns, each server dials it again after a back-off of its own. */
const REDIAL_CHECKS = 6_000 / CHECK_MS;

/** Finds the members that this server has no link to, although the other servers reach them. */
export class LinkWatch {
  broken: readonly string[] = [];
  /** For each member without a link, the checks at which the others reached it, and the latest ones at which they did not. */
  #counts = new Map<string, { reached: number; unreached: number }>();

  /**
   * @param lost the members with which messages do not pass in both directions
   * @param reports the current vitals of peers
   */
  check(lost: readonly string[], reports: ReadonlyMap<string, Vitals>): void {
    const witnesses = [...reports].filter(([nodeId]) => !lost.includes(nodeId));
    const before = this.#counts;
    this.#counts = new Map();
    for (const nodeId of lost) {
      const count = before.get(nodeId) ?? { reached: 0, unreached: 0 };
      this.#counts.set(nodeId, count);
      const own = reports.get(nodeId)?.unreached ?? [];
      const reaching = witnesses.filter(
        ([witness, { unreached }]) => !unreached.includes(nodeId) && !own.includes(witness),
      );
      // If most servers miss it, the fault is its own.
      const isReached = reaching.length > 0 && 2 * reaching.length >= witnesses.length;
      count.unreached = isReached ? 0 : count.unreached + 1;
      if (isReached) count.reached += 1;
      else if (count.unreached >= DOWN_CHECKS) count.reached = -REDIAL_CHECKS;
    }
    this.broken = lost.filter(
      (nodeId) => (this.#counts.get(nodeId)?.reached ?? 0) >= BROKEN_CHECKS,
    );
  }
}
