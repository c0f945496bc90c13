import { KIB } from "../../base/units.ts";
import type { KeyRange } from "../../storage/sorted-runs/run-format.ts";
import type { LatestOffsets } from "../cleanup/latest-offsets.ts";
import type { Pass } from "../cleanup/pass.ts";
import { copiesOf, recordsOfKey } from "../keys/key-format.ts";
import type { KeyIndex } from "../keys/key-index.ts";
import type { PartitionState } from "../state/partition-state.ts";
import { type ExactRanges, rangesOf } from "../transactions/ranges.ts";

/** A search of the key index, or a read of a single record, costs about as much as a scan of so many bytes. */
export const SEARCH_BYTES = 16 * KIB;

/** What a search counts toward the rate of the workers. */
const PACED_BYTES = KIB;

/** Offsets that one search returns. */
const FOUND_MAX = 1_000;

/**
 * The offsets at which the key index lists records that the tombstones in `deleted` may erase. It lists neither trimmed nor
 * aborted records.
 * @returns undefined if there are more than `countMax`, or the index cannot find all
 */
export async function findCandidates(
  { keys, state }: { readonly keys: KeyIndex; readonly state: PartitionState },
  deleted: LatestOffsets,
  countMax: number,
  pass: Pass,
): Promise<ExactRanges | undefined> {
  const found: number[] = [];
  const search = async (range: KeyRange, from: number, before: number) => {
    for (let at = Math.max(from, state.startOffset); at < before && found.length <= countMax;) {
      const query = { from: at, before, newestFirst: false, max: FOUND_MAX };
      const { offsets, resumeOffset, indexing } = await keys.find(range, query);
      found.push(...offsets);
      await indexing;
      await pass.host.pace(PACED_BYTES);
      at = Math.max(resumeOffset, state.startOffset);
    }
  };
  // The index cannot lead to the copy of a delayed record whose original was trimmed.
  const mayMissCopies = () => state.startOffset > 0 && state.delays.copies.end > state.startOffset;
  if (!keys.isKept || mayMissCopies()) return undefined;
  for (const [key, tombstoneOffset] of deleted) await search(recordsOfKey(key), 0, tombstoneOffset);
  // The index lists the copy of a delayed record under the offset of its original.
  for (const offset of found.slice())
    await search(copiesOf(offset), offset, state.delays.copies.end);
  if (found.length > countMax || mayMissCopies()) return undefined;
  return rangesOf(Float64Array.from(found).sort());
}
