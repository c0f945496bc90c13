import type { Client } from "@connectrpc/connect";
import { EMPTY_BYTES } from "../base/bytes.ts";
import { parsePartitionName } from "../base/partitions.ts";
import type { ConsumeResponse, LogService } from "../gen/proglog/v1/log_service_pb.ts";
import { type ConsumedRecord, ReadDirection } from "../gen/proglog/v1/record_pb.ts";
import type { TopicService, TopicStatus } from "../gen/proglog/v1/topic_service_pb.ts";
import { maxBigInt } from "./bigints.ts";
import type { PartitionPlace } from "./search.ts";
import { recordContains } from "./text.ts";

export interface RecordFilter {
  /** Only records with exactly this key; the server picks them. Empty: all. */
  readonly key: Uint8Array;
  /** Selects every key that begins with `key`. */
  readonly isPrefix?: boolean;
  /** Only records with this in key, value or a header, in capitals or not. They are looked through here. */
  readonly text: string;
}

export type ListedRecord = ConsumedRecord & {
  /** Undefined unless the topic is partitioned. */
  readonly partition?: number | undefined;
  /** A follower has omitted records before this one. */
  readonly isAfterGap?: boolean;
};

const PAGE_RECORDS = 500;
const FOLLOWED_RECORDS = 100;
/** When records are looked through, which costs little for each. */
const SEARCHED_RECORDS = 10_000;
/** The longest key of a request. A longer one is read by its beginning. */
export const KEY_BYTES_MAX = 1_024;
const PAGE_BYTES = 1_000_000;
/** Most records in memory. Then those are dropped that are furthest from where records are added. */
export const KEPT_RECORDS = 100_000;
export const KEPT_BYTES = 64 * 1024 * 1024;
/** A follower that is further behind skips to near the end. */
const BEHIND_MAX = 500n;
const SHOWN_AFTER_SKIP = 50n;
/** Later than any append time. */
const NEVER_US = 2n ** 63n;

/**
 * A part of one partition in memory, that grows at both ends: offsets rise, and nothing between its ends is left out.
 * Where several windows are read together, a `share` is their number, by which each divides its pages.
 */
export class RecordWindow {
  readonly topic: string;
  readonly filter: RecordFilter;
  records: readonly ListedRecord[] = [];
  /** The offsets that a follower has omitted, since there were too many. One with a filter omits none. */
  skipped = 0n;
  /** End of the topic, as last heard. */
  highWatermark = 0n;
  /** When the window was opened, an open transaction held back later records. */
  wasHeldBack = false;
  /** See `ConsumeRequest.clean_offset`. */
  cleanOffset = 0n;
  /** The records before the window were appended at this time or earlier. */
  olderUs = NEVER_US;
  /** The records after the window were appended at this time or later. */
  newerUs = 0n;
  readonly #log: Client<typeof LogService>;
  readonly #topics: Client<typeof TopicService>;
  /** Records below it come next, backwards; undefined: there are none. */
  #before: bigint | undefined;
  /** Next offset to read forwards. */
  #after = 0n;
  #firstOffset = 0n;
  #bytes = 0;
  #isAfterGap = false;
  /** Changes when the server removes records other than the first ones. */
  #removals: string | undefined;

  constructor(
    log: Client<typeof LogService>,
    topics: Client<typeof TopicService>,
    topic: string,
    filter: RecordFilter,
  ) {
    this.#log = log;
    this.#topics = topics;
    this.topic = topic;
    this.filter = filter;
  }

  get hasOlder(): boolean {
    return this.#before !== undefined;
  }

  get isAtEnd(): boolean {
    return this.#after >= this.highWatermark;
  }

  /** The range of offsets that was searched. */
  get searchedFrom(): bigint {
    return this.#before ?? this.#firstOffset;
  }

  get searchedTo(): bigint {
    return this.#after;
  }

  /**
   * Forgets all, and begins at a place. The first records are read by {@link older} and {@link newer}.
   * @param status saves a call, unless a time has to be found among the records
   */
  async open(place: PartitionPlace, signal: AbortSignal, status?: TopicStatus): Promise<void> {
    const { topic } = this;
    const isTime = typeof place === "object" && "timeUs" in place;
    const start = isTime
      ? ({ case: "appendTimeUnixUs", value: place.timeUs } as const)
      : ({ case: "lastRecords", value: 0n } as const);
    const lastUs = status === undefined ? NEVER_US : (status.lastAppendTimeUnixUs ?? 0n);
    const found =
      status === undefined || (isTime && place.timeUs <= lastUs)
        ? await this.#topics.findOffset({ topic, start }, { signal })
        : {
            ...status,
            offset: status.nextOffset,
            heldBack: false,
            cleanOffset: status.compaction?.cleanOffset ?? 0n,
          };
    this.olderUs = isTime && place.timeUs < lastUs ? place.timeUs : lastUs;
    this.newerUs = isTime ? place.timeUs : 0n;
    this.#firstOffset = found.firstOffset;
    this.cleanOffset = found.cleanOffset;
    this.highWatermark = found.nextOffset;
    this.wasHeldBack = found.heldBack;
    const wanted =
      place === "start"
        ? found.firstOffset
        : typeof place === "object" && "offset" in place
          ? place.offset
          : found.offset;
    this.#after = clamp(wanted, found.firstOffset, found.nextOffset);
    this.#before = this.#after > found.firstOffset ? this.#after : undefined;
    this.records = [];
    this.#bytes = 0;
    this.skipped = 0n;
  }

  /** Reads one page backwards. */
  async older(signal: AbortSignal, share = 1): Promise<void> {
    const offset = this.#before;
    if (offset === undefined) return;
    const page = await this.#read(offset, ReadDirection.NEWEST_FIRST, signal, share);
    this.olderUs = page.records.at(-1)?.appendTimeUnixUs ?? this.olderUs;
    this.#before = page.resumeOffset > this.#firstOffset ? page.resumeOffset : undefined;
    this.#add(page.records.filter(this.#matches).reverse(), true);
  }

  /** Reads one page forwards; at the end, what was appended since. */
  async newer(signal: AbortSignal, isFollowing = false, share = 1): Promise<void> {
    const maySkip = isFollowing && this.filter.text === "" && this.filter.key.length === 0;
    const max = maySkip ? FOLLOWED_RECORDS : undefined;
    const page = await this.#read(this.#after, ReadDirection.OLDEST_FIRST, signal, share, max);
    this.newerUs = page.records.at(-1)?.appendTimeUnixUs ?? this.newerUs;
    this.highWatermark = page.highWatermark;
    this.#after = page.resumeOffset;
    if (this.#isAfterGap && page.records[0] !== undefined) {
      Object.assign(page.records[0], { isAfterGap: true });
      this.#isAfterGap = false;
    }
    this.#add(page.records.filter(this.#matches), false);
    const behind = page.highWatermark - page.resumeOffset;
    if (!maySkip || behind < BEHIND_MAX / BigInt(share)) return;
    const shown = SHOWN_AFTER_SKIP / BigInt(share);
    this.#after = page.highWatermark - shown;
    this.skipped += behind - shown;
    this.#isAfterGap = true;
  }

  /** Drops the records that the server has removed. If the status shows an erasure or a compaction, they are read again. */
  async prune(status: TopicStatus | undefined, signal: AbortSignal): Promise<void> {
    if (status === undefined) return;
    const { firstOffset, compaction, keyErasure } = status;
    this.#firstOffset = maxBigInt(this.#firstOffset, firstOffset);
    this.#after = maxBigInt(this.#after, firstOffset);
    if (this.#before !== undefined && this.#before <= firstOffset) this.#before = undefined;
    let kept = this.records.filter(({ offset }) => offset >= firstOffset);
    const removals = `${compaction?.removedRecords} ${keyErasure?.erasedOffset} ${keyErasure?.waitingTombstones}`;
    if (removals !== (this.#removals ?? removals)) {
      this.cleanOffset = maxBigInt(this.cleanOffset, compaction?.cleanOffset ?? 0n);
      kept = await this.#stillStored(kept, signal);
    }
    this.#removals = removals;
    if (kept.length === this.records.length) return;
    this.records = kept;
    this.#bytes = kept.reduce((sum, record) => sum + bytesOf(record), 0);
  }

  async #stillStored(records: readonly ListedRecord[], signal: AbortSignal) {
    const stored = new Set<bigint>();
    let readEnd = 0n;
    for (const { offset } of records) {
      if (offset < readEnd) continue;
      const page = await this.#read(offset, ReadDirection.OLDEST_FIRST, signal, 1);
      for (const one of page.records) stored.add(one.offset);
      readEnd = page.resumeOffset;
      if (readEnd <= offset) throw new Error("The list could not be checked for erased records.");
    }
    return records.filter(({ offset }) => stored.has(offset));
  }

  /** Drops the records below `from`, and those from `to` on. They can be read again. */
  keep(from: bigint, to: bigint | undefined): void {
    const older = this.records.findLast(({ offset }) => offset < from);
    const newer = this.records.find(({ offset }) => to !== undefined && offset >= to);
    if (older !== undefined)
      [this.#before, this.olderUs] = [older.offset + 1n, older.appendTimeUnixUs];
    if (newer !== undefined) [this.#after, this.newerUs] = [newer.offset, newer.appendTimeUnixUs];
    this.records = this.records.filter(({ offset }) => offset >= from && offset < this.#after);
    this.#bytes = this.records.reduce((sum, record) => sum + bytesOf(record), 0);
  }

  async #read(
    offset: bigint,
    direction: ReadDirection,
    signal: AbortSignal,
    share: number,
    maxRecords = PAGE_RECORDS,
  ): Promise<ConsumeResponse> {
    const { topic, filter } = this;
    const { length } = filter.key;
    const keyIsPrefix = length > KEY_BYTES_MAX || (filter.isPrefix === true && length > 0);
    const request = {
      topic,
      key: filter.key.subarray(0, KEY_BYTES_MAX),
      keyIsPrefix,
      direction,
      cleanOffset: this.cleanOffset,
      start: { case: "offset", value: offset } as const,
      maxRecords: Math.ceil((filter.text === "" ? maxRecords : SEARCHED_RECORDS) / share),
      maxBytes: Math.ceil(PAGE_BYTES / share),
    };
    const page = await this.#log.consume(request, { signal });
    this.cleanOffset = page.cleanOffset;
    const partition = parsePartitionName(topic)?.partition;
    for (const record of page.records) Object.assign(record, { partition });
    return page;
  }

  readonly #matches = (found: ConsumedRecord): boolean => {
    const { key, isPrefix, text } = this.filter;
    const own = found.record?.key ?? EMPTY_BYTES;
    const hasKey =
      key.length <= KEY_BYTES_MAX ||
      ((isPrefix || own.length === key.length) && key.every((byte, at) => own[at] === byte));
    return hasKey && (text === "" || recordContains(found, text));
  };

  #add(added: readonly ConsumedRecord[], isOlder: boolean): void {
    if (added.length === 0) return;
    const records = isOlder ? [...added, ...this.records] : [...this.records, ...added];
    for (const record of added) this.#bytes += bytesOf(record);
    let dropped = 0;
    const dropNext = () => records[isOlder ? records.length - 1 - dropped : dropped];
    while (records.length - dropped > KEPT_RECORDS || this.#bytes > KEPT_BYTES) {
      const record = dropNext();
      if (record === undefined || records.length - dropped === 1) break;
      this.#bytes -= bytesOf(record);
      dropped += 1;
    }
    this.records = records;
    if (dropped === 0) return;
    if (isOlder) this.keep(0n, records[records.length - dropped]?.offset);
    else this.keep(records[dropped]?.offset ?? 0n, undefined);
  }
}

function clamp(value: bigint, min: bigint, max: bigint): bigint {
  if (value < min) return min;
  return value > max ? max : value;
}

export function bytesOf({ record }: ConsumedRecord): number {
  // Objects take about 200 bytes besides their content.
  const headers = record?.headers.reduce((sum, one) => sum + one.name.length + one.value.length, 0);
  return 200 + (headers ?? 0) + (record?.key.length ?? 0) + (record?.value.length ?? 0);
}
