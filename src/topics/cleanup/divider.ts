import { dividedEndOf } from "../reading/foreign-filter.ts";
import type { StoredPartition } from "../reading/reader.ts";
import { isForeign, type Lineage, splitCountOf, splitOffsetOf } from "../state/splits.ts";
import { ExactRanges } from "../transactions/ranges.ts";
import type { Pass, VisitRecord } from "./pass.ts";
import { noteProgress } from "./progress.ts";
import type { Rule, Sweep } from "./rule.ts";

/** The time from the pruning to the first pass, whose steps would otherwise delay the appends that have waited for the split. */
export const DIVIDING_DELAY_MS = 1_000;

/**
 * The rule that removes the foreign records after a split (ADR 109). It has every inherited segment rewritten, even one without such
 * records, because other partitions may share its files.
 *
 * The old files are freed when the last of those partitions has replaced them. A pass therefore takes one segment, and none while
 * another partition is behind. The rule also joins the rewrites of other rules, which would otherwise copy foreign records. It must
 * therefore come last.
 */
export class Divider implements Rule {
  readonly canWait = true;
  readonly #topic: StoredPartition;

  constructor(topic: StoredPartition) {
    this.#topic = topic;
  }

  /** See `dividedEndOf`. */
  get endOffset(): number {
    return dividedEndOf(this.#topic.log, this.#topic.state.lineage);
  }

  /** Whether the files may have foreign records. */
  get isPending(): boolean {
    return this.endOffset < splitOffsetOf(this.#topic.state.lineage);
  }

  get isDue(): boolean {
    const { lineage, isRestoring } = this.#topic.state;
    return lineage?.isPruned === true && !isRestoring && this.isPending;
  }

  /** The size of the inherited segments that have not been rewritten. It is above 0 while {@link isPending}. */
  get remainingBytes(): number {
    if (!this.isPending) return 0;
    const [from, end] = [this.endOffset, splitOffsetOf(this.#topic.state.lineage)];
    const bytes = this.#topic.log
      .segments()
      .filter(({ base, nextOffset }) => base < end && nextOffset > from)
      .reduce((sum, one) => sum + one.storeBytes + one.indexBytes, 0);
    return Math.max(1, bytes);
  }

  async begin(pass: Pass): Promise<Sweep | undefined> {
    const { log, state } = this.#topic;
    const { lineage } = state;
    const relativesEnd = pass.host.relativesEnd?.();
    if (lineage?.isPruned !== true || relativesEnd === undefined) return undefined;
    const [from, end] = [this.endOffset, splitOffsetOf(lineage)];
    const isAhead = from > relativesEnd;
    let hasTurn = !isAhead;
    /** The end of the last visit; undefined once the pass has left a segment as it was. */
    let reached: number | undefined = from;
    const advance = (endOffset: number) =>
      noteProgress(log, { divided: { partitionCount: splitCountOf(lineage), endOffset } });
    return {
      end,
      isIncidental: isAhead,
      async find(visit) {
        if (visit.end <= from) return new ExactRanges();
        if (!hasTurn && !visit.compacts && visit.removed.rangeCount === 0) {
          reached = undefined;
          return new ExactRanges();
        }
        hasTurn = false;
        if (reached !== undefined) reached = visit.end;
        visit.isForeign = foreignTestOf(lineage);
        return new ExactRanges();
      },
      removed() {
        if (reached !== undefined && reached > from) advance(Math.min(reached, end));
      },
      finish() {
        if (reached !== undefined) advance(end);
      },
    };
  }
}

export function foreignTestOf(lineage: Lineage): VisitRecord<boolean> {
  return (bytes, start, end, offset) => isForeign(lineage, bytes, start, end, offset);
}
