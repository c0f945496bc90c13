import type { Pass } from "../cleanup/pass.ts";
import type { Rule, Sweep } from "../cleanup/rule.ts";
import type { StoredPartition } from "../reading/reader.ts";

/** See `ServedCopies`. */
interface Copies {
  refuseBefore(offset: number): void;
}

/**
 * The rule that erases the trimmed records that share a segment with kept ones: see `../state/leftovers.ts`. A caller that waits asks
 * each replica instead. Its request is not stored, so the leader repeats it after a restart.
 */
export class TrimmedEraser implements Rule {
  readonly canBeQuick = true;
  readonly #topic: StoredPartition;
  readonly #copies: Copies;
  #wantedIndex = 0;
  #wantedEnd = 0;
  #savedEnd = 0;

  constructor(topic: StoredPartition, copies: Copies) {
    this.#topic = topic;
    this.#copies = copies;
  }

  /** The files have no record below this offset. */
  get savedEnd(): number {
    return this.#savedEnd;
  }

  get isDue(): boolean {
    return this.#savedEnd < this.#endOffset;
  }

  get #endOffset(): number {
    const { log, state } = this.#topic;
    const { trimmedEnd } = state.leftovers;
    return Math.max(this.#wantedEnd, trimmedEnd > log.firstOffset ? trimmedEnd : 0);
  }

  /**
   * Asks for the erasure of what the entries up to `index` have trimmed. They must be applied.
   * @returns whether the topic's files lack these records, also after a power failure
   */
  request(index: number): boolean {
    const { log, state } = this.#topic;
    // Without `erased.json`, a replica that loses its checkpoint would take the gap for a compaction, and compact the segment.
    if (index > this.#wantedIndex && state.keyErasure.endOffset > 0)
      [this.#wantedIndex, this.#wantedEnd] = [index, state.startOffset];
    return Math.min(this.#savedEnd, log.leavingOffset ?? Infinity) >= this.#wantedEnd;
  }

  async begin(pass: Pass): Promise<Sweep> {
    const [{ log }, from, end] = [this.#topic, this.#savedEnd, this.#endOffset];
    // The checkpoint deletes the closed segments that have only trimmed records.
    if (log.nextOffset === end) log.roll();
    return {
      end,
      find: async (visit) => {
        const first = visit.end > end ? Math.max(visit.first, from) : end;
        const found = await pass.select([[first, end]]);
        if (found.rangeCount > 0) this.#copies.refuseBefore(end);
        return found;
      },
      saved: () => {
        this.#savedEnd = end;
      },
    };
  }
}
