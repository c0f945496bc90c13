/* Reads the records of an unfinished restore back from this server's log (ADR 63). */

import { elementAt, ProglogError } from "../../base/errors.ts";
import {
  BLOCK_BYTES_MAX,
  BLOCK_OFFSETS_MAX,
  EMPTY_BLOCK_OFFSETS_MAX,
} from "../../storage/record-block.ts";
import {
  checksumOfRecord,
  isIgnored,
  RecordSum,
  SUMMED_OFFSETS_MAX,
  type SummedRange,
} from "../../storage/record-checksum.ts";
import { outOfRange, refusalError, refuse } from "../../topics/definitions/errors.ts";
import type { Waiting } from "../../topics/records/reads.ts";
import type { RangeVerdict } from "../../topics/topics.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";

/**
 * See `TopicBackups.check`. The caller may lack the permission to read, so it learns no checksum, and nothing about a
 * topic that is available.
 */
export async function compareRestored(
  { entry, machine, raft }: LocalReplica,
  source: string,
  range: SummedRange,
  { caller }: Waiting,
): Promise<RangeVerdict> {
  const { firstOffset, endOffset } = range;
  const isEmpty = range.checksum === 0 && range.ignored.length === 0;
  const offsetsMax = isEmpty ? EMPTY_BLOCK_OFFSETS_MAX : SUMMED_OFFSETS_MAX;
  if (endOffset < firstOffset || endOffset - firstOffset > offsetsMax) {
    const problem = `expected 0 to ${offsetsMax} more than first_offset ${firstOffset}, got ${endOffset}`;
    throw new ProglogError("FIELD_INVALID", `Cannot use end_offset: ${problem}`, {
      metadata: { field: "end_offset" },
    });
  }
  await raft.readIndex(caller);
  const { state, reader } = machine;
  if (state.restore?.source !== source)
    throw refusalError(refuse("TOPIC_NOT_EMPTY", {}), entry.name);
  const sum = new RecordSum();
  const limits = { recordsMax: BLOCK_OFFSETS_MAX, bytesMax: BLOCK_BYTES_MAX, endOffset };
  for (let next = firstOffset; next < endOffset && state.isRestoring;) {
    if (caller?.reason !== undefined) throw caller.reason;
    const { startOffset, nextOffset } = state;
    if (endOffset > nextOffset)
      throw outOfRange(entry.name, endOffset, { firstOffset: startOffset, nextOffset });
    const run = await reader.readRun(next, { ...limits, givesBack: true });
    for (let at = 0; at < run.count; at += 1) {
      if (!isIgnored(range, elementAt(run.offsets, at))) sum.add(checksumOfRecord(run, at));
    }
    next = run.resumeOffset;
    run.giveBack?.();
    // Only a range that should be empty can have more. The rest of it need not be read.
    if (sum.count > SUMMED_OFFSETS_MAX) break;
  }
  // From the end of the restore on, compaction and retention may remove records.
  if (!state.isRestoring) return { isDone: true, isEqual: false, recordCount: 0, startOffset: 0 };
  const isEqual = sum.checksum === range.checksum;
  return { isDone: false, isEqual, recordCount: sum.count, startOffset: state.startOffset };
}
