/*
 * A deletion cancels the delayed records of its key. Readers do not get those even before the erasure: in a copy of the topic,
 * the tombstone erases nothing, so they would run there.
 */

import { notBeforeOf } from "../delays/copies.ts";
import type { RecordRun } from "../records/reads.ts";
import { HIDDEN, select } from "../records/runs.ts";
import { waitingRangeOf } from "../state/erasure-point.ts";
import type { PartitionState } from "../state/partition-state.ts";
import { findDeleted } from "./deleted-records.ts";
import type { Tombstones } from "./tombstones.ts";

/** Hot. Whether a waiting tombstone may follow a delayed record of the run. */
export function mayHaveDeletedJobs(state: PartitionState, run: RecordRun): boolean {
  const first = run.offsets[0];
  if (first === undefined || first >= state.delays.originals.end) return false;
  const end = Math.min(run.resumeOffset, (waitingRangeOf(state)?.before ?? 0) - 1);
  return first < end && state.delays.originals.mayHaveBetween(first, end);
}

/** It waits for the key index. */
export async function withoutDeletedJobs(
  { state, tombstones }: { readonly state: PartitionState; readonly tombstones: Tombstones },
  run: RecordRun,
): Promise<RecordRun> {
  const range = waitingRangeOf(state);
  if (range === undefined || !mayHaveDeletedJobs(state, run)) return run;
  const delayed = select(run, (bytes, start, end) =>
    notBeforeOf(bytes, start, end) === undefined ? HIDDEN : start,
  );
  const canceling = { tombstones, range: { ...range, cancelsJobs: true } };
  const places = await findDeleted(delayed, canceling).catch((error: unknown) => {
    run.giveBack?.();
    throw error;
  });
  if (places.size === 0) return run;
  const offsets = new Set(Array.from(places, (at) => delayed.offsets[at]));
  return select(run, (_bytes, start, _end, offset) => (offsets.has(offset) ? HIDDEN : start));
}
