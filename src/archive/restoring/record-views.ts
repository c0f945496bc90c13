/* The ways in which the uploads of a partition combine to the records of one time. */

import { type CompactedRange, orderOf, type RecordOrder } from "../format/compacted-ranges.ts";
import { countAt, type Division, undividedEnd } from "../format/divisions.ts";
import type { ArchivedRecords } from "../format/heads.ts";
import type { PartitionArchive } from "../format/partition-archive.ts";
import { type Slice, within } from "../format/slices.ts";
import type { SplitFamily } from "./split-family.ts";

/** One way to read a topic's records from the archive. */
export interface RecordView {
  readonly slices: readonly Slice[];
  readonly compacted: readonly CompactedRange[];
  readonly divisions?: readonly Division[] | undefined;
  readonly marksBefore: number;
  readonly endOffset: number;
  /** Tombstones may be missing, and nothing shows whether they have erased the records below this offset. */
  readonly uncomparedEnd?: number;
  /** From this offset on, the restore needs none of the records that are missing within the slices. */
  readonly erasedFrom?: number;
  /** Of the newest states of the heirs whose records it has. */
  readonly heirOrders?: readonly RecordOrder[];
}

export function viewOf(records: ArchivedRecords, endOffset: number): RecordView {
  const { parts, compacted, divisions, marksBefore } = records;
  const slices = parts.map((part) => ({ part, first: part.first, end: part.end }));
  return { slices: within(slices, 0, endOffset), compacted, divisions, marksBefore, endOffset };
}

/**
 * Continues a view with the later records of another one. They fit only as long as none of them was removed: it may be
 * the tombstone of a key that the older view has.
 */
export function continued(older: RecordView, newer: RecordView | undefined): RecordView {
  if (newer === undefined) return older;
  const { endOffset } = newer;
  const isCompacted = newer.compacted.some(([, end]) => end > older.endOffset);
  const divisions = newer.divisions?.map(
    ([first, count]): Division => [Math.max(first, older.endOffset), count],
  );
  return {
    slices: [...older.slices, ...within(newer.slices, older.endOffset, endOffset)],
    compacted: isCompacted
      ? [...older.compacted, [older.endOffset, Number.POSITIVE_INFINITY]]
      : older.compacted,
    divisions: [...(older.divisions ?? []), ...(divisions ?? [])],
    marksBefore: older.marksBefore,
    endOffset,
    uncomparedEnd: newer.marksBefore > older.endOffset ? wholeFrom(newer.slices, endOffset) : 0,
  };
}

/**
 * Adds the records that a later split had given to other partitions before they were read. The view loses the offsets
 * that the archive of one of those lacks.
 *
 * @param splitOffset that of the first split after the restored time
 */
export async function joined(
  view: RecordView,
  family: SplitFamily,
  splitOffset: number,
): Promise<RecordView> {
  const from = undividedEnd(view.divisions, family.partitionCount);
  const to = Math.min(splitOffset, view.endOffset);
  if (from >= to) return view;
  const heirs: { archive: PartitionArchive; slices: readonly Slice[] }[] = [];
  const [compacted, heirOrders] = [[...view.compacted], [] as RecordOrder[]];
  let { marksBefore } = view;
  let shared = within(view.slices, from, to);
  let count = countAt(view.divisions, to - 1);
  for (const partition of family.heirs) {
    if (partition >= count) break;
    const archive = await family.open(partition);
    const { state } = archive.head ?? {};
    const own = await oldestView(archive, to);
    const slices = within(own?.slices ?? [], from, to);
    shared = slices.flatMap(({ first, end }) => within(shared, first, end));
    if (own === undefined || state === undefined) break;
    heirs.push({ archive, slices });
    heirOrders.push(orderOf(state.bytes, state.nextOffset));
    count = Math.max(count, countAt(own.divisions, to - 1));
    for (const [first, end] of own.compacted)
      if (end > from) compacted.push([Math.max(first, from), end]);
    // The heir may have removed the tombstone of a record that only the partition's own parts have.
    if (own.marksBefore > from && from > (view.slices[0]?.first ?? from))
      compacted.push([from, Number.POSITIVE_INFINITY]);
    marksBefore = Math.max(marksBefore, own.marksBefore);
  }
  const slices = [
    ...within(view.slices, 0, from),
    ...shared.map((slice) => ({ ...slice, heirs })),
    ...within(view.slices, to, view.endOffset),
  ];
  return { ...view, slices, compacted, marksBefore, heirOrders };
}

/** The oldest upload that reaches an offset, because a later one may lack more. Undefined without a complete backup. */
async function oldestView(archive: PartitionArchive, end: number): Promise<RecordView | undefined> {
  const { head } = archive;
  if (head?.state === undefined) return undefined;
  const oldest = head.earlier.find(({ nextOffset }) => nextOffset >= end);
  if (oldest === undefined) return viewOf(head, head.state.nextOffset);
  return viewOf(await archive.partsOf(oldest, () => oldest.nextOffset), oldest.nextOffset);
}

/** The slices have no gap from the returned offset to `endOffset`. */
export function wholeFrom(slices: readonly Slice[], endOffset: number): number {
  let from = endOffset;
  for (const { first, end } of slices.toReversed()) {
    if (end < from) break;
    from = Math.min(from, first);
  }
  return from;
}
