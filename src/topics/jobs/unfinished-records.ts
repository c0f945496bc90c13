/* Finds the records of the jobs that a trim is going to spare. A group's state lists some, and knows the others by their lanes. */
import { elementAt, hasReason } from "../../base/errors.ts";
import { pause } from "../../base/pause.ts";
import { KIB } from "../../base/units.ts";
import { jobsOf } from "../delays/views.ts";
import { laneReader } from "../delivery/lane-reader.ts";
import type { LedGroups } from "../delivery/led-groups.ts";
import { placeOf } from "../delivery/received.ts";
import {
  firstUnfinishedFrom,
  listedFrom,
  oldestPassedOf,
} from "../groups/dead-letters/retention.ts";
import { isUndelivered } from "../groups/jobs/progress.ts";
import type { GroupState } from "../groups/state.ts";
import type { RecordRun, StoredRecord } from "../records/reads.ts";

const RECORDS_MAX = 1_000;
const BYTES_MAX = 256 * KIB;

/** A consumer group that needs its unfinished jobs from `keptFrom` on. */
export interface Needing {
  readonly state: GroupState;
  readonly keptFrom: number;
}

/** The search cannot continue at this offset. */
export interface Corrupt {
  readonly offset: number;
}

/** Yields the stored records of the unfinished jobs in [from, endOffset), by rising offset. */
export async function* findUnfinished(
  { clock, replica }: LedGroups,
  groups: readonly Needing[],
  from: number,
  endOffset: number,
): AsyncGenerator<StoredRecord | Corrupt, void, void> {
  const firstFrom = (offset: number) =>
    Math.min(
      ...groups.map(({ state, keptFrom }) =>
        firstUnfinishedFrom(state, Math.max(offset, keptFrom)),
      ),
    );
  let recordsMax = RECORDS_MAX;
  for (let next = firstFrom(from); next < endOffset;) {
    const limits = { recordsMax, bytesMax: BYTES_MAX, endOffset };
    const run = await replica.committedJobReader.readRun(next, limits).catch((error: unknown) => {
      if (!hasReason(error, "STORE_CORRUPT")) throw error;
    });
    if (run === undefined || run.resumeOffset <= next) {
      yield { offset: next };
      return;
    }
    const jobs = unfinishedIn(run, groups).filter(({ offset }) => offset < endOffset);
    yield* jobs;
    // Reads from memory let no other work run.
    await pause(clock, 0);
    next = firstFrom(run.resumeOffset);
    // Scattered dead letters are not worth long reads.
    recordsMax = next === run.resumeOffset ? RECORDS_MAX : 1 + 2 * jobs.length;
  }
}

function unfinishedIn(stored: RecordRun, groups: readonly Needing[]): StoredRecord[] {
  const jobs = jobsOf(stored);
  if (jobs.count === 0) return [];
  const wanted = new Set<number>();
  for (const { keptFrom, state } of groups) {
    const first = Math.max(keptFrom, elementAt(jobs.offsets, 0));
    const listed = new Set(listedFrom(state, first, stored.resumeOffset));
    const laneAt = laneReader(state.settings.order);
    const passedFrom = Math.max(first, oldestPassedOf(state));
    for (let at = 0; at < jobs.count; at += 1) {
      const offset = elementAt(jobs.offsets, at);
      if (listed.has(offset)) wanted.add(offset);
      else if (offset >= passedFrom && isUndelivered(state, offset, laneAt(jobs, at)))
        wanted.add(offset);
    }
  }
  return [...wanted]
    .sort((left, right) => left - right)
    .map((offset) => {
      const at = placeOf(stored, offset);
      const bytes = stored.bytes.subarray(stored.starts[at], stored.ends[at]);
      return { offset, bytes, appendTimeUs: elementAt(stored.appendTimesUs, at) };
    });
}
