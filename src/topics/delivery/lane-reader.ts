// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import {
  type EffectiveGroupSettings,
  ORDER_PER_KEY,
  ORDER_TOTAL,
} from "../definitions/settings.ts";
import { type Lane, TOTAL_LANE } from "../groups/lane.ts";
import {
  findKey,
  HASHED_RECORDS,
  hashRecordKeys,
  KEYLESS,
  type RecordKey,
} from "../records/key-hash.ts";
import type { RecordRun } from "../records/reads.ts";

/** Returns the lane of the record at index `at` of a run. */
export type LaneReader = (run: RecordRun, at: number) => Lane;

/** Stands for the lane of a tombstone in a consumer group that skips them. */
export const SKIPPED: Lane = -1;

/** Shared by all calls, which are synchronous. */
const key: RecordKey = { start: 0, end: 0, isDeletion: false };

export function isTombstoneAt({ bytes, starts, ends }: RecordRun, at: number): boolean {
  return findKey(bytes, starts[at]!, ends[at]!, key) && key.isDeletion;
}

/** As {@link laneReader}, for the records that a consumer group has not delivered yet. It can return {@link SKIPPED}. */
export function jobLanes({ order, skipsTombstones }: EffectiveGroupSettings): LaneReader {
  const laneAt = laneReader(order);
  if (skipsTombstones !== 1) return laneAt;
  return (run, at) => (isTombstoneAt(run, at) ? SKIPPED : laneAt(run, at));
}

const noLane: LaneReader = () => 0;
const totalLane: LaneReader = () => TOTAL_LANE;

/**
 * @param order the consumer group's setting
 * @param aheadCount how many consecutive records are hashed together, which is faster if all of them are asked for
 */
export function laneReader(order: number, aheadCount = HASHED_RECORDS): LaneReader {
  if (order === ORDER_PER_KEY) return keyLanes(aheadCount);
  return order === ORDER_TOTAL ? totalLane : noLane;
}

function keyLanes(aheadCount: number): LaneReader {
  const hashes = new Int32Array(2 * aheadCount);
  let hashed: RecordRun | undefined;
  let first = 0;
  return (run, at) => {
    if (run !== hashed || at < first || at >= first + aheadCount) {
      hashed = run;
      first = at;
      hashRecordKeys(run, at, Math.min(run.count, at + aheadCount), hashes);
    }
    const place = 2 * (at - first);
    const high = hashes[place] ?? KEYLESS;
    if (high === KEYLESS) return 0;
    return (high & 0xffff) * 2 ** 32 + (hashes[place + 1]! >>> 0) || 1;
  };
}
