/*
 * What retention and compaction may and must remove. The rules use only the drawn settings, the records that were sent and
 * the results of reads. They never ask a server for a size.
 */
import { findDifference, latestByKey } from "../compare.ts";
import { describe, type Entry, idOf, type Moment, type TopicHistory } from "../history.ts";
import type { TopicValues } from "./draw.ts";

/** A record takes at most this much besides its padding: its key, ID, headers, frame and index entry, and a gap before it. */
const OVERHEAD_BYTES_MAX = 200;
/** Without compression, it takes at least this much. */
const OVERHEAD_BYTES_MIN = 30;
/** A segment from which compaction has removed everything. */
const EMPTY_SEGMENT_BYTES = 50;
/** No drawn limit closes a segment with fewer of the small records that compaction removes in bulk. */
const SEGMENT_RECORDS_MIN = 8;

/** A lag up to this has passed when the topic has come to rest. */
export const SHORT_LAG_MS = 3_000;

export class RemovalRules {
  /** The number of random bytes in each record, by its ID. They cannot be compressed. */
  readonly paddings = new Map<string, number>();
  /** The settings that have applied since the topic was last at rest. The last one is current. */
  recent: TopicValues[] = [];
  /** Nothing was appended or changed since the topic came to rest, so its size is no reason to trim it. */
  isAtRest = false;
  readonly #all: TopicValues[] = [];
  /** The IDs of the records that a read of the topic at rest has not returned. */
  readonly #compacted = new Set<string>();

  /** To be called before the settings take effect. */
  changed(settings: TopicValues): void {
    this.recent.push(settings);
    this.#all.push(settings);
    this.isAtRest = false;
  }

  /** Judges a trim to the first offset of `moment`. @returns its reason, or how it breaks a rule; undefined if it removes no record */
  judgeTrim(
    topic: TopicHistory,
    removed: readonly Entry[],
    moment: Moment,
  ): { reason: string } | { problem: string } | undefined {
    const live = removed.filter(
      (one) => !this.#compacted.has(idOf(one)) && !topic.mayBeErased(one),
    );
    if (live.length === 0) return undefined;
    const ageUs = 1_000 * this.#lowest("retentionAgeMs");
    const young = live.find(({ timeUs }) => timeUs > moment.timeUs - ageUs);
    if (young === undefined) return { reason: "age" };
    const limit = this.#lowest("retentionBytes");
    const keptBytes = this.#bytesAtMost(topic, moment);
    if (keptBytes < limit)
      return {
        problem: `has removed ${describe(young)}, and keeps at most ${keptBytes} of ${limit} bytes`,
      };
    if (this.isAtRest)
      return { problem: `has removed ${describe(young)}, which the original kept` };
    return { reason: "size" };
  }

  #lowest(name: "retentionAgeMs" | "retentionBytes"): number {
    return Math.min(...this.recent.map((settings) => settings[name] || Number.POSITIVE_INFINITY));
  }

  #bytesAtMost(topic: TopicHistory, { firstOffset, logEndOffset }: Moment): number {
    let bytes = 0;
    for (let offset = firstOffset; offset < logEndOffset; offset += 1) {
      const { content = "" } = topic.writtenAt(offset) ?? topic.copies.get(offset) ?? {};
      const entry = topic.entries.get(offset);
      const isGone = entry !== undefined && this.#compacted.has(idOf(entry));
      bytes += isGone
        ? EMPTY_SEGMENT_BYTES / SEGMENT_RECORDS_MIN
        : OVERHEAD_BYTES_MAX + (this.paddings.get(content) ?? 0);
    }
    return Math.ceil(bytes);
  }

  /** Judges all records of a partition at rest. @returns what is wrong or missing */
  findLoss(topic: TopicHistory, read: readonly Entry[], nowUs: number): string | undefined {
    const { firstOffset, nextOffset: endOffset } = topic.now;
    const difference = findDifference(topic, read, { firstOffset, endOffset });
    if (difference !== undefined) return difference;
    const written = topic.between(firstOffset, endOffset);
    const [present, latest] = [new Set(read.map(({ offset }) => offset)), latestByKey(written)];
    for (const entry of written) {
      if (present.has(entry.offset) || this.#compacted.has(idOf(entry))) continue;
      if (topic.mayBeErased(entry) || (entry.isDeletion && entry.offset < topic.leftToMax))
        continue;
      const ageMs = (nowUs - entry.timeUs) / 1_000;
      const isLatest = latest.get(entry.key) === entry;
      const allows = (settings: TopicValues) =>
        settings.compaction === 1 &&
        ageMs >= (isLatest ? settings.deletionRetentionMs : settings.compactionMinLagMs);
      if (!this.recent.some(allows)) return `${describe(entry)} was compacted after ${ageMs} ms`;
      this.#compacted.add(idOf(entry));
    }
    return undefined;
  }

  /** @returns a record that compaction should have removed from a partition at rest */
  findUncompacted(
    topic: TopicHistory,
    read: readonly Entry[],
    settings: TopicValues,
  ): Entry | undefined {
    const { compaction, compactionMaxLagMs, compactionMinLagMs, conflictWindowRecords } = settings;
    const lagMs = Math.max(compactionMaxLagMs || Number.POSITIVE_INFINITY, compactionMinLagMs);
    if (compaction === 0 || lagMs > SHORT_LAG_MS) return undefined;
    const due = read.filter(
      ({ key, offset }) => key !== "" && offset < topic.now.nextOffset - conflictWindowRecords,
    );
    const latest = latestByKey(due);
    // A topic that erases keys keeps its tombstones for the deletion retention.
    const isKept = ({ isDeletion }: Entry) =>
      isDeletion && (topic.hasErasedKeys || topic.erasedToMax > 0);
    return due.find((entry) => latest.get(entry.key) !== entry && !isKept(entry));
  }

  /**
   * Retention removes whole segments, and an append may overfill one.
   * @returns by how many bytes these records exceed what retention may keep, at least
   */
  excessBytes(
    read: readonly Entry[],
    { retentionBytes }: TopicValues,
    appendBytesMax: number,
  ): number {
    if (retentionBytes === 0) return 0;
    const overhead = this.#all.some(({ compression }) => compression === 1)
      ? 0
      : OVERHEAD_BYTES_MIN;
    const bytes = read.reduce(
      (sum, { content }) => sum + overhead + (this.paddings.get(content) ?? 0),
      0,
    );
    const segmentBytes = Math.max(...this.#all.map(({ maxSegmentBytes }) => maxSegmentBytes));
    return Math.max(0, bytes - retentionBytes - 2 * (segmentBytes + appendBytesMax));
  }
}
