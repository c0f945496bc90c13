import type { Client } from "@connectrpc/connect";
import { parsePartitionName } from "../base/partitions.ts";
import type { ConsumeResponse, LogService } from "../gen/proglog/v1/log_service_pb.ts";
import { type ConsumedRecord, ReadDirection } from "../gen/proglog/v1/record_pb.ts";
import type { TopicService, TopicStatus } from "../gen/proglog/v1/topic_service_pb.ts";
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

/** It has a partition only if its topic is partitioned. */
export type ListedRecord = ConsumedRecord & { readonly partition?: number | undefined };

const PAGE_RECORDS = 500;
const FOLLOWED_RECORDS = 100;
/** When records are looked through, which costs little for each. */
const SEARCHED_RECORDS = 10_000;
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
  /** Records that a follower has not shown, since there were too many. */
  skipped = 0n;
  /** End of the topic, as last heard. */
  highWatermark = 0n;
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
            cleanOffset: status.compaction?.cleanOffset ?? 0n,
          };
    this.olderUs = isTime && place.timeUs < lastUs ? place.timeUs : lastUs;
    this.newerUs = isTime ? place.timeUs : 0n;
    this.#firstOffset = found.firstOffset;
    this.cleanOffset = found.cleanOffset;
    this.highWatermark = found.nextOffset;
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
    const max = isFollowing ? FOLLOWED_RECORDS : undefined;
    const page = await this.#read(this.#after, ReadDirection.OLDEST_FIRST, signal, share, max);
    this.newerUs = page.records.at(-1)?.appendTimeUnixUs ?? this.newerUs;
    this.highWatermark = page.highWatermark;
    this.#after = page.resumeOffset;
    this.#add(page.records.filter(this.#matches), false);
    const behind = page.highWatermark - page.resumeOffset;
    if (!isFollowing || behind < BEHIND_MAX / BigInt(share) || this.filter.text !== "") return;
    const shown = SHOWN_AFTER_SKIP / BigInt(share);
    this.#after = page.highWatermark - shown;
    this.skipped += behind - shown;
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
    const keyIsPrefix = filter.isPrefix === true && filter.key.length > 0;
    const request = {
      topic,
      key: filter.key,
      keyIsPrefix,
      direction,
      cleanOffset: this.cleanOffset,
      start: { case: "offset", value: offset } as const,
      maxRecords: Math.ceil((filter.text === "" ? maxRecords : SEARCHED_RECORDS) / share),
      maxBytes: Math.ceil(PAGE_BYTES / share),
    };
    const page = await this.#log.consume(request, { signal });
    // Behind a load balancer, an older server than the one that sent the console may respond.
    if (keyIsPrefix && !page.filteredByPrefix)
      throw new Error("The server is too old to read by key prefix. Upgrade it.");
    this.cleanOffset = page.cleanOffset;
    const partition = parsePartitionName(topic)?.partition;
    for (const record of page.records) Object.assign(record, { partition });
    return page;
  }

  readonly #matches = (found: ConsumedRecord): boolean =>
    this.filter.text === "" || recordContains(found, this.filter.text);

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
