import { durationMs } from "@bufbuild/protobuf/wkt";
import type { LogRecord } from "proglog";
import {
  partitionName,
  partitionOfKey,
  STREAM_STATE_PREFIX,
} from "../../../../src/base/partitions.ts";
import {
  DeletionCause,
  type Record as WireRecord,
} from "../../../../src/gen/proglog/v1/record_pb.ts";
import { Entries } from "./entries.ts";

/** A tombstone has no value, so this header identifies it. */
export const ID_HEADER = "id";

/** Every record that an actor sends has a unique id of this form. */
export const RECORD_IDS = /<\d+>/g;

/** A record at its place in a topic. */
export interface Entry {
  readonly offset: number;
  readonly timeUs: number;
  readonly key: string;
  /** The value, or the header {@link ID_HEADER} of a tombstone, or the name of the header that ends a stream. */
  readonly content: string;
  readonly isDeletion: boolean;
  /** The tombstone is marked as erasing. The ledger checks that against its sender. */
  readonly erases?: boolean;
  /** Only the server's own tombstones have it. They have no id. */
  readonly cause?: "DeleteKeys" | "expiry";
  readonly ttlMs?: number;
  /** Consumer groups get the record as a copy, when it is due. */
  readonly isDelayed?: boolean;
  /** For the copy of a delayed record: the offset of that record. */
  readonly originalOffset?: number;
  /** The entry takes the place of a copy, and nobody gets it. */
  readonly isCancellation?: boolean;
  /** A restore lacks this copy, which was made and compacted after the restored state. Its record may be released again. */
  readonly isUnrestored?: boolean;
  /** When its partition committed it, if it had been open before. */
  readonly committedUs?: number;
  readonly abortedUs?: number;
}

/** The state of a topic besides its records. */
export interface Moment {
  readonly timeUs: number;
  readonly firstOffset: number;
  /** Where the topic ends for readers: at the first record of an open transaction, if there is one. */
  readonly nextOffset: number;
  /** The offset that the next record gets. */
  readonly logEndOffset: number;
  readonly hasTransactions?: boolean;
  /** For each consumer group, the offset below which it has finished all records. */
  readonly groups: ReadonlyMap<string, number>;
  /** The groups that hold retention. */
  readonly holders?: ReadonlySet<string>;
  /** Compaction may have removed records that others below this offset supersede. */
  readonly compactedTo: number;
  /** How many records at its end compaction must leave alone. Infinite while compaction is off. */
  readonly protectedCount: number;
  readonly keyTtlMs?: number;
  /** The setting `erase-deleted-keys` is `on` or `auto`. */
  readonly erasesKeys: boolean;
  /** It is `on`. */
  readonly erasesAll: boolean;
  /** Each marked tombstone of `DeleteKeys` below this offset has erased the earlier records of its key. */
  readonly erasedTo: number;
  /** Below this offset, so have all committed tombstones that are marked. */
  readonly markedTo: number;
  /** Below this offset, so have the unmarked ones. */
  readonly unmarkedTo: number;
  /** The tombstones at these offsets are exceptions, because their keys had unfinished jobs. */
  readonly postponed: readonly number[];
  /** The tombstones below this offset may have left the topic after their erasure, without compaction. */
  readonly leftTo: number;
}

const EMPTY: Moment = {
  timeUs: 0,
  firstOffset: 0,
  nextOffset: 0,
  logEndOffset: 0,
  groups: new Map(),
  compactedTo: 0,
  protectedCount: Number.POSITIVE_INFINITY,
  erasesKeys: false,
  erasesAll: false,
  erasedTo: 0,
  markedTo: 0,
  unmarkedTo: 0,
  postponed: [],
  leftTo: 0,
};

/** What is fixed when a topic is created. */
export interface Layout {
  readonly name: string;
  readonly id: number;
  readonly partitionCount: number;
  readonly isByKey: boolean;
}

/**
 * Everything that one log has ever contained: that of a topic, or of one partition. So every rule for a topic is checked
 * for each partition. A topic that is created again or restored has histories of its own.
 */
export class TopicHistory {
  readonly id: number;
  /** The name by which requests address this log, such as `orders~2`. */
  readonly name: string;
  readonly whole: Layout;
  /** Undefined if the topic is not partitioned. */
  readonly partition: number | undefined;
  /** The histories of all partitions of the topic, including this one. */
  readonly siblings: readonly TopicHistory[];
  readonly createdUs: number;
  /** When an operator learned that it was deleted. */
  deletedUs = Number.POSITIVE_INFINITY;
  /** When an operator began to delete it. */
  deletingUs = Number.POSITIVE_INFINITY;
  isRestoring = false;
  isRestored = false;
  /** The offset at which it was created. It is 0 unless the run starts below a boundary. */
  initialOffset = 0;
  /** For a restored topic: its source, and a time up to which the archive is known to have had that topic's state. */
  origin: { readonly source: TopicHistory; readonly savedUs: number } | undefined;
  /** The highest end that Kafka's clients were told. A leader may apply a record later than its followers. */
  reportedEnd = 0;
  /** Compaction is on, or has been. */
  isCompacted = false;
  /** Its setting is on. A copy under another name has only the gaps of its source. */
  hasCompaction = false;
  /** The setting `erase-deleted-keys` is `on`, or `auto` after a deletion, or has been. */
  hasErasedKeys = false;
  /** It is `on`, or has been. */
  hasErasedAll = false;
  /** Compaction may have removed the tombstones below this offset while the topic did not erase keys. */
  plainlyCompactedTo = 0;
  /** For a restored topic: its archive may lack what the tombstones below this offset have erased in its source. */
  sourceErasedTo = 0;
  sourceMarkedTo = 0;
  sourceUnmarkedTo = 0;
  sourceLeftTo = 0;
  /** The unmarked tombstones below this offset may erase under a weaker setting, because a restore's source had `on`. */
  promisedUnmarkedTo = 0;
  retentionMs = 0;
  /** Its leader may be this wrong about the clocks of its peers. */
  clockErrorUs = 0;
  /** The lowest value that `tombstone-retention` has had. */
  tombstoneRetentionMs = Number.POSITIVE_INFINITY;
  /** It was created with Kafka's `LogAppendTime`. */
  showsAppendTime = false;
  /** Each value that the setting `maxRecordBytes` has had. */
  readonly recordLimits = new Set<number>();
  /** The highest offset to which an operator has asked to trim it. */
  trimmedTo = 0;
  /** The committed records by offset, including trimmed and compacted records. A restored topic inherits those of its source. */
  entries = new Entries<Entry>();
  /** The records of open transactions, by offset. One that is trimmed or deleted before its outcome stays here. */
  readonly undecided = new Map<number, Entry>();
  readonly aborted = new Map<number, Entry>();
  /** The offsets of the records that were seen while their native transaction was open. */
  readonly nativeOffsets = new Set<number>();
  /** The delayed records as consumer groups get them, by the offsets of their copies. Readers see none of these. */
  copies = new Entries<Entry>();
  /** The offsets of the jobs that have had a kept copy. */
  readonly kept = new Set<number>();
  readonly moments: Moment[] = [];

  private constructor(
    whole: Layout,
    partition: number | undefined,
    siblings: readonly TopicHistory[],
    createdUs: number,
  ) {
    this.id = partition === undefined ? whole.id : whole.id + 1 + partition;
    this.name = partition === undefined ? whole.name : partitionName(whole.name, partition);
    this.whole = whole;
    this.partition = partition;
    this.siblings = siblings;
    this.createdUs = createdUs;
  }

  /** The histories of a new topic, by partition. */
  static allOf(whole: Layout, createdUs: number): readonly TopicHistory[] {
    const all: TopicHistory[] = [];
    for (let at = 0; at < whole.partitionCount; at += 1)
      all.push(
        new TopicHistory(whole, whole.partitionCount === 1 ? undefined : at, all, createdUs),
      );
    return all;
  }

  /** True for one history of each topic. */
  get isFirst(): boolean {
    return this.siblings[0] === this;
  }

  /** Whether the records of a key may be in this log. */
  mayHold(key: string): boolean {
    const { isByKey, partitionCount } = this.whole;
    return !isByKey || partitionOfKey(Buffer.from(key), partitionCount) === (this.partition ?? 0);
  }

  /** The records of this history, as if the transactions of some had been aborted. */
  without(offsets: ReadonlySet<number>): TopicHistory {
    const copy = new TopicHistory(this.whole, this.partition, this.siblings, this.createdUs);
    const entries = new Entries(this.entries.all.filter(({ offset }) => !offsets.has(offset)));
    return Object.assign(copy, this, { entries });
  }

  /** The record at an offset, whether or not it is committed. */
  writtenAt(offset: number): Entry | undefined {
    return this.entries.get(offset) ?? this.undecided.get(offset) ?? this.aborted.get(offset);
  }

  /** Where a linearizable read of these keys, by default of all, ends at the least. That may be behind an open transaction. */
  committedEnd(keys?: readonly string[], before = this.now.logEndOffset): number {
    const { nextOffset } = this.now;
    const last = this.between(nextOffset, before).findLast(
      ({ key }) => keys?.includes(key) ?? true,
    );
    return last === undefined ? nextOffset : last.offset + 1;
  }

  /** As {@link committedEnd}, for a read with the default consistency. That may end at an open transaction of Kafka. */
  defaultEnd(keys?: readonly string[]): number {
    const { logEndOffset, nextOffset } = this.now;
    const kafkaOffset = [...this.undecided.keys()].find(
      (offset) => offset >= nextOffset && !this.nativeOffsets.has(offset),
    );
    return this.committedEnd(keys, kafkaOffset ?? logEndOffset);
  }

  /** When a replica first applied the record at an offset. */
  appliedUsAt(offset: number): number {
    return this.moments.find(({ logEndOffset }) => logEndOffset > offset)?.timeUs ?? 0;
  }

  appendTimeMsAt(offset: number): number | undefined {
    const entry = this.writtenAt(offset);
    return entry && Math.floor(entry.timeUs / 1_000);
  }

  get isDeleting(): boolean {
    return this.deletingUs < Number.POSITIVE_INFINITY;
  }

  get isDeleted(): boolean {
    return this.deletedUs < Number.POSITIVE_INFINITY;
  }

  /** One sync can commit both records and the deletion of their topic. Then the witness never sees those records. */
  mayHaveUnseen(offset: number): boolean {
    return this.isDeleting && offset >= this.now.nextOffset;
  }

  get now(): Moment {
    return this.moments.at(-1) ?? this.#empty;
  }

  /** The state just before `timeUs`. A topic is empty before it is created or restored. */
  before(timeUs: number): Moment {
    return this.moments.findLast((moment) => moment.timeUs < timeUs) ?? this.#empty;
  }

  get #empty(): Moment {
    const offset = this.initialOffset;
    return { ...EMPTY, firstOffset: offset, nextOffset: offset, logEndOffset: offset };
  }

  between(firstOffset: number, endOffset: number): Entry[] {
    return this.entries.between(firstOffset, endOffset);
  }

  /** As {@link between}, without the records of HTTP streams that a reader of this key or prefix does not get. */
  readBetween(firstOffset: number, endOffset: number, selected = ""): Entry[] {
    const all = this.between(firstOffset, endOffset);
    if (selected.startsWith(STREAM_STATE_PREFIX)) return all;
    return all.filter((one) => !isStreamRecord(one));
  }

  /** The records from `firstOffset` to below `endOffset` that consumer groups get. */
  deliveredBetween(firstOffset: number, endOffset: number): Entry[] {
    const copies = this.copies.between(firstOffset, endOffset);
    return [
      ...this.readBetween(firstOffset, endOffset).filter((one) => !one.isDelayed),
      ...copies.filter((one) => !one.isCancellation),
    ];
  }

  /** Whether the record is delayed, and has not been released yet. */
  waits({ isDelayed, content }: Entry): boolean {
    return isDelayed === true && !this.copies.all.some((copy) => copy.content === content);
  }

  /** Notes what the source of a restored topic may have removed below `endOffset`. */
  inheritRemovals(source: TopicHistory, endOffset: number): void {
    this.isCompacted ||= source.isCompacted;
    this.sourceErasedTo = Math.min(source.erasedToMax, endOffset);
    this.sourceMarkedTo = Math.min(source.markedToMax, endOffset);
    this.sourceLeftTo = Math.min(source.leftToMax, endOffset);
    this.sourceUnmarkedTo = Math.min(source.unmarkedToMax, endOffset);
    this.promisedUnmarkedTo = source.hasErasedAll
      ? endOffset
      : Math.min(source.promisedUnmarkedTo, endOffset);
    this.plainlyCompactedTo = Math.max(
      this.plainlyCompactedTo,
      Math.min(source.plainlyCompactedTo, endOffset),
    );
  }

  /** Whether records between the first offset and the end may be missing. */
  get mayHaveGaps(): boolean {
    return this.isCompacted || this.hasErasedKeys || this.erasedToMax > 0;
  }

  /** The records that tombstones below this offset erase may be missing. */
  get erasedToMax(): number {
    return Math.max(this.now.erasedTo, this.sourceErasedTo);
  }

  get markedToMax(): number {
    return Math.max(this.now.markedTo, this.sourceMarkedTo);
  }

  get leftToMax(): number {
    return Math.max(this.now.leftTo, this.sourceLeftTo);
  }

  /** Whether it is a tombstone that compaction or the end of `tombstone-retention` may have removed. */
  mayHaveLeft(entry: Entry): boolean {
    if (this.isCompacted) return entry.isDeletion;
    return entry.offset < this.leftToMax && isErasing(entry, this.unmarkedToMax);
  }

  get unmarkedToMax(): number {
    return Math.max(this.now.unmarkedTo, this.sourceUnmarkedTo);
  }

  /** Whether an erasing tombstone of its key follows the record below `endOffset`. A copy counts as its original. */
  #isDeletedBelow(
    { offset, originalOffset = offset, key }: Entry,
    endOffset: number,
    unmarkedTo: number,
    markedTo = endOffset,
    postponed: readonly number[] = [],
  ): boolean {
    return this.between(originalOffset + 1, endOffset).some(
      (later) =>
        later.key === key &&
        isErasing(later, unmarkedTo, markedTo) &&
        !postponed.includes(later.offset),
    );
  }

  /** Whether any committed tombstone of its key follows the record. */
  hasTombstoneAfter(entry: Entry): boolean {
    return this.#isDeletedBelow(entry, Infinity, Infinity);
  }

  /** Whether that erasure must remove the record. */
  mustBeErased(entry: Entry, { erasedTo, markedTo, unmarkedTo, postponed }: Erased): boolean {
    const after = Math.max(entry.originalOffset ?? entry.offset, this.plainlyCompactedTo - 1);
    return this.#isDeletedBelow(
      { ...entry, originalOffset: after },
      erasedTo,
      unmarkedTo,
      markedTo,
      postponed,
    );
  }

  /** Whether a read by key or prefix may skip the record, and the record may be canceled if it is delayed. */
  mayBeHidden(entry: Entry): boolean {
    const { logEndOffset } = this.now;
    const unmarkedTo = this.hasErasedAll ? logEndOffset : this.promisedUnmarkedTo;
    return this.hasErasedKeys && this.#isDeletedBelow(entry, logEndOffset, unmarkedTo);
  }

  /** Whether readers may miss the record because it is delayed, and was canceled or its key deleted. */
  mayBeCanceled(entry: Entry): boolean {
    const cancels = (copy: Entry) => copy.isCancellation && copy.originalOffset === entry.offset;
    return entry.isDelayed === true && (this.copies.all.some(cancels) || this.mayBeHidden(entry));
  }

  /** Whether an erasure may have removed the record when the topic ended at `endOffset`. */
  mayBeErased(entry: Entry, endOffset = this.erasedToMax): boolean {
    const end = Math.min(endOffset, this.erasedToMax);
    return this.#isDeletedBelow(entry, end, this.unmarkedToMax, this.markedToMax);
  }

  /** Whether compaction or an erasure may have removed the record when the topic ended at `endOffset`. */
  mayBeRemoved(entry: Entry, endOffset: number): boolean {
    const { offset, key } = entry;
    if (key === "") return false;
    if (this.mayBeErased(entry, endOffset) || this.mayHaveLeft(entry)) return true;
    return (
      this.isCompacted && this.between(offset + 1, endOffset).some((later) => later.key === key)
    );
  }

  toString(): string {
    return `topic ${this.name} (id ${this.id})`;
  }
}

export type Erased = Pick<Moment, "erasedTo" | "markedTo" | "unmarkedTo" | "postponed">;

/** How far a topic is erased once all tombstones that its setting lets erase have done so. */
export function dueErasure({
  erasesKeys,
  erasesAll,
  nextOffset,
  erasedTo,
  markedTo,
  unmarkedTo,
  postponed,
}: Moment): Erased {
  return {
    erasedTo: erasesKeys ? nextOffset : erasedTo,
    markedTo: erasesKeys ? nextOffset : markedTo,
    unmarkedTo: erasesAll ? nextOffset : unmarkedTo,
    postponed,
  };
}

export function isErasing(
  { isDeletion, erases, cause, offset }: Entry,
  unmarkedTo: number,
  markedTo = Number.POSITIVE_INFINITY,
): boolean {
  const isDue = offset < markedTo || cause === "DeleteKeys";
  return isDeletion && ((erases === true && isDue) || offset < unmarkedTo);
}

/** Whether it is the state of an HTTP stream, or the mark of a closed one's end. */
export function isStreamRecord({ key, content }: Entry): boolean {
  return key.startsWith(STREAM_STATE_PREFIX) || content === "stream-closed";
}

/** What tells a record from the others of its topic. */
export function idOf({ content, key, offset }: Entry): string {
  return content.match(RECORD_IDS) === null ? `${key} at ${offset}` : content;
}

export function describe({ offset, key, content, isDeletion }: Entry): string {
  const ofKey = key === "" ? "" : ` of key ${key}`;
  return `${isDeletion ? "tombstone" : "record"} ${content}${ofKey} at offset ${offset}`;
}

const text = (bytes: Uint8Array | undefined) => new TextDecoder().decode(bytes);

/** A record as the TypeScript client returns it. Its time has whole milliseconds. */
export function fromClient(record: LogRecord): Entry {
  const headers = Object.entries(record.headers).map(([name, value]) => ({ name, value }));
  const fields = { key: record.key, value: record.value, headers, deletion: record.isDeletion };
  return fromWire(record.offset, record.time.getTime() * 1_000, fields);
}

export function fromWire(
  offset: number | bigint,
  timeUs: number | bigint,
  record: WireFields | undefined,
): Entry {
  const header = record?.headers.find(({ name }) => name !== "proglog-writer");
  const label = header?.name === ID_HEADER ? text(header.value) : header?.name;
  return {
    offset: Number(offset),
    timeUs: Number(timeUs),
    key: text(record?.key),
    content: text(record?.value) || (label ?? ""),
    isDeletion: record?.deletion === true,
    ...(record?.erases && { erases: true }),
    ...(record?.deletionCause === DeletionCause.DELETE_KEYS && { cause: "DeleteKeys" }),
    ...(record?.deletionCause === DeletionCause.EXPIRY && { cause: "expiry" }),
    ...(record?.ttl && { ttlMs: durationMs(record.ttl) }),
    isDelayed: record?.headers.some(({ name }) => name === "proglog-not-before") === true,
  };
}

interface WireFields extends Pick<WireRecord, "key" | "value" | "deletion" | "erases" | "ttl"> {
  readonly deletionCause?: DeletionCause | undefined;
  readonly headers: readonly { readonly name: string; readonly value: Uint8Array }[];
}
