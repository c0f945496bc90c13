import { firstNotBefore } from "../../base/search.ts";
import type { LaneState } from "../groups/open-record.ts";
import type { GroupState } from "../groups/state.ts";
import type { LaneIndex } from "./lane-index.ts";

/**
 * Finds the `count` free lanes with the oldest passed records, oldest first. Lanes that turn out to have no passed record
 * precede them. A lane whose next record the index lacks is ranked by the first offset that this record can have.
 */
export function findOldestLanes(
  { lanes, position }: GroupState,
  index: LaneIndex,
  count: number,
  isFree: (lane: Readonly<LaneState>) => boolean,
): Readonly<LaneState>[] {
  const exhausted: Readonly<LaneState>[] = [];
  const oldest: { readonly known: Readonly<LaneState>; readonly offset: number }[] = [];
  let endOffset = position;
  for (const known of lanes.all()) {
    if (known.next < 0 || known.next > endOffset || !isFree(known)) continue;
    const offset = index.earliest(known.lane, known.next, position);
    if (offset < 0) {
      exhausted.push(known);
      continue;
    }
    const place = firstNotBefore(0, oldest.length, (at) => (oldest[at]?.offset ?? 0) <= offset);
    oldest.splice(place, 0, { known, offset });
    if (oldest.length > count) oldest.pop();
    endOffset = oldest[count - 1]?.offset ?? position;
  }
  return [...exhausted, ...oldest.map(({ known }) => known)];
}
