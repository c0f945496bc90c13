import { elementAt, hasReason } from "../../base/errors.ts";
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
  const offsets = [...new Set(listed)].filter((offset) => offset !== NONE);
  const found = new Map<number | undefined, RecordRun>();
  try {
    if (offsets.length > 0) {
      offsets.sort((left, right) => left - right);
      const { run } = await reader.readScattered(offsets, { bytesMax, waiter: "none" });
      for (let at = 0; at < run.count; at += 1) found.set(run.offsets[at], singleRun(run, at));
    }
  } catch (error) {
    if (!hasReason(error, "OFFSET_OUT_OF_RANGE")) throw error;
  }
  return listed.map((offset, at) => {
    if (!isCertain[at]) return undefined;
    if (offset === NONE) return NO_RECORD;
    const run = found.get(offset);
    if (run === undefined) return undefined;
    const [start, end] = [elementAt(run.starts, 0), elementAt(run.ends, 0)];
    return hasKey(run.bytes, start, end, elementAt(keys, at), false) ? run : undefined;
  });
}
