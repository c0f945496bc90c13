import { elementAt, hasReason } from "../../base/errors.ts";
import { firstNotBefore } from "../../base/search.ts";
import { NONE } from "../../storage/sorted-runs/selection.ts";
import type { PartitionReader } from "../reading/reader.ts";
import type { RecordRun } from "../records/reads.ts";
import { emptyRun, singleRun } from "../records/runs.ts";
import { recordsOfKey } from "./key-format.ts";
import type { KeyIndex } from "./key-index.ts";
import { NEVER_WAIT, type OffsetRange, UNKNOWN } from "./key-query.ts";
import { hasKey } from "./keyed-run.ts";

const NO_RECORD = emptyRun(0);

/** See `Partition.readLast`. It finds the offsets of all keys in one search, and then reads their records together. */
export async function readLastRecords(
  { reader, keys: index }: { readonly reader: PartitionReader; readonly keys: KeyIndex },
  keys: readonly Uint8Array[],
  range: OffsetRange,
  bytesMax: number,
): Promise<(RecordRun | undefined)[]> {
  index.noteRead();
  const listed = await index.findLast(keys.map(recordsOfKey), range, NEVER_WAIT);
  if (listed === UNKNOWN) return [];
  // A damaged record whose key is unknown may be the last one of any key.
  const isCertain = listed.map(
    (offset) => !index.unindexed.hasAnyBetween(Math.max(range.from, offset + 1), range.before),
  );
  const offsets = risingOnce(listed);
  let found = NO_RECORD;
  try {
    if (offsets.length > 0)
      found = (await reader.readScattered(offsets, { bytesMax, waiter: "none" })).run;
  } catch (error) {
    if (!hasReason(error, "OFFSET_OUT_OF_RANGE")) throw error;
  }
  return listed.map((offset, at) => {
    if (!isCertain[at]) return undefined;
    if (offset === NONE) return NO_RECORD;
    const place = firstNotBefore(0, found.count, (one) => elementAt(found.offsets, one) < offset);
    if (place === found.count || found.offsets[place] !== offset) return undefined;
    const start = elementAt(found.starts, place);
    const end = elementAt(found.ends, place);
    const isOfKey = hasKey(found.bytes, start, end, elementAt(keys, at), false);
    return isOfKey ? singleRun(found, place) : undefined;
  });
}

/** The distinct offsets other than `NONE`, in rising order. */
function risingOnce(listed: readonly number[]): number[] {
  const sorted = listed.length > 1 ? new Float64Array(listed).sort() : listed;
  const offsets: number[] = [];
  for (let at = 0, last = NONE; at < sorted.length; at += 1) {
    const offset = elementAt(sorted, at);
    if (offset !== last && offset !== NONE) offsets.push(offset);
    last = offset;
  }
  return offsets;
}
