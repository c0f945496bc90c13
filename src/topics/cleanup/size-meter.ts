/*
 * Brings the recorded sizes of a topic up to date from the files of one replica (ADR 76).
 *
 * New records get the size that they have here. A recorded size can only fall, as it does after compaction or compression,
 * so files that are larger than those of the original never make retention remove more.
 */
import { elementAt } from "../../base/errors.ts";
import { firstNotBefore } from "../../base/search.ts";
import { ifSound } from "../../storage/errors.ts";
import type { SegmentInfo } from "../../storage/log-types.ts";
import { HEADER_BYTES } from "../../storage/scan.ts";
import { ENTRY_BYTES } from "../../storage/segment-index.ts";
import type { StoredPartition } from "../reading/reader.ts";
import {
  mergeRanges,
  type RecordSizes,
  type SizedRange,
  sizesWithin,
  totalBytesOf,
} from "../state/record-sizes.ts";

export class SizeMeter {
  readonly #topic: StoredPartition;
  /** Takes the place of the recorded sizes until there are some. */
  #initial: RecordSizes | undefined;

  constructor(topic: StoredPartition) {
    this.#topic = topic;
  }

  /** The sizes of all records that the topic has at the call. It reads at most some index entries. */
  async measure(): Promise<RecordSizes> {
    const { sizes } = this.#topic.state;
    return this.#merge(await this.#update(sizes.length > 0 ? sizes : (this.#initial ?? [])));
  }

  /** The bytes of [first, end) in this replica's files. A share of the offsets would be wrong in a segment with removed records. */
  async diskBytesBetween(first: number, end: number): Promise<number> {
    return first < end ? elementAt(await this.#topic.log.diskBytesOf([{ first, end }]), 0) : 0;
  }

  /**
   * Must precede the first decision of retention. Copies that were made below feature level 16 have a frame for each
   * removed record, which must not count. If no sizes are recorded, this reads the segments that may be such copies, once.
   */
  async initialize(): Promise<void> {
    const { log, state } = this.#topic;
    if (state.sizes.length > 0 || this.#initial !== undefined) return;
    const suspects = log.segments().filter((one) => one.base < state.gapEnd && !isRewritten(one));
    const suspectEnds = new Set<number>(suspects.map(({ nextOffset }) => nextOffset));
    const initial: SizedRange[] = [];
    for (const range of await this.#update([])) {
      const bytes = suspectEnds.has(range.end)
        ? await ifSound(this.#copiedBytes(range))
        : undefined;
      initial.push({ ...range, bytes: bytes ?? range.bytes });
    }
    this.#initial = initial;
  }

  /** To be called when the replica has copied records from another one. */
  reset(): void {
    this.#initial = undefined;
  }

  /**
   * The sizes of a topic whose records have all been restored. The original kept these records within its limit, so
   * those without an archived size count at most as much as that leaves room for.
   *
   * @param retentionBytes the limit of the original; 0 if it had none
   */
  async measureRestored(archived: RecordSizes, retentionBytes: number): Promise<RecordSizes> {
    const sizes = await this.#update(archived);
    const isUnknown = ({ first, end }: SizedRange) =>
      end <= (archived[0]?.first ?? 0) || first >= (archived.at(-1)?.end ?? 0);
    const unknownBytes = totalBytesOf(sizes.filter(isUnknown));
    const roomBytes = Math.max(0, retentionBytes - (totalBytesOf(sizes) - unknownBytes));
    const factor = retentionBytes > 0 && unknownBytes > roomBytes ? roomBytes / unknownBytes : 1;
    return this.#merge(
      sizes.map((one) =>
        isUnknown(one) ? { ...one, bytes: Math.floor(one.bytes * factor) } : one,
      ),
    );
  }

  /** Lowers the known sizes, and adds a range for each segment that has other records. */
  async #update(known: RecordSizes): Promise<RecordSizes> {
    const { log, state } = this.#topic;
    const { startOffset, nextOffset } = state;
    const segments = log
      .segments()
      .map((one) => ({ first: one.base, end: one.nextOffset, bytes: Number.POSITIVE_INFINITY }));
    const kept = sizesWithin(known, startOffset, nextOffset);
    const ranges = [
      ...sizesWithin(segments, startOffset, kept[0]?.first ?? startOffset),
      ...kept,
      ...sizesWithin(segments, kept.at(-1)?.end ?? startOffset, nextOffset),
    ];
    const diskBytes = await log.diskBytesOf(ranges);
    return ranges.map((one, at) => ({
      ...one,
      bytes: Math.min(one.bytes, elementAt(diskBytes, at)),
    }));
  }

  /** Ranges within one segment are merged, because a trim between them would free nothing. */
  #merge(sizes: RecordSizes): RecordSizes {
    const segments = this.#topic.log.segments();
    const segmentOf = (offset: number) =>
      firstNotBefore(0, segments.length, (at) => elementAt(segments, at).base <= offset);
    return mergeRanges(sizes, ({ first, end }) => segmentOf(first) === segmentOf(end - 1));
  }

  /** What a new copy of these records would take. */
  async #copiedBytes({ first, end }: SizedRange): Promise<number> {
    let bytes = 0;
    for await (const { frames } of this.#topic.log.stored({ firstOffset: first, endOffset: end }))
      for (const data of frames) bytes += HEADER_BYTES + data.length + ENTRY_BYTES;
    return bytes;
  }
}

/** Whether compaction or compression has written all ordinary frames of the segment. Both join removed records. */
function isRewritten({ generation = 0, batches }: SegmentInfo): boolean {
  return generation > 0 && (batches?.uncompressedBytes ?? 0) === 0;
}
