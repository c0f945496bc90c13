import { MIB } from "../../base/units.ts";
import type { EffectiveSettings } from "../definitions/settings.ts";
import { TrustedTimes } from "../records/append-times.ts";
import type { RecordSizes } from "../state/record-sizes.ts";

/** A segment as retention sees it. */
export interface RetainedSegment {
  readonly base: number;
  readonly nextOffset: number;
  /** Store and index. */
  readonly diskBytes: number;
  /** The newest segment takes the appends, and stays. */
  readonly isOpen: boolean;
}

interface RetentionInput {
  /** Oldest first. */
  readonly segments: readonly RetainedSegment[];
  readonly startOffset: number;
  /** No record of the topic was appended later. */
  readonly lastAppendTimeUs: number | undefined;
  /** The leader's clock. */
  readonly nowUs: number;
  /** 0: never by age. */
  readonly retentionAgeMs: number;
}

/** A topic with retention has at least so many segments, so that little more than what is asked for is kept. */
const SEGMENTS_KEPT = 8;
/** However short Kafka's `segment.ms` is, a topic keeps at most this many segments that were closed for their age. */
const SEGMENTS_KEPT_MAX = 1_024;
/** Smaller files would cost more than the space that they give back. */
const SEGMENT_BYTES_MIN = MIB;

/**
 * At which size a segment is closed: an eighth of `retentionBytes`, but not below 1 MiB, since records
 * are removed in whole segments; and at most `maxSegmentBytes`.
 */
export function segmentBytesOf({
  maxSegmentBytes,
  retentionBytes,
}: Pick<EffectiveSettings, "maxSegmentBytes" | "retentionBytes">): number {
  if (retentionBytes === 0) return maxSegmentBytes;
  const share = Math.ceil(retentionBytes / SEGMENTS_KEPT);
  return Math.min(maxSegmentBytes, Math.max(share, SEGMENT_BYTES_MIN));
}

/** True when the open segment is to be closed: an eighth of the retention after its first record, or after Kafka's `segment.ms`. */
export function isSegmentOld(
  firstAppendTimeUs: number,
  {
    retentionAgeMs,
    nowUs,
    segmentMs = Number.POSITIVE_INFINITY,
  }: { readonly retentionAgeMs: number; readonly nowUs: number; readonly segmentMs?: number },
): boolean {
  const wantedMs = Math.max(segmentMs, retentionAgeMs / SEGMENTS_KEPT_MAX);
  const ageMs = Math.min(wantedMs, retentionAgeMs / SEGMENTS_KEPT);
  return retentionAgeMs > 0 && nowUs - firstAppendTimeUs > ageMs * 1000;
}

/**
 * The offset that the topic may be trimmed to because it is too large; 0 if there is none. Its oldest ranges are removed as
 * long as the rest still has at least `retentionBytes`.
 *
 * @param retentionBytes above 0
 * @param countedFrom ranges that begin earlier do not count towards the limit
 */
export function trimBySize(sizes: RecordSizes, retentionBytes: number, countedFrom = 0): number {
  let keptBytes = 0;
  for (const { first, end, bytes } of sizes.toReversed()) {
    if (keptBytes >= retentionBytes) return end;
    if (first >= countedFrom) keptBytes += bytes;
  }
  return 0;
}

/**
 * The offset that the topic may be trimmed to because its records are too old: segments whose last
 * record was appended more than `retentionAgeMs` ago, the open one too. Where a wrong clock gave that
 * record its time, a later one says so. Only append times count, never the client's. `startOffset` when
 * nothing may go.
 *
 * @param lastAppendTimeOf append time of a closed segment's last record; asked from the
 *   oldest segment on, no further than the first one that stays
 */
export async function trimByAge(
  input: RetentionInput,
  lastAppendTimeOf: (segment: RetainedSegment) => Promise<number>,
): Promise<number> {
  const { startOffset, retentionAgeMs, lastAppendTimeUs, nowUs } = input;
  if (retentionAgeMs === 0 || lastAppendTimeUs === undefined) return startOffset;
  const trusted = new TrustedTimes(nowUs);
  let trim = startOffset;
  for (const segment of input.segments) {
    if (!isKept(segment, startOffset)) continue;
    const lastUs = segment.isOpen ? lastAppendTimeUs : await lastAppendTimeOf(segment);
    if (!trusted.take(lastUs)) continue;
    if (lastUs >= nowUs - retentionAgeMs * 1000) break;
    trim = segment.nextOffset;
  }
  return trim;
}

/** False for what is trimmed already and only waits to be deleted. */
function isKept(segment: RetainedSegment, startOffset: number): boolean {
  return segment.nextOffset > startOffset;
}
