import { type Client, ConnectError } from "@connectrpc/connect";
import { partitionName } from "../base/partitions.ts";
import { formatCursor } from "../client-core/cursor.ts";
import type { LogService } from "../gen/proglog/v1/log_service_pb.ts";
import type { TopicService, TopicStatus } from "../gen/proglog/v1/topic_service_pb.ts";
import { askEach } from "./ask-each.ts";
import {
  bytesOf,
  KEPT_BYTES,
  KEPT_RECORDS,
  type ListedRecord,
  type RecordFilter,
  RecordWindow,
} from "./record-window.ts";
import { type Place, placeInPartition } from "./search.ts";
import { type Layout, readTopic } from "./topic-state.ts";

/** The most partitions that one step reads, so that the list grows while the others are read. */
const STEP_PARTITIONS = 12;
/** A page is divided among up to so many partitions. */
const SHARE_MAX = 10;

/** One partition of the list. Its window may have read beyond the offsets that are listed. */
interface Source {
  readonly partition: number;
  readonly window: RecordWindow;
  isOpen: boolean;
  /** The listed offsets; `to` is exclusive. */
  from: bigint;
  to: bigint;
  /** Why the list may lack records of this partition. */
  error: string | undefined;
}

/** A place in the merged order: by time, and then by partition. */
type Rank = bigint;

function rankOf(timeUs: bigint, partition = 0): Rank {
  return (timeUs << 16n) + BigInt(partition);
}

const olderRank = ({ window, partition }: Source) => rankOf(window.olderUs, partition);
const newerRank = ({ window, partition }: Source) => rankOf(window.newerUs, partition);
const rankOfRecord = (record: ListedRecord) => rankOf(record.appendTimeUnixUs, record.partition);
const compare = (left: Rank, right: Rank) => (left < right ? -1 : Number(left > right));

const holdsOlder = ({ window, from }: Source) => (window.records[0]?.offset ?? from) < from;
const holdsNewer = ({ window, to }: Source) => (window.records.at(-1)?.offset ?? -1n) >= to;

/**
 * A part of a partitioned topic in memory, that grows at both ends. Each partition keeps its order, and between
 * partitions the order is that of the append times. A record is listed once no partition can have an unread one that
 * lies between it and the list. One call reports the ends of all partitions, so only those with records are read.
 */
export class MergedWindow {
  records: readonly ListedRecord[] = [];
  readonly #topics: Client<typeof TopicService>;
  readonly #layout: Layout;
  readonly #sources: readonly Source[];
  #place: Place = "end";

  constructor(
    log: Client<typeof LogService>,
    topics: Client<typeof TopicService>,
    layout: Layout,
    filter: RecordFilter,
  ) {
    this.#topics = topics;
    this.#layout = layout;
    this.#sources = Array.from({ length: layout.partitionCount }, (_, partition) => {
      const window = new RecordWindow(log, topics, partitionName(layout.name, partition), filter);
      return { partition, window, isOpen: false, from: 0n, to: 0n, error: undefined };
    });
  }

  get hasOlder(): boolean {
    return this.#readable.some((source) => source.window.hasOlder || holdsOlder(source));
  }

  get isAtEnd(): boolean {
    return this.#readable.every((source) => source.window.isAtEnd && !holdsNewer(source));
  }

  get skipped(): bigint {
    return this.#sources.reduce((sum, { window }) => sum + window.skipped, 0n);
  }

  /** The number of offsets that were searched. */
  get searchedCount(): bigint {
    return this.#sources.reduce(
      (sum, { window }) => sum + window.searchedTo - window.searchedFrom,
      0n,
    );
  }

  /** The partitions whose records the list may lack, and why. */
  get missing(): readonly { readonly partition: number; readonly error: string }[] {
    return this.#sources.flatMap(({ partition, error }) =>
      error === undefined ? [] : { partition, error },
    );
  }

  get #readable(): Source[] {
    return this.#sources.filter(({ error }) => error === undefined);
  }

  /** Begins at a place, which must not be an offset. */
  async open(place: Place, signal: AbortSignal): Promise<void> {
    this.#place = place;
    const statuses = await this.#readStatuses(signal);
    await this.#each(this.#readable, signal, (source) => this.#open(source, statuses, signal));
  }

  /** Reads the partitions that may have the next older records. */
  async older(signal: AbortSignal): Promise<void> {
    const unread = () =>
      this.#readable
        .filter(({ window }) => window.hasOlder)
        .sort((left, right) => compare(olderRank(right), olderRank(left)));
    const sources = unread().filter((source) => !holdsOlder(source));
    const share = Math.min(SHARE_MAX, unread().length);
    await this.#each(sources.slice(0, STEP_PARTITIONS), signal, ({ window }) =>
      window.older(signal, share),
    );
    const [next] = unread();
    for (const source of this.#readable) listOlder(source, next && olderRank(next));
    this.#merge(true);
  }

  /** Reads the partitions that may have the next newer records. A follower reads all that have grown. */
  async newer(signal: AbortSignal, isFollowing = false): Promise<void> {
    if (isFollowing) {
      const statuses = await this.#readStatuses(signal);
      await this.#catchUp(statuses, signal, true);
      for (const { window, partition } of this.#readable) {
        window.highWatermark = statuses[partition]?.nextOffset ?? window.highWatermark;
      }
    }
    const unread = () =>
      this.#readable
        .filter(({ window }) => !window.isAtEnd)
        .sort((left, right) => compare(newerRank(left), newerRank(right)));
    const all = unread();
    const sources = isFollowing ? all : all.filter((source) => !holdsNewer(source));
    const share = Math.min(SHARE_MAX, all.length);
    await this.#each(
      isFollowing ? sources : sources.slice(0, STEP_PARTITIONS),
      signal,
      ({ window }) => window.newer(signal, isFollowing, share),
    );
    const [next] = isFollowing ? [] : unread();
    for (const source of this.#readable) listNewer(source, next && newerRank(next));
    this.#merge(false);
  }

  /** Tries the missing partitions again. A follower does so by itself. */
  async retry(signal: AbortSignal): Promise<void> {
    await this.#catchUp(await this.#readStatuses(signal, false), signal, false);
    this.#merge(false);
  }

  /** Drops the records that the server has removed. @param statuses by partition */
  async prune(statuses: readonly (TopicStatus | undefined)[], signal: AbortSignal): Promise<void> {
    const countHeld = () =>
      this.#sources.reduce((sum, { window }) => sum + window.records.length, 0);
    const before = countHeld();
    await this.#each(this.#readable, signal, ({ window, partition }) =>
      window.prune(statuses[partition], signal),
    );
    if (countHeld() < before) this.#merge(false);
  }

  /** The cursor from which a reader continues after a listed record. */
  cursorAfter(record: ListedRecord): string {
    const offsets = this.#sources.map((source) => (source.isOpen ? source.from : undefined));
    for (const one of this.records) {
      offsets[one.partition ?? 0] = one.offset + 1n;
      if (one === record) break;
    }
    const positions = this.#sources.map(({ partition, window }) => {
      const offset = offsets[partition];
      if (offset === undefined) return undefined;
      return { offset: Number(offset), cleanOffset: Number(window.cleanOffset) };
    });
    const timeUs = Number(record.appendTimeUnixUs);
    return formatCursor({ topicId: Number(this.#layout.id), positions, timeUs });
  }

  /** @param marksUnknown a partition without a status counts as missing */
  async #readStatuses(signal: AbortSignal, marksUnknown = true) {
    const { name, id } = this.#layout;
    const { topic, partitions } = await readTopic(this.#topics, name, signal);
    if (topic?.id !== id) throw new Error(`The topic "${name}" was deleted and created again.`);
    for (const source of marksUnknown ? this.#sources : []) {
      const { status, error } = partitions[source.partition] ?? {};
      if (status === undefined) source.error = error || "Its status is unknown";
    }
    return partitions.map(({ status }) => status);
  }

  async #open(
    source: Source,
    statuses: readonly (TopicStatus | undefined)[],
    signal: AbortSignal,
  ): Promise<void> {
    const { window, partition } = source;
    await window.open(placeInPartition(this.#place, partition), signal, statuses[partition]);
    Object.assign(source, { isOpen: true, from: window.searchedTo, to: window.searchedTo });
  }

  /** Reads a page of each missing partition that has a status. It stays missing until it covers the list. */
  async #catchUp(
    statuses: readonly (TopicStatus | undefined)[],
    signal: AbortSignal,
    isFollowing: boolean,
  ): Promise<void> {
    const [first, last] = [this.records[0], this.records.at(-1)].map(
      (record) => record && rankOfRecord(record),
    );
    const sources = this.#sources.filter(
      (source) => source.error !== undefined && statuses[source.partition],
    );
    const share = Math.min(SHARE_MAX, sources.length);
    await this.#each(sources, signal, async (source) => {
      const { window } = source;
      if (!source.isOpen) await this.#open(source, statuses, signal);
      window.highWatermark = statuses[source.partition]?.nextOffset ?? window.highWatermark;
      const lacksOlder = () => first !== undefined && window.hasOlder && olderRank(source) >= first;
      const lacksNewer = () =>
        last !== undefined && !isFollowing && !window.isAtEnd && newerRank(source) <= last;
      if (lacksOlder()) await window.older(signal, share);
      if (lacksNewer()) await window.newer(signal, false, share);
      if (first !== undefined) listOlder(source, first);
      if (last !== undefined) listNewer(source, last);
      source.error = lacksOlder() || lacksNewer() ? "Its records are still being read" : undefined;
    });
  }

  /** A partition that fails becomes missing, and does not stop the others. */
  async #each(
    sources: readonly Source[],
    signal: AbortSignal,
    read: (source: Source) => Promise<void>,
  ): Promise<void> {
    await askEach(sources, async (source) => {
      try {
        await read(source);
      } catch (thrown) {
        signal.throwIfAborted();
        source.error = ConnectError.from(thrown).rawMessage;
      }
    });
  }

  /** Rebuilds the list. @param isOlder it has grown at its older end, so records are dropped at the other one */
  #merge(isOlder: boolean): void {
    const listed: { readonly record: ListedRecord; readonly rank: Rank }[] = [];
    const ahead = new Budget();
    for (const source of this.#sources) {
      const { window, from, to } = source;
      let rank = -1n;
      for (const record of window.records) {
        if (record.offset < from || record.offset >= to) {
          ahead.take(record);
          continue;
        }
        // A partition keeps its order even if its leader's clock was set back.
        const own = rankOfRecord(record);
        if (own > rank) rank = own;
        listed.push({ record, rank });
      }
      if (ahead.isSpent) window.keep(from, to);
    }
    const merged = listed.sort((a, b) => compare(a.rank, b.rank)).map(({ record }) => record);
    const kept = new Budget();
    for (const record of isOlder ? merged : merged.toReversed()) {
      const source = kept.isSpent ? this.#sources[record.partition ?? 0] : undefined;
      if (source === undefined) kept.take(record);
      else if (isOlder && record.offset < source.to) {
        source.to = record.offset;
        source.window.keep(0n, source.to);
      } else if (!isOlder && record.offset >= source.from) {
        source.from = record.offset + 1n;
        source.window.keep(source.from, undefined);
      }
    }
    this.records = isOlder ? merged.slice(0, kept.count) : merged.slice(-kept.count);
  }
}

/** Half of what a window may hold: one half is for the list, and one for the records that were read ahead. */
class Budget {
  count = 0;
  #bytes = 0;

  get isSpent(): boolean {
    return this.count >= KEPT_RECORDS / 2 || this.#bytes >= KEPT_BYTES / 2;
  }

  take(record: ListedRecord): void {
    this.count += 1;
    this.#bytes += bytesOf(record);
  }
}

/** Lists the records that were read backwards, down to a rank. Undefined lists all. */
function listOlder(source: Source, least: Rank | undefined): void {
  const { records } = source.window;
  for (let at = records.findLastIndex(({ offset }) => offset < source.from); at >= 0; at -= 1) {
    const record = records[at];
    if (record === undefined || (least !== undefined && rankOfRecord(record) < least)) return;
    source.from = record.offset;
  }
}

/** Lists the records that were read forwards, up to a rank. Undefined lists all. */
function listNewer(source: Source, most: Rank | undefined): void {
  for (const record of source.window.records) {
    if (record.offset < source.to) continue;
    if (most !== undefined && rankOfRecord(record) > most) return;
    source.to = record.offset + 1n;
  }
}
