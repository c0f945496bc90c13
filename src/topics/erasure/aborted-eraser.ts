/*
 * Bounds the aborted ranges of a partition whose retention does not remove them.
 *
 * | step | file | what happens |
 * | --- | --- | --- |
 * | 1 | `cluster/maintenance/removal-planner.ts` | The leader finds too many ranges, and proposes `erase-aborted` with the offset that `nextAbortedErasedEnd` selects. `EraseDeletedKeys` proposes it for all ranges. |
 * | 2 | this file | Every replica removes the aborted records below that offset from its segments, and writes a checkpoint. |
 * | 3 | `cluster/maintenance/removal-planner.ts` | When all replicas, including learners, have reported that, the leader proposes `forget-aborted`. |
 *
 * Between steps 1 and 3, a repair omits these records from what it copies (`cluster/replicas/repair.ts`).
 */
import { type Pass, QUICK_RECORDS_MAX } from "../cleanup/pass.ts";
import type { Rule, Sweep } from "../cleanup/rule.ts";
import type { PartitionState } from "../state/partition-state.ts";

/** A partition with more aborted ranges erases their records. It does so earlier if memory is short. */
export const ABORTED_RANGES_KEPT = 65_536;

/**
 * The end of the next erasure; undefined if none is due. It shortens the conflict window only as far as is necessary to
 * drop half of the ranges.
 */
export function nextAbortedErasedEnd(state: PartitionState, rangesMax: number): number | undefined {
  const { aborted, abortedErasedEnd } = state.transactions;
  if (aborted.rangeCount <= rangesMax) return undefined;
  const wanted = Math.max(state.conflictWindowStart, aborted.endOf(aborted.rangeCount >> 1));
  // Replicas compare their histories by the last record that both have, so the last one stays unless a caller asks.
  const end = Math.min(wanted, erasableEndOf(state), state.nextOffset - 1);
  return end > abortedErasedEnd && end >= aborted.endOf(0) ? end : undefined;
}

/** The highest end of an erasure. */
export function erasableEndOf({ stableOffset, transactions }: PartitionState): number {
  return Math.min(transactions.aborted.end, stableOffset);
}

/** The rule that erases aborted records. After a restart, it finds its progress by reading them. */
export class AbortedEraser implements Rule {
  readonly canBeQuick = true;
  readonly #state: PartitionState;
  #savedEnd = 0;

  constructor(state: PartitionState) {
    this.#state = state;
  }

  /** The replica has no aborted record below this offset, also after a power failure. */
  get savedEnd(): number {
    return Math.max(this.#savedEnd, this.#state.transactions.forgottenEnd);
  }

  get isDue(): boolean {
    return this.savedEnd < this.#state.transactions.abortedErasedEnd;
  }

  async begin(pass: Pass): Promise<Sweep | undefined> {
    const state = this.#state;
    const [from, end] = [this.savedEnd, state.transactions.abortedErasedEnd];
    const count = state.transactions.aborted.countBetween(from, end);
    if (pass.isQuick && count > QUICK_RECORDS_MAX) return undefined;
    return {
      end,
      // Compaction, the sender of a copy or an earlier pass may have removed them already.
      find: (visit) => {
        const first = Math.max(visit.first, from);
        const last = Math.min(visit.end, end);
        return pass.select(state.transactions.aborted.slice(first, last).between());
      },
      saved: () => {
        this.#savedEnd = end;
      },
    };
  }
}
