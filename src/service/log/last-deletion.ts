import { bytesEqual } from "../../base/bytes.ts";
import { encodeRecords, isTombstone } from "../../topics/records/record.ts";
import { nameOfDeletionsKey } from "../../topics/records/stream-keys.ts";
import type { Partition } from "../../topics/topics.ts";
import { emptySlice, type RecordSlice, type SliceLimits, sliceOf } from "./slices.ts";

/**
 * The name of the HTTP stream whose last deletion a look-up asks for. Its keys are then the stream's state, if that is
 * wanted, the name, and `deletionsKeyOf` the name. Since the name is among them, the caller may read it.
 */
export function nameOfAskedDeletion(keys: readonly Uint8Array[]): Uint8Array | undefined {
  const [name, previous] = [nameOfDeletionsKey(keys.at(-1)), keys.at(-2)];
  return name && previous && bytesEqual(name, previous) ? name : undefined;
}

/**
 * Answers with an empty tombstone at the offset of the last one of `name`, unless a state follows that. Without one, it
 * answers with an empty record if the topic was trimmed, since that may have removed a tombstone.
 * @param found the results for the other keys
 */
export async function readLastDeletion(
  topic: Partition,
  name: Uint8Array,
  found: readonly RecordSlice[],
  before: number,
  limits: SliceLimits,
): Promise<RecordSlice> {
  const state = found.at(-2)?.runs[0]?.run;
  const isLive = state && !isTombstone(state.bytes.subarray(state.starts[0], state.ends[0]));
  const from = (isLive && state.offsets[0]) || 0;
  const deleted = await topic.lastTombstoneOf(name, { from, before });
  const offset = deleted ?? topic.status().firstOffset - 1;
  if (offset < 0) return emptySlice(0, before);
  const run = {
    ...encodeRecords([{ isTombstone: deleted !== undefined }]),
    offsets: Float64Array.of(offset),
    appendTimesUs: Float64Array.of(0),
    resumeOffset: 0,
  };
  return sliceOf(run, limits, before);
}
