/* The records that a split had given to other partitions before the archive read them (ADR 109). */

import type { Lineage } from "../../topics/state/splits.ts";

/** From `first` on, parts may have been read when the topic had split into this number of partitions. They lack foreign records. */
export type Division = readonly [first: number, partitionCount: number];

/** The lineage without the splits into more than this number of partitions. */
export function lineageUpTo(lineage: Lineage | undefined, count: number): Lineage | undefined {
  const splits = lineage?.splits.filter((split) => split.count <= count) ?? [];
  return lineage && splits.length > 0 ? { ...lineage, splits } : undefined;
}

/**
 * Notes a gap from the offset `removed` on, if a split may have made it.
 * @param lineage that of a state that was captured after the gap was read
 */
export function withDivision(
  divisions: readonly Division[] | undefined,
  removed: number,
  lineage: Lineage | undefined,
): readonly Division[] | undefined {
  const { offset = 0, count = 0 } = lineage?.splits.at(-1) ?? {};
  if (removed >= offset || countAt(divisions, removed) >= count) return divisions;
  return [...(divisions ?? []).filter(([, known]) => known !== count), [removed, count]];
}

/** The highest number of partitions at which records up to this offset were read; 0 if no split has left a gap there. */
export function countAt(divisions: readonly Division[] = [], offset: number): number {
  return Math.max(0, ...divisions.map(([first, count]) => (first <= offset ? count : 0)));
}

/** Below the returned offset, the parts have all records that the partition had with this number of partitions. */
export function undividedEnd(divisions: readonly Division[] = [], partitionCount: number): number {
  return Math.min(...divisions.flatMap(([first, count]) => (count > partitionCount ? first : [])));
}
