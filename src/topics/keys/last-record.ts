/*
 * Ties a key file to the log that it was made of. A log can lose its end, as after a power cut with `--sync none`, and get
 * other records at the same offsets. These have later append times than the last record that the file has seen.
 */

import { elementAt } from "../../base/errors.ts";
import { KIB } from "../../base/units.ts";
import type { PartitionReader } from "../reading/reader.ts";
import type { PartitionState } from "../state/partition-state.ts";
import type { KeyLabel } from "./key-format.ts";

/** What an index needs of its topic's state. */
export type IndexedState = Pick<
  PartitionState,
  | "startOffset"
  | "nextOffset"
  | "stableOffset"
  | "gapEnd"
  | "transactions"
  | "settings"
  | "isReadByKey"
  | "deletionsEnd"
  | "deadlines"
> &
  Partial<Pick<PartitionState, "tombstoneRemoval" | "lineage">>;

export interface Source {
  readonly reader: PartitionReader;
  readonly state: IndexedState;
}

interface Found {
  readonly offset: number;
  readonly timeUs: number;
}

/** The value of `KeyLabel.lastTimeUs` for a new file. @throws STORE_CORRUPT */
export async function lastTimeIn(source: Source, first: number, end: number): Promise<number> {
  return (await findLast(source, first, end))?.timeUs ?? 0;
}

/** Whether a file lists every record that the log has in its range. @throws STORE_CORRUPT */
export async function fitsLog(source: Source, label: KeyLabel): Promise<boolean> {
  const { first, end, lastTimeUs } = label;
  if (end > source.state.nextOffset) return false;
  const last = await findLast(source, first, end);
  if (last === undefined) return true;
  // Compaction may have removed the record that was the last one.
  return last.offset === end - 1 ? last.timeUs === lastTimeUs : last.timeUs <= lastTimeUs;
}

/** Steps back from the end by doubling distances, and then bisects. */
async function findLast(source: Source, first: number, end: number): Promise<Found | undefined> {
  let last: Found | undefined;
  for (let [low, high, step] = [first, end, 1]; low < high; step *= 2) {
    const from = Math.max(high - step, Math.floor((low + high) / 2));
    const found = await findFirst(source, from, high);
    if (found === undefined) high = from;
    else [last, low] = [found, found.offset + 1];
  }
  return last;
}

async function findFirst({ reader, state }: Source, from: number, endOffset: number) {
  for (let at = Math.max(from, state.startOffset); at < endOffset;) {
    const run = await reader.readKept(at, { recordsMax: 1, bytesMax: KIB, endOffset });
    if (run !== undefined && run.count > 0)
      return { offset: elementAt(run.offsets, 0), timeUs: elementAt(run.appendTimesUs, 0) };
    at = run?.resumeOffset ?? state.startOffset;
  }
  return undefined;
}
