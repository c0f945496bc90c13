/*
 * Bounds the aborted ranges of a partition whose retention does not remove them.
 *
 * | step | file | what happens |
 * | --- | --- | --- |
 * | 1 | `cluster/maintenance/retention.ts` | The leader finds too many ranges, and proposes `erase-aborted` with the offset that `nextErasedEnd` selects. `EraseDeletedKeys` proposes it for all ranges. |
 * | 2 | this file | Every replica rewrites its segments without the aborted records below that offset, and writes a checkpoint. |
 * | 3 | `cluster/maintenance/retention.ts` | When all replicas, including learners, have reported that, the leader proposes `forget-aborted`. |
 *
 * Between steps 1 and 3, a repair omits these records from what it copies (`cluster/replicas/repair.ts`).
 */
import type { SegmentInfo } from "../../storage/log-types.ts";
import { type CompactionHost, readPiece, repairing } from "../cleanup/compactor.ts";
import type { StoredPartition } from "../reading/reader.ts";
import type { PartitionState } from "../state/partition-state.ts";

/** A partition with more aborted ranges erases their records. It does so earlier if memory is short. */
export const ABORTED_RANGES_KEPT = 65_536;

/**
 * The end of the next erasure; undefined if none is due. It shortens the conflict window only as far as is necessary to
 * drop half of the ranges.
 */
export function nextErasedEnd(state: PartitionState, rangesMax: number): number | undefined {
  const { aborted, erasedEnd } = state.transactions;
  if (aborted.rangeCount <= rangesMax) return undefined;
  const wanted = Math.max(state.conflictWindowStart, aborted.endOf(aborted.rangeCount >> 1));
  // Replicas compare their histories by the last record that both have, so the last one stays unless a caller asks.
  const end = Math.min(wanted, erasableEndOf(state), state.nextOffset - 1);
  return end > erasedEnd && end >= aborted.endOf(0) ? end : undefined;
}

/** The highest end of an erasure. */
export function erasableEndOf({ stableOffset, transactions }: PartitionState): number {
  return Math.min(transactions.aborted.end, stableOffset);
}

/** Erases aborted records from the files of one replica. After a restart, it finds its progress by reading them. */
export class AbortedEraser {
  readonly #topic: StoredPartition;
  readonly #mayReplace: () => boolean;
  #rewrittenEnd = 0;
  #savedEnd = 0;

  /** @param mayReplace false while the files may not change, since they are ahead of the state */
  constructor(topic: StoredPartition, mayReplace: () => boolean) {
    this.#topic = topic;
    this.#mayReplace = mayReplace;
  }

  /** The replica has no aborted record below this offset, also after a power failure. */
  get savedEnd(): number {
    return Math.max(this.#savedEnd, this.#topic.state.transactions.forgottenEnd);
  }

  get isDue(): boolean {
    return this.savedEnd < this.#topic.state.transactions.erasedEnd && this.#mayReplace();
  }

  /** @throws as `Compactor.run` */
  async run(host: CompactionHost): Promise<void> {
    if (!this.isDue) return;
    const { log, recent, state } = this.#topic;
    const end = state.transactions.erasedEnd;
    if ((log.segments().at(-1)?.base ?? end) < end) log.roll();
    for (const segment of log.segments()) {
      const segmentEnd = Math.min(segment.nextOffset, end);
      if (segmentEnd <= this.#rewrittenEnd) continue;
      if (await this.#hasAborted(segment.base, segmentEnd, host))
        await host.withRoom(() => this.#rewrite(segment, host));
      this.#rewrittenEnd = segmentEnd;
    }
    recent.dropBefore(end);
    await host.save();
    this.#savedEnd = end;
  }

  /** Compaction, the sender of a copy or an earlier run may have removed them already. */
  async #hasAborted(first: number, end: number, host: CompactionHost): Promise<boolean> {
    const { state } = this.#topic;
    for (let next = first; ;) {
      const { aborted } = state.transactions;
      next = aborted.nextFrom(Math.max(next, state.startOffset));
      if (next >= end) return false;
      const { offsets, count, endAt, resumeOffset } = await readPiece(this.#topic, next, end);
      const isAborted = (offset: number) => offset < end && aborted.has(offset);
      if (offsets.subarray(0, count).some(isAborted)) return true;
      await host.pace(endAt);
      next = resumeOffset;
    }
  }

  async #rewrite({ base, nextOffset }: SegmentInfo, host: CompactionHost): Promise<void> {
    const { log, state } = this.#topic;
    const rewriting = {
      isRemoved: (offset: number) => state.transactions.isErased(offset),
      compresses: state.settings.compression === 1,
      pace: (bytes: number) => host.pace(bytes),
      mayReplace: this.#mayReplace,
    };
    await repairing(this.#topic, () => log.rewrite(base, nextOffset, rewriting));
    await host.save();
  }
}
