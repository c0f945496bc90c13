/*
 * Which key files are merged because reads have paid for it (ADR 29). A search that continues beyond the first offset of a file adds
 * its cost to that file's `paidCost`. Neighbors are merged when one file would have saved as much as it costs to write. Merges
 * therefore at most double the time that searches lose. All costs are multiples of the time that merging one entry takes.
 */

import { elementAt } from "../../base/errors.ts";

/** The search of one leaf, and the test of a filter. */
export const LEAF_COST = 16;
export const FILTER_COST = 1;

/** Each part of a merge needs buffers and an open file. */
const PARTS_MAX = 64;

interface PaidFile {
  readonly paidCost: number;
  readonly facts: { readonly listedCount: number } | undefined;
}

/**
 * The neighbors whose merge is most overdue. There are none if reads have paid for no merge.
 * @param chain adjacent files, the oldest first
 * @param fileCost of any new file
 */
export function paidPartsOf<File extends PaidFile>(chain: readonly File[], fileCost: number) {
  const costOf = (at: number) => elementAt(chain, at).facts?.listedCount ?? 0;
  let best = { first: 0, end: 0, surplus: 0 };
  for (let first = 0; first < chain.length; first += 1) {
    let surplus = -fileCost - costOf(first);
    for (let last = first + 1; last < Math.min(chain.length, first + PARTS_MAX); last += 1) {
      surplus += elementAt(chain, last).paidCost - costOf(last);
      if (surplus > best.surplus) best = { first, end: last + 1, surplus };
    }
  }
  return chain.slice(best.first, best.end);
}
