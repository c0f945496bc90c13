import { type ArchivedPart, PART_BYTES } from "../format/heads.ts";

/** Small parts at the end that are merged into one. */
const MERGED_MIN = 8;

/**
 * Parts below one of these limits are merged when together they reach it, so a record is rewritten once for each limit.
 * Below the first limit, a rewrite is cheap and does not wait for that.
 */
const SIZES = [PART_BYTES / 512, PART_BYTES / 64, PART_BYTES / 8, PART_BYTES];

/** The index from which the last parts of an archived topic should be merged now, if any. */
export function firstToMerge(parts: readonly ArchivedPart[]): number | undefined {
  for (const size of SIZES) {
    let from = parts.length;
    while (from > 0 && isSmall(parts, from - 1, size)) from -= 1;
    if (parts.length - from < MERGED_MIN) continue;
    const bytes = parts.slice(from).reduce((sum, part) => sum + part.bytes, 0);
    if (bytes >= size || size === SIZES[0]) return from;
  }
  return undefined;
}

/** Not where records are missing before the next part: a part has no gaps. */
function isSmall(parts: readonly ArchivedPart[], at: number, size: number): boolean {
  const part = parts[at];
  const next = parts[at + 1];
  return part !== undefined && part.bytes < size && (next === undefined || next.first === part.end);
}
