/*
 * Ties a key file to the log that it was made of. A log can lose its end, as after a power cut with `--sync none`, and get
 * other records at the same offsets. These have later append times than the last record that the file has seen.
 */

import { elementAt } from "../../base/errors.ts";
import { KIB } from "../../base/units.ts";
import type { PartitionReader } from "../reading/reader.ts";
import { KEYLESS } from "../records/key-hash.ts";
import type { PartitionState } from "../state/partition-state.ts";
import { hashIndexed } from "./indexed-hashes.ts";
import type { KeyFile } from "./key-file.ts";
import { NO_STAMP, toFileHash } from "./key-format.ts";

export interface Source {
  readonly reader: PartitionReader;
  readonly state: PartitionState;
}

interface Found {
  readonly offset: number;
  readonly timeUs: number;
  /** As in a key file. Undefined if the record has no key. */
  readonly hash: number | undefined;
}

/** The value of `KeyRange.lastTimeUs` for a new file. @throws STORE_CORRUPT */
export async function lastTimeIn(source: Source, first: number, end: number): Promise<number> {
  return (await findLast(source, first, end))?.timeUs ?? 0;
}

/** Whether a file lists every record that the log has in its range. @throws STORE_CORRUPT */
export async function fitsLog(source: Source, file: KeyFile): Promise<boolean> {
  const { first, end, lastTimeUs, stamp } = file.footer;
  if (end > source.state.nextOffset) return false;
  const last = await findLast(source, first, end);
  if (last === undefined) return true;
  const { offset, timeUs, hash } = last;
  if (offset === end - 1) return timeUs === lastTimeUs;
  // Compaction may have removed the record that was the last one.
  if (timeUs > lastTimeUs) return false;
  if (stamp !== NO_STAMP || hash === undefined) return true;
  // Without a stamp, any newer file of another topic would fit.
  const query = { from: offset, before: offset + 1, max: 1, newestFirst: false };
  return (await file.find(hash, query)).length > 0;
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
  for (let at = Math.max(from, state.startOffset); at < endOffset; ) {
    const run = await reader.readKept(at, { recordsMax: 1, bytesMax: KIB, endOffset });
    if (run !== undefined && run.count > 0) {
      const hashes = new Int32Array(2);
      hashIndexed(run, 0, 1, hashes);
      const [high = KEYLESS, low = 0] = hashes;
      const hash = high === KEYLESS ? undefined : toFileHash({ high, low });
      return { offset: elementAt(run.offsets, 0), timeUs: elementAt(run.appendTimesUs, 0), hash };
    }
    at = run?.resumeOffset ?? state.startOffset;
  }
  return undefined;
}
