// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { findKey, type RecordKey } from "../records/key-hash.ts";
import type { RecordRun } from "../records/reads.ts";
import type { TombstoneRange } from "../state/erasure-point.ts";
import type { Tombstones } from "./tombstones.ts";

/** The tombstones that no erasure has covered yet. */
export interface WaitingTombstones {
  readonly tombstones: Tombstones;
  readonly range: TombstoneRange;
}

/** The positions in `run` of the records that a waiting tombstone of their key follows. All keys are looked up together. */
export async function findDeleted(
  { bytes, starts, ends, offsets, count }: RecordRun,
  { tombstones, range }: WaitingTombstones,
): Promise<ReadonlySet<number>> {
  const key: RecordKey = { start: 0, end: 0, isDeletion: false };
  const keys = { bytes, starts: [] as number[], ends: [] as number[], count: 0 };
  const [afters, places] = [[] as number[], [] as number[]];
  let lowest = range.before;
  for (let at = 0; at < count; at += 1) {
    const offset = offsets[at]!;
    if (offset + 1 >= range.before || !findKey(bytes, starts[at]!, ends[at]!, key)) continue;
    keys.starts.push(key.start);
    keys.count = keys.ends.push(key.end);
    afters.push(offset);
    places.push(at);
    lowest = Math.min(lowest, offset);
  }
  const later = { ...range, from: Math.max(range.from, lowest + 1) };
  const follows = await tombstones.follow(keys, afters, later);
  return new Set(places.filter((_, at) => follows[at]));
}
