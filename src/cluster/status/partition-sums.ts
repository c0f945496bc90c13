/**
 * The metrics of a partitioned topic combine the partitions on one server, and have no label for the partition. So the
 * number of series does not grow with the partitions, and the limit on series never leaves out a part of a topic.
 */

/** One counter that adds up those of a changing set of partitions. */
interface Counter {
  readonly total: number;
  /** The values that are included, by the IDs of their partitions. */
  readonly parts: ReadonlyMap<number, number>;
}

/** Adds up counters such that the sum neither falls nor jumps when a partition leaves this server or comes to it. */
export class CounterSums {
  #before = new Map<string, Counter>();
  #now = new Map<string, Counter>();

  /** Begins a reading. The series that the previous one did not have are forgotten. */
  begin(): void {
    this.#before = this.#now;
    this.#now = new Map();
  }

  /** @param parts the present values, by the IDs of their partitions */
  sum(series: string, parts: ReadonlyMap<number, number>): number {
    const before = this.#before.get(series);
    let total = before?.total ?? 0;
    for (const [id, value] of parts) {
      // A partition that is new here may bring along what it has counted elsewhere.
      const last = before === undefined ? 0 : (before.parts.get(id) ?? value);
      total += value < last ? value : value - last;
    }
    this.#now.set(series, { total, parts });
    return total;
  }
}
