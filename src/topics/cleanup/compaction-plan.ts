/* When the leader compacts a topic, and how far. */

import { hasKafkaSchedule } from "../../base/kafka-schedule.ts";
import { MIB, toOffset } from "../../base/units.ts";
import { dirtyRatioOf, segmentMsOf } from "../definitions/kafka-configs.ts";
import type { EffectiveSettings } from "../definitions/settings.ts";
import type { PartitionReader } from "../reading/reader.ts";
import type { PartitionState } from "../state/partition-state.ts";
import { estimateBytes } from "../state/record-sizes.ts";
import type { Compactor } from "./compactor.ts";
import type { RetainedSegment } from "./retention.ts";
import type { SizeMeter } from "./size-meter.ts";

/** Less is not worth a segment of its own. */
const NEW_BYTES_MIN = MIB;

/** Each compaction begins a segment: with less than a whole one, they are so far apart. */
const PAUSE_US = 600_000_000;

/** A replica of a topic, as its leader looks at it. */
interface CompactedReplica {
  readonly state: PartitionState;
  readonly effectiveSettings: EffectiveSettings;
  readonly reader: PartitionReader;
  readonly compactor: Compactor;
  readonly isCompacting: boolean;
  readonly sizes: SizeMeter;
  segments(): readonly RetainedSegment[];
}

/**
 * Where the next compaction of the topic ends, as its leader decides; the end of the last one when nothing is to be done
 * yet. It begins when what is new is as large as what was compacted before, so that the work for a record does not grow
 * with the topic, or when the oldest new record has waited long enough.
 *
 * @param isClockTrusted false: ages say nothing now
 */
export async function nextEnd(
  replica: CompactedReplica,
  nowUs: number,
  isClockTrusted: boolean,
): Promise<number> {
  const { state, effectiveSettings: settings, reader } = replica;
  const { endOffset: last } = state.compaction;
  const { compactionMinLagMs, compactionMaxLagMs, conflictWindowRecords } = settings;
  const from = Math.max(last, state.startOffset);
  // Conditions over keys look back on the last records, which all replicas must have. Where Kafka's schedule includes
  // those, the window begins after the compaction.
  // No condition looks at a copy.
  const pastCopies = (offset: number) => state.delays.copies.skip(offset);
  const windowStart = pastCopies(state.nextOffset - Math.max(1, conflictWindowRecords));
  const isScheduled = hasKafkaSchedule(settings);
  const reach = isScheduled ? pastCopies(state.nextOffset - 1) : windowStart;
  let end = Math.min(reach, state.stableOffset);
  if (end <= from || replica.isCompacting) return last;
  if (compactionMinLagMs > 0) {
    if (!isClockTrusted) return last;
    const timeUs = nowUs - compactionMinLagMs * 1_000;
    end = Math.min(end, await reader.resolve({ at: "time", timeUs }));
    if (end <= from) return last;
  }
  const hasWaited = async (ms: number) =>
    nowUs - (await reader.appendTimeAt(toOffset(from))) >= ms * 1_000;
  const oldBytes = await countedBytesBefore(replica, from);
  if (isScheduled) {
    // Kafka compacts the segments that it has closed, by size or by age, once they are a large enough share.
    const dirtyBytes = await replica.sizes.diskBytesBetween(from, end);
    const isDirty = dirtyBytes >= dirtyRatioOf(settings) * (dirtyBytes + oldBytes);
    if (
      isDirty &&
      (dirtyBytes >= settings.maxSegmentBytes || (await hasWaited(segmentMsOf(settings))))
    )
      return end;
  }
  const endBeforeWindow = Math.min(end, windowStart);
  const newBytes = await replica.sizes.diskBytesBetween(from, endBeforeWindow);
  const isRested =
    newBytes >= settings.maxSegmentBytes || nowUs - state.compaction.endTimeUs >= PAUSE_US;
  if (isRested && newBytes >= Math.max(NEW_BYTES_MIN, oldBytes)) return endBeforeWindow;
  return compactionMaxLagMs > 0 && (await hasWaited(compactionMaxLagMs)) ? end : last;
}

/** Bytes of the records that this replica has not compacted yet, about. */
export function newBytesOf(replica: CompactedReplica): number {
  const { startOffset, nextOffset } = replica.state;
  const { cleanOffset } = replica.compactor.done;
  const sizes = replica
    .segments()
    .map(({ base, nextOffset, diskBytes }) => ({ first: base, end: nextOffset, bytes: diskBytes }));
  return estimateBytes(sizes, Math.max(cleanOffset, startOffset), nextOffset);
}

/** Larger files must not postpone a compaction until retention removes records, so recorded sizes count if they are lower. */
async function countedBytesBefore(
  { sizes: meter, state }: CompactedReplica,
  end: number,
): Promise<number> {
  const { sizes, startOffset } = state;
  const recordedEnd = Math.max(startOffset, sizes.at(-1)?.end ?? 0);
  const counted =
    estimateBytes(sizes, startOffset, end) + (await meter.diskBytesBetween(recordedEnd, end));
  return Math.min(counted, await meter.diskBytesBetween(startOffset, end));
}
