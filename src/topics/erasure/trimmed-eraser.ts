import type { SegmentInfo } from "../../storage/log-types.ts";
import { type CompactionHost, readPiece, repairing } from "../cleanup/compactor.ts";
import type { StoredPartition } from "../reading/reader.ts";

/** See `ServedCopies`. */
interface Copies {
  refuseBefore(offset: number): void;
}

/**
 * Erases the trimmed records that share a segment with kept ones, for `EraseDeletedKeys`. No list shows their keys, so
 * those get no tombstone. Nothing of this is stored: after a restart, the leader asks again.
 */
export class TrimmedEraser {
  readonly #topic: StoredPartition;
  readonly #copies: Copies;
  readonly #mayReplace: () => boolean;
  #wantedIndex = 0;
  #wantedEnd = 0;
  #savedEnd = 0;

  /** @param mayReplace false while the files may not change, since they are ahead of the state */
  constructor(topic: StoredPartition, copies: Copies, mayReplace: () => boolean) {
    this.#topic = topic;
    this.#copies = copies;
    this.#mayReplace = mayReplace;
  }

  get isDue(): boolean {
    return this.#savedEnd < this.#wantedEnd && this.#mayReplace();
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

  /** @throws as `Compactor.run` */
  async run(host: CompactionHost): Promise<void> {
    if (!this.isDue) return;
    const [{ log }, end] = [this.#topic, this.#wantedEnd];
    if ((log.segments().at(-1)?.base ?? end) < end) log.roll();
    if (await this.#hasRecords(end, host)) await host.withRoom(() => this.#rewrite(end, host));
    // This also deletes the segments that have only trimmed records.
    await host.save();
    this.#savedEnd = end;
  }

  #segmentAcross(offset: number): SegmentInfo | undefined {
    return this.#topic.log.segments().find((one) => one.base < offset && offset < one.nextOffset);
  }

  async #hasRecords(end: number, host: CompactionHost): Promise<boolean> {
    for (let next = this.#segmentAcross(end)?.base ?? end; next < end;) {
      const { offsets, count, endAt, resumeOffset } = await readPiece(this.#topic, next, end);
      if (offsets.subarray(0, count).some((offset) => offset < end)) return true;
      await host.pace(endAt);
      next = resumeOffset;
    }
    return false;
  }

  async #rewrite(end: number, host: CompactionHost): Promise<void> {
    const { log, state } = this.#topic;
    const segment = this.#segmentAcross(end);
    if (segment === undefined) return;
    this.#copies.refuseBefore(end);
    const rewriting = {
      isRemoved: (offset: number) => offset < end,
      compresses: state.settings.compression === 1,
      pace: (bytes: number) => host.pace(bytes),
      mayReplace: this.#mayReplace,
    };
    await repairing(this.#topic, () => log.rewrite(segment.base, segment.nextOffset, rewriting));
  }
}
