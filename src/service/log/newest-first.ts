import { elementAt } from "../../base/errors.ts";
import type { KeyedRecords, RecordRun, RecordSource } from "../../topics/records/reads.ts";
import { singleRun } from "../../topics/records/runs.ts";
import type { MeasuredRun, RecordSlice, SliceLimits } from "./slices.ts";

/** Records below `before` for one response, newest first. The next one begins at its `resumeOffset`, unless that is 0. */
export async function readNewestFirst(
  records: KeyedRecords,
  before: number,
  limits: SliceLimits,
): Promise<RecordSlice> {
  const { recordsMax } = limits;
  // One more record shows whether this response is the last.
  const run = await records.readBack(before, { ...limits, recordsMax: recordsMax + 1 });
  if (run.count <= recordsMax) return toNewestFirst(records, run, limits);
  const resumeOffset = elementAt(run.offsets, recordsMax - 1);
  return toNewestFirst(records, { ...run, count: recordsMax, resumeOffset }, limits);
}

/** As {@link readNewestFirst}, for a run that was read already. */
export function toNewestFirst(
  records: RecordSource,
  run: RecordRun,
  limits: SliceLimits,
): RecordSlice {
  const slice = backSlice(run, limits, records.status().nextOffset);
  records.usage.read(slice.recordCount, slice.byteLength);
  return slice;
}

/** Responses are encoded from runs with rising offsets, so each record becomes a run of its own. */
function backSlice(run: RecordRun, limits: SliceLimits, highWatermark: number): RecordSlice {
  const runs: MeasuredRun[] = [];
  let byteLength = 0;
  let resumeOffset = run.resumeOffset;
  for (let at = 0; at < run.count; at += 1) {
    const one = run.count === 1 ? run : singleRun(run, at);
    const measure = limits.measure(one, Number.POSITIVE_INFINITY);
    if (at > 0 && byteLength + measure.byteLength > limits.bytesMax) {
      resumeOffset = elementAt(run.offsets, at - 1);
      break;
    }
    runs.push({ run: one, measure });
    byteLength += measure.byteLength;
  }
  return { runs, recordCount: runs.length, byteLength, resumeOffset, highWatermark };
}
