import type { MessageInitShape } from "@bufbuild/protobuf";
import type { Client } from "@connectrpc/connect";
import { EMPTY_BYTES } from "../base/bytes.ts";
import {
  formatCursor,
  KEEPS_NOTHING,
  type PartitionPosition,
  parseCursor,
} from "../base/cursor.ts";
import { parsePartitionName, partitionName } from "../base/partitions.ts";
import type { ConsumeRequestSchema, LogService } from "../gen/proglog/v1/log_service_pb.ts";
import { type ConsumedRecord, ReadDirection } from "../gen/proglog/v1/record_pb.ts";
import type { TopicService, TopicStatus } from "../gen/proglog/v1/topic_service_pb.ts";
import { maxBigInt, minBigInt } from "./bigints.ts";
import { filterOf, type Place, placeInPartition, type Source, startOf } from "./search.ts";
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
  /** A follower has omitted records before this one. */
  readonly isAfterGap?: boolean;
};

/** Those of all partitions of a topic. */
export type Statuses = readonly (TopicStatus | undefined)[];

const PAGE_RECORDS = 500;
const FOLLOWED_RECORDS = 100;
/** When records are looked through, which costs little for each. */
const SEARCHED_RECORDS = 10_000;
/** The longest key of a request. A longer one is read by its beginning. */
const KEY_BYTES_MAX = 1_024;
const PAGE_BYTES = 1_000_000;
/** Most records in memory. Then those are dropped that are furthest from where records are added. */
const KEPT_RECORDS = 100_000;
export const KEPT_BYTES = 64 * 1024 * 1024;
/** A follower that is further behind skips to near the end. */
const BEHIND_MAX = 500n;
const SHOWN_AFTER_SKIP = 50;

const BACKWARDS = { direction: ReadDirection.NEWEST_FIRST } as const;

/** The listed records of one response, oldest first, and the cursors before and after them. */
interface Page {
  readonly records: readonly ListedRecord[];
  readonly from: string;
  readonly to: string;
  readonly bytes: number;
}

function pageOf(records: readonly ListedRecord[], from: string, to: string): Page {
  const bytes = records.reduce((sum, record) => sum + bytesOf(record), from.length + to.length);
  return { records, from, to, bytes };
}

/** A part of a topic or a partition in memory, that grows at both ends. The server merges the partitions. */
export class RecordWindow {
  records: readonly ListedRecord[] = [];
  hasOlder = false;
  isAtEnd = false;
  /** The offsets that a follower has omitted, since there were too many. One with a filter omits none. */
  skipped = 0n;
  readonly #log: Client<typeof LogService>;
  readonly #topics: Client<typeof TopicService>;
  readonly #topic: string;
  readonly #partition: number | undefined;
  readonly #filter: RecordFilter;
  #pages: readonly Page[] = [];
  /** The cursors at the two ends. */
  #before = "";
  #after = "";
  #statuses: Statuses = [];
  /** By partition. It changes when the server removes records other than the first ones. */
  readonly #removals = new Map<number, string>();

  constructor(
    log: Client<typeof LogService>,
    topics: Client<typeof TopicService>,
    topic: string,
    filter: RecordFilter,
  ) {
    this.#log = log;
    this.#topics = topics;
    this.#topic = topic;
    this.#partition = parsePartitionName(topic)?.partition;
    this.#filter = filter;
  }

  /** The range of offsets that was searched. For several partitions, these are sums. */
  get searchedFrom(): bigint {
    return sumOf(this.#retained(this.#before));
  }

  get searchedTo(): bigint {
    return sumOf(this.#retained(this.#after));
  }

  /** Begins at a place. The first records are read by {@link older} and {@link newer}. */
  async open(place: Place, signal: AbortSignal): Promise<void> {
    const start = await this.#startAt(place, signal);
    const found = await this.#read({ ...start, ...BACKWARDS, maxRecords: 1 }, signal);
    this.#before = this.#after = found.startCursor;
    this.hasOlder = found.records.length > 0 || !found.atEnd;
    this.isAtEnd = place === "end";
  }

  async #startAt(place: Place, signal: AbortSignal) {
    if (typeof place === "object" && "cursor" in place)
      return { cursor: formatCursor(place.cursor) };
    if (typeof place === "string" || "timeUs" in place) return { start: startOf(place) };
    const { cleanOffset, firstOffset, nextOffset } = await this.#topics.findOffset(
      { topic: this.#topic, start: { case: "lastRecords", value: 0n } },
      { signal },
    );
    const offset = minBigInt(maxBigInt(place.offset, firstOffset), nextOffset);
    return { start: startOf({ offset }), cleanOffset };
  }

  /** Reads one page backwards. */
  async older(signal: AbortSignal): Promise<void> {
    if (!this.hasOlder) return;
    const to = this.#retained(this.#before);
    const { atEnd, cursor, records } = await this.#read({ cursor: to, ...BACKWARDS }, signal);
    this.#before = cursor;
    this.hasOlder = !atEnd;
    this.#add(pageOf(records.filter(this.#matches).reverse(), cursor, to), true);
  }

  /** Reads one page forwards; at the end, what was appended since. */
  async newer(signal: AbortSignal, isFollowing = false): Promise<void> {
    const maySkip = isFollowing && this.#filter.text === "" && this.#filter.key.length === 0;
    const from = this.#retained(this.#after);
    const page = await this.#read(
      { cursor: from, ...(maySkip && { maxRecords: FOLLOWED_RECORDS }) },
      signal,
    );
    this.#after = page.cursor;
    this.isAtEnd = page.atEnd;
    this.#add(pageOf(page.records.filter(this.#matches), from, page.cursor), false);
    if (maySkip && page.highWatermark - page.resumeOffset >= BEHIND_MAX) await this.#skip(signal);
  }

  async #skip(signal: AbortSignal): Promise<void> {
    const end = { case: "endCursor", value: this.#after } as const;
    const request = { ...BACKWARDS, end, maxRecords: SHOWN_AFTER_SKIP };
    const { atEnd, cursor, records, startCursor } = await this.#read(request, signal);
    if (!atEnd) {
      this.skipped += sumOf(cursor) - sumOf(this.#after);
      Object.assign(records.at(-1) ?? {}, { isAfterGap: true });
    }
    this.#after = startCursor;
    this.#add(pageOf(records.reverse(), cursor, startCursor), false);
  }

  /** Reads the records from the window's end to the present end of the topic, without keeping them. */
  async *rest(signal: AbortSignal) {
    const { startCursor } = await this.#read({ ...BACKWARDS, maxRecords: 1 }, signal);
    const end = { case: "endCursor", value: startCursor } as const;
    const [from, to] = [this.searchedTo, sumOf(startCursor)];
    for (let cursor = this.#retained(this.#after), atEnd = false; !atEnd;) {
      const page = await this.#read({ cursor, end }, signal);
      ({ atEnd, cursor } = page);
      const progress = atEnd ? 1 : Number(page.resumeOffset - from) / Number(to - from || 1n);
      yield { records: page.records.filter(this.#matches), progress };
    }
  }

  /** The cursor from which a reader of all partitions continues after a listed record. */
  cursorAfter(record: ListedRecord): string {
    const page = this.#pages.find(({ records }) => records.includes(record));
    const passed = page?.records.slice(0, page.records.indexOf(record) + 1) ?? [];
    return moved(this.#retained(page?.from ?? this.#before), (position, partition) => {
      const last = passed.findLast((one) => one.partition === partition);
      if (last === undefined) return position;
      return { offset: Number(last.offset) + 1, cleanOffset: position?.cleanOffset ?? 0 };
    });
  }

  /** Drops the records that the server has removed. If a status shows an erasure or a compaction, they are read again. */
  async prune(statuses: Statuses, signal: AbortSignal): Promise<void> {
    this.#statuses = statuses;
    const removed = new Set<ListedRecord>();
    const listed = Map.groupBy(this.records, ({ partition = 0 }) => partition);
    const seen = new Map<number, string>();
    for (const [partition, status] of statuses.entries()) {
      if (status === undefined) continue;
      const { firstOffset, compaction, keyErasure } = status;
      const own = listed.get(partition) ?? [];
      const removals = `${compaction?.removedRecords} ${keyErasure?.erasedOffset} ${keyErasure?.waitingTombstones}`;
      const isChanged = removals !== (this.#removals.get(partition) ?? removals);
      const stored = isChanged ? await this.#stillStored(own, status, signal) : undefined;
      for (const record of own)
        if (record.offset < firstOffset || stored?.has(record.offset) === false)
          removed.add(record);
      seen.set(partition, removals);
    }
    for (const [partition, removals] of seen) this.#removals.set(partition, removals);
    if (removed.size === 0) return;
    const isKept = (record: ListedRecord) => !removed.has(record);
    this.#list(
      this.#pages.map(({ from, records, to }) => pageOf(records.filter(isKept), from, to)),
    );
  }

  /** @param records of one partition @returns offsets that include those of the records that the server still has */
  async #stillStored(records: readonly ListedRecord[], status: TopicStatus, signal: AbortSignal) {
    const stored = new Set<bigint>();
    let readEnd = status.firstOffset;
    for (const { offset, partition } of records) {
      if (offset < readEnd) continue;
      const isNamed = partition === this.#partition || partition === undefined;
      const request = {
        topic: isNamed ? this.#topic : partitionName(this.#topic, partition),
        start: startOf({ offset }),
        cleanOffset: BigInt(KEEPS_NOTHING),
      };
      const page = await this.#read(request, signal);
      for (const one of page.records) stored.add(one.offset);
      readEnd = page.resumeOffset;
      if (readEnd <= offset) throw new Error("The list could not be checked for erased records.");
    }
    return stored;
  }

  /** Moves a cursor past the removals that {@link prune} has handled, which the server would report as errors. */
  #retained(cursor: string): string {
    return moved(cursor, (position, at) => {
      const status = this.#statuses[this.#partition ?? at];
      if (position === undefined || status === undefined) return position;
      return {
        offset: Math.max(position.offset, Number(status.firstOffset)),
        cleanOffset: KEEPS_NOTHING,
      };
    });
  }

  async #read(fields: MessageInitShape<typeof ConsumeRequestSchema>, signal: AbortSignal) {
    const { isPrefix, key, text } = this.#filter;
    const request = {
      topic: this.#topic,
      key: key.subarray(0, KEY_BYTES_MAX),
      keyIsPrefix: key.length > KEY_BYTES_MAX || (isPrefix === true && key.length > 0),
      maxRecords: text === "" ? PAGE_RECORDS : SEARCHED_RECORDS,
      maxBytes: PAGE_BYTES,
      ...fields,
    };
    const page = await this.#log.consume(request, { signal });
    const { partition } = page;
    if (partition !== undefined) for (const record of page.records) record.partition = partition;
    return page;
  }

  readonly #matches = (found: ConsumedRecord): boolean => {
    const { key, isPrefix, text } = this.#filter;
    const own = found.record?.key ?? EMPTY_BYTES;
    const hasKey =
      key.length <= KEY_BYTES_MAX ||
      ((isPrefix || own.length === key.length) && key.every((byte, at) => own[at] === byte));
    return hasKey && (text === "" || recordContains(found, text));
  };

  /** Adds a page at one end. To limit memory, it drops pages at the other, which can be read again. */
  #add(page: Page, isOlder: boolean): void {
    if (page.records.length === 0) return;
    const kept = [page];
    let [count, bytes] = [page.records.length, page.bytes];
    for (const next of isOlder ? this.#pages : this.#pages.toReversed()) {
      count += next.records.length;
      bytes += next.bytes;
      if (count <= KEPT_RECORDS && bytes <= KEPT_BYTES) {
        kept.push(next);
        continue;
      }
      if (isOlder) [this.#after, this.isAtEnd] = [next.from, false];
      else [this.#before, this.hasOlder] = [next.to, true];
      break;
    }
    this.#list(isOlder ? kept : kept.reverse());
  }

  #list(pages: readonly Page[]): void {
    this.#pages = pages;
    this.records = pages.flatMap(({ records }) => records);
  }
}

type Position = PartitionPosition | undefined;

function moved(text: string, move: (position: Position, at: number) => Position): string {
  const cursor = parseCursor(text);
  return cursor ? formatCursor({ ...cursor, positions: cursor.positions.map(move) }) : text;
}

function sumOf(cursor: string): bigint {
  const { positions = [] } = parseCursor(cursor) ?? {};
  return positions.reduce((sum, position) => sum + BigInt(position?.offset ?? 0), 0n);
}

export function bytesOf({ record }: ConsumedRecord): number {
  // Objects take about 200 bytes besides their content.
  const headers = record?.headers.reduce((sum, one) => sum + one.name.length + one.value.length, 0);
  return 200 + (headers ?? 0) + (record?.key.length ?? 0) + (record?.value.length ?? 0);
}

/** A window on what a list shows, and the place at which to open it. */
export function windowOf(
  log: Client<typeof LogService>,
  topics: Client<typeof TopicService>,
  { layout, search, partition }: Source,
): [RecordWindow, Place] {
  const topic = partition === undefined ? layout.name : partitionName(layout.name, partition);
  const place = partition === undefined ? search.place : placeInPartition(search.place, partition);
  return [new RecordWindow(log, topics, topic, filterOf(search)), place];
}
