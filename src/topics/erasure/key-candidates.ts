import { elementAt } from "../../base/errors.ts";
import { KIB } from "../../base/units.ts";
import type { KeyRange } from "../../storage/sorted-runs/run-format.ts";
import type { LatestOffsets } from "../cleanup/latest-offsets.ts";
import type { Pass } from "../cleanup/pass.ts";
import {
  ALL_COPIES,
  BEFORE_COPIES,
  copiesOf,
  originalOffsetOf,
  recordsOfKey,
} from "../keys/key-format.ts";
import type { KeyIndex } from "../keys/key-index.ts";
import { ALWAYS_WAIT, UNKNOWN } from "../keys/key-query.ts";
import type { PartitionState } from "../state/partition-state.ts";
import { type ExactRanges, rangesOf } from "../transactions/ranges.ts";

/** A search of the key index, or a read of a single record, costs about as much as a scan of so many bytes. */
export const SEARCH_BYTES = 16 * KIB;

/** What a search counts toward the rate of the workers. */
const PACED_BYTES = KIB;

/** Offsets that one search returns. */
const FOUND_MAX = 1_000;

interface Sources {
  readonly keys: KeyIndex;
  readonly state: PartitionState;
}

/**
 * The offsets at which the key index lists records that the tombstones in `deleted` may erase. It lists neither trimmed nor
 * aborted records.
 * @returns undefined if there are more than `countMax`, or the index cannot find all
 */
export async function findCandidates(
  { keys, state }: Sources,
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
  if (!keys.isKept) return undefined;
  for (const [key, tombstoneOffset] of deleted) await search(recordsOfKey(key), 0, tombstoneOffset);
  // The index lists the copy of a delayed record under the offset of its original. A trimmed one may have had any key.
  const trimmed = await trimmedOriginals({ keys, state }, countMax - found.length);
  if (trimmed === undefined) return undefined;
  for (const offset of new Set([...found, ...trimmed]))
    await search(copiesOf(offset), offset, state.delays.copies.end);
  return found.length > countMax ? undefined : rangesOf(Float64Array.from(found).sort());
}

/** The trimmed records that have copies. @returns undefined if there are more than `countMax`, or the index cannot tell */
async function trimmedOriginals({ keys, state }: Sources, countMax: number) {
  const range = { from: state.startOffset, before: state.delays.copies.end };
  const found: number[] = [];
  if (range.from === 0 || range.before <= range.from) return found;
  for (let after = BEFORE_COPIES; found.length <= countMax;) {
    const page = await keys.keysAfter(ALL_COPIES, after, FOUND_MAX, range, ALWAYS_WAIT);
    if (page === UNKNOWN || keys.unindexed.hasAnyBetween(range.from, range.before)) break;
    const trimmed = page.map(originalOffsetOf).filter((offset) => offset < range.from);
    found.push(...trimmed);
    if (trimmed.length < FOUND_MAX) return found;
    after = copiesOf(elementAt(trimmed, FOUND_MAX - 1));
  }
  return undefined;
}
