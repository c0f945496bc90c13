import type { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { codecOf, INTEGER, listOf, optional, struct, TEXT } from "../../base/codec.ts";
import { assert } from "../../base/errors.ts";
import { MIB } from "../../base/units.ts";
import type { Refusal } from "../definitions/errors.ts";
import { PENDING_OFFSET, type PendingOffset } from "../groups/kafka-offsets.ts";
import {
  type Enlistment,
  TRANSACTION_KEY,
  TRANSACTIONAL_PRODUCER,
  type TransactionalProducer,
  type TransactionKey,
} from "./commands.ts";
import { exceeded, pending } from "./errors.ts";
import { ExactRanges } from "./ranges.ts";
import { RecentHolds } from "./recent-holds.ts";

/* These limits decide whether a command is refused, so changing one needs a feature level. */
/** Those with records. As many more may have only offsets, so that consumers cannot lock out producers. */
export const OPEN_TRANSACTIONS_MAX = 2_048;
/** The same with the reserve for transactions that have begun in other partitions. */
const BEGUN_TRANSACTIONS_MAX = 2 * OPEN_TRANSACTIONS_MAX;
/** The open and the aborted ranges together, without the reserve. */
export const TRANSACTION_RANGES_MAX = 1_000_000;
export const PENDING_OFFSETS_BYTES_MAX = MIB;
/** A producer asks its coordinator again if more transactions have ended in the partition since it last did. */
const ENDED_KEPT = 256;

/** The memory of a partition's ranges, including the reserve, so that its snapshot can be sent. The leader enforces it. */
export const PARTITION_RANGE_BYTES_MAX = 16 * MIB;

/** An estimate for a range that is not known yet. Most take half as much. */
export const RANGE_BYTES = 8;
/** The memory of an open transaction and of a pending offset, beside their texts. */
const OPEN_TRANSACTION_BYTES = 1_536;
const PENDING_OFFSET_BYTES = 256;

/** A transaction whose outcome this partition does not know yet. */
export interface OpenTransaction {
  readonly key: TransactionKey;
  readonly owner: string;
  /** Undefined for a native transaction. */
  readonly producer: TransactionalProducer | undefined;
  /** When it first used this partition. */
  readonly beginUs: number;
  readonly records: ExactRanges;
  /** At most one for each group. */
  offsets: readonly PendingOffset[];
}

type StampedChange = Pick<PendingOffset, "group" | "term" | "sequence">;

const TABLE = struct({
  lastUseUs: INTEGER,
  endedCount: INTEGER,
  ended: listOf(INTEGER),
  aborted: codecOf(ExactRanges),
  abortedErasedEnd: INTEGER,
  forgottenEnd: INTEGER,
  open: listOf(
    struct({
      key: TRANSACTION_KEY,
      owner: TEXT,
      producer: optional(TRANSACTIONAL_PRODUCER),
      beginUs: INTEGER,
      records: codecOf(ExactRanges),
      offsets: listOf(PENDING_OFFSET),
    }),
  ),
});

/** The open transactions and the aborted records of one partition: a part of `PartitionState`. */
export class TransactionTable {
  /** When a transaction last changed the records, offsets or consumer groups of the partition; 0 if none has. */
  lastUseUs = 0;
  /** Replicas remove the aborted records below this offset from their files: see `erasure/aborted-eraser.ts`. */
  abortedErasedEnd = 0;
  /** All replicas have done so below this offset, and the ranges are dropped. It is at most {@link abortedErasedEnd}. */
  forgottenEnd = 0;
  #aborted = new ExactRanges();
  readonly #open = new Map<string, OpenTransaction>();
  /** Those that have records, in the order of their first ones. */
  readonly #writing = new Set<OpenTransaction>();
  /** A producer has several only if its coordinator has lost state. */
  readonly #byProducer = new Map<number, readonly OpenTransaction[]>();
  #endedCount = 0;
  /** The numbers of the transactions that ended last. A delayed request must not open one of them again. */
  #ended: number[] = [];
  readonly #holds = new RecentHolds();
  #firstOpenOffset = Number.POSITIVE_INFINITY;
  #firstNativeOffset = Number.POSITIVE_INFINITY;
  #openRangeCount = 0;
  #openRangeBytes = 0;
  /** The sums of {@link bytesOfOpen} for the transactions with records and for the others. */
  #writingBytes = 0;
  #otherBytes = 0;
  #offsetBytes = 0;

  get isUnused(): boolean {
    return this.lastUseUs === 0 && this.#endedCount === 0 && this.#open.size === 0;
  }

  get aborted(): Omit<ExactRanges, "push" | "addAll" | "dropBefore"> {
    return this.#aborted;
  }

  /** Infinity if no open transaction has a record. */
  get firstOpenOffset(): number {
    return this.#firstOpenOffset;
  }

  /** When the transaction with {@link firstOpenOffset} first used this partition. */
  get firstOpenUs(): number {
    const [first] = this.#writing;
    return first?.beginUs ?? 0;
  }

  /** As {@link firstOpenOffset}, for the transactions of Kafka's producers, which may stay open for long. */
  get firstKafkaOffset(): number {
    for (const { producer, records } of this.#writing)
      if (producer !== undefined) return records.nextFrom(0);
    return Number.POSITIVE_INFINITY;
  }

  /** As {@link firstOpenOffset}, for native transactions. */
  get firstNativeOffset(): number {
    return this.#firstNativeOffset;
  }

  /** The lowest {@link firstOpenOffset} since this time, as far as this replica remembers. Only reads may use it. */
  firstOpenOffsetSince(timeUs: number): number {
    return Math.min(this.#firstOpenOffset, this.#holds.firstOffsetSince(timeUs));
  }

  get openCount(): number {
    return this.#open.size;
  }

  get endedCount(): number {
    return this.#endedCount;
  }

  get rangeCount(): number {
    return this.#openRangeCount + this.#aborted.rangeCount;
  }

  /** The memory that producers cause. The ended numbers and holds are not counted: they are a fixed cost of 6 KiB. */
  get memoryBytes(): number {
    return this.#writingBytes + this.#openRangeBytes + this.#aborted.memoryBytes;
  }

  /** The memory that consumers cause: pending offsets, and the transactions that have no records. */
  get offsetMemoryBytes(): number {
    return this.#otherBytes + this.#offsetBytes;
  }

  /** Whether the record is aborted, and must not be written to a file again. */
  isErased(offset: number): boolean {
    return offset < this.abortedErasedEnd && this.#aborted.has(offset);
  }

  /** The oldest comes first. */
  open(): IterableIterator<Readonly<OpenTransaction>> {
    return this.#open.values();
  }

  /** A producer cannot begin a transaction before the previous one has ended everywhere. */
  openOf(producerId: number): Readonly<OpenTransaction> | undefined {
    return this.#byProducer.get(producerId)?.[0];
  }

  /** The number of offsets in [first, end) that are neither open nor aborted. */
  countCommitted(first: number, end: number): number {
    let count = Math.max(0, end - first) - this.#aborted.countBetween(first, end);
    for (const { records } of this.#writing) count -= records.countBetween(first, end);
    return count;
  }

  /** The number of offsets in [first, end) that belong to open native transactions. */
  countOpenNative(first: number, end: number): number {
    let count = 0;
    for (const { producer, records } of this.#writing)
      if (producer === undefined) count += records.countBetween(first, end);
    return count;
  }

  /** Whether a record in [first, end) is committed, or has a native transaction that other partitions may show already. */
  mayHaveCommitted(first: number, end: number): boolean {
    return this.countCommitted(first, end) > 0 || this.countOpenNative(first, end) > 0;
  }

  isOpen(key: TransactionKey): boolean {
    return this.#open.has(textOf(key));
  }

  hasRecords(key: TransactionKey): boolean {
    return (this.#open.get(textOf(key))?.records.rangeCount ?? 0) > 0;
  }

  hasPendingOffset(group: string): boolean {
    if (this.#offsetBytes === 0) return false;
    return [...this.open()].some(({ offsets }) => offsets.some((one) => one.group === group));
  }

  /** Why nothing can be added to the transaction; undefined if something can. */
  refusalOf({ key, opening }: Enlistment): Refusal | undefined {
    if (this.isOpen(key)) return undefined;
    const isOutdated =
      opening?.producer !== undefined && this.#endedCount - opening.seenEndedCount > ENDED_KEPT;
    if (opening === undefined || isOutdated || this.#ended.includes(key.number))
      return pending("the transaction may have ended");
    return undefined;
  }

  /** As {@link refusalOf}, with the limits of records. */
  refusalOfRecords(enlistment: Enlistment): Refusal | undefined {
    return this.limitOfRecords(enlistment) ?? this.refusalOf(enlistment);
  }

  /** The limit that another batch of the transaction would exceed. */
  limitOfRecords({ key, usesReserve }: Enlistment): Refusal | undefined {
    if (this.rangeCount >= TRANSACTION_RANGES_MAX && !usesReserve)
      return exceeded("ranges of open and aborted records", TRANSACTION_RANGES_MAX);
    const openMax = usesReserve ? BEGUN_TRANSACTIONS_MAX : OPEN_TRANSACTIONS_MAX;
    if (this.#writing.size >= openMax && !this.hasRecords(key))
      return exceeded("open transactions in a partition", openMax);
    return undefined;
  }

  /** The used part of the room that a batch with `usesReserve` needs. */
  usedPart(key: TransactionKey): number {
    const openPart = this.hasRecords(key) ? 0 : this.#writing.size / BEGUN_TRANSACTIONS_MAX;
    const rangeBytes = this.#openRangeBytes + this.#aborted.memoryBytes;
    return Math.max(openPart, rangeBytes / PARTITION_RANGE_BYTES_MAX);
  }

  /** The limit that this offset would exceed. */
  limitOfOffset(key: TransactionKey, offset: PendingOffset): Refusal | undefined {
    if (this.#offsetBytes + bytesOfOffsets([offset]) > PENDING_OFFSETS_BYTES_MAX)
      return exceeded("bytes of pending offsets", PENDING_OFFSETS_BYTES_MAX);
    return this.#limitWithoutRecords(key);
  }

  /** Opens a transaction that {@link refusalOf} has accepted, without adding anything to it. */
  join(enlistment: Enlistment, clockUs: number): Refusal | undefined {
    const limit = this.#limitWithoutRecords(enlistment.key);
    if (limit === undefined) this.#enlist(enlistment, clockUs);
    return limit;
  }

  #limitWithoutRecords(key: TransactionKey): Refusal | undefined {
    if (this.#open.size - this.#writing.size >= OPEN_TRANSACTIONS_MAX && !this.isOpen(key))
      return exceeded("transactions with only offsets in a partition", OPEN_TRANSACTIONS_MAX);
    return undefined;
  }

  /** Adds the records in [firstOffset, endOffset) to a transaction that {@link refusalOfRecords} has accepted. */
  appended(enlistment: Enlistment, firstOffset: number, endOffset: number, clockUs: number): void {
    const open = this.#enlist(enlistment, clockUs);
    this.#writing.add(open);
    this.#count(open, -1);
    open.records.push(firstOffset, endOffset);
    this.#count(open, 1);
    this.#firstOpenOffset = Math.min(this.#firstOpenOffset, firstOffset);
    if (open.producer === undefined)
      this.#firstNativeOffset = Math.min(this.#firstNativeOffset, firstOffset);
    this.#checkTotals();
  }

  /** Adds an offset to a transaction that {@link refusalOf} has accepted, unless that has a later one of the group. */
  stage(enlistment: Enlistment, offset: PendingOffset, clockUs: number): Refusal | undefined {
    const limit = this.limitOfOffset(enlistment.key, offset);
    if (limit !== undefined) return limit;
    const open = this.#enlist(enlistment, clockUs);
    if (open.offsets.some((one) => replaces(one, offset))) return undefined;
    this.#setOffsets(open, [...open.offsets.filter((one) => !replaces(offset, one)), offset]);
    return undefined;
  }

  /** A change of a group's offset has taken effect, so earlier pending offsets never do. */
  supersede(change: StampedChange): void {
    if (this.#offsetBytes === 0) return;
    for (const open of this.#open.values()) {
      const later = open.offsets.filter((one) => !replaces(change, one));
      this.#setOffsets(open, later);
    }
  }

  /** Applies an outcome. A repetition changes no records. @returns the offsets that are committed now */
  end(key: TransactionKey, isCommitted: boolean, clockUs: number): readonly PendingOffset[] {
    this.#endedCount += 1;
    if (this.#ended.push(key.number) > ENDED_KEPT) this.#ended.shift();
    const open = this.#open.get(textOf(key));
    if (open === undefined) return [];
    const { offsets, records } = open;
    this.#open.delete(textOf(key));
    this.#writing.delete(open);
    this.#index(open, (all) => all.filter((one) => one !== open));
    this.#count(open, -1);
    this.#offsetBytes -= bytesOfOffsets(offsets);
    this.lastUseUs = clockUs;
    const firstOffset = records.nextFrom(0);
    if (records.rangeCount > 0)
      this.#holds.add({ firstOffset, beginUs: open.beginUs, endUs: clockUs });
    if (firstOffset === this.#firstOpenOffset || firstOffset === this.#firstNativeOffset)
      this.#findFirstOpen();
    this.#checkTotals();
    if (isCommitted) return offsets;
    this.#aborted.addAll(records);
    return [];
  }

  /** No replica can return an aborted record below `offset` any more. */
  forgetAborted(offset: number): void {
    this.#aborted.dropBefore(offset);
  }

  /** Bytes: see {@link TABLE}. */
  encode(writer: ByteWriter): void {
    const { lastUseUs, endedCount, abortedErasedEnd, forgottenEnd } = this;
    const [ended, aborted, open] = [this.#ended, this.#aborted, [...this.open()]];
    TABLE.write(writer, {
      lastUseUs,
      endedCount,
      ended,
      aborted,
      abortedErasedEnd,
      forgottenEnd,
      open,
    });
  }

  static decode(reader: ByteReader): TransactionTable {
    const saved = TABLE.read(reader);
    const table = new TransactionTable();
    table.lastUseUs = saved.lastUseUs;
    table.#endedCount = saved.endedCount;
    table.#ended = [...saved.ended];
    table.#aborted = saved.aborted;
    table.abortedErasedEnd = saved.abortedErasedEnd;
    table.forgottenEnd = saved.forgottenEnd;
    for (const open of saved.open) {
      table.#add(open);
      table.#offsetBytes += bytesOfOffsets(open.offsets);
    }
    const writing = saved.open.filter(({ records }) => records.rangeCount > 0);
    writing.sort((left, right) => left.records.nextFrom(0) - right.records.nextFrom(0));
    for (const open of writing) table.#writing.add(open);
    table.#findFirstOpen();
    return table;
  }

  #enlist({ key, opening }: Enlistment, clockUs: number): OpenTransaction {
    this.lastUseUs = clockUs;
    const known = this.#open.get(textOf(key));
    if (known !== undefined) return known;
    assert(opening !== undefined, "A transaction was used without being opened");
    const { owner, producer } = opening;
    const records = new ExactRanges();
    const open = { key, owner, producer, beginUs: clockUs, records, offsets: [] };
    this.#add(open);
    return open;
  }

  #add(open: OpenTransaction): void {
    this.#open.set(textOf(open.key), open);
    this.#index(open, (all) => all.concat(open));
    this.#count(open, 1);
  }

  #count(open: OpenTransaction, sign: 1 | -1): void {
    const { memoryBytes, rangeCount } = open.records;
    this.#openRangeCount += sign * rangeCount;
    this.#openRangeBytes += sign * memoryBytes;
    if (rangeCount > 0) this.#writingBytes += sign * bytesOfOpen(open);
    else this.#otherBytes += sign * bytesOfOpen(open);
  }

  #index(
    { producer }: OpenTransaction,
    change: (all: readonly OpenTransaction[]) => OpenTransaction[],
  ): void {
    if (producer === undefined) return;
    const all = change(this.#byProducer.get(producer.producerId) ?? []);
    if (all.length === 0) this.#byProducer.delete(producer.producerId);
    else this.#byProducer.set(producer.producerId, all);
  }

  #setOffsets(open: OpenTransaction, offsets: readonly PendingOffset[]): void {
    this.#offsetBytes += bytesOfOffsets(offsets) - bytesOfOffsets(open.offsets);
    open.offsets = offsets;
    this.#checkTotals();
  }

  /** A restart computes the totals again. If they drifted, replicas would refuse different commands. */
  #checkTotals(): void {
    const openCount = this.#open.size;
    const writingCount = this.#writing.size;
    assert(
      writingCount <= openCount && this.#byProducer.size <= openCount,
      "A transaction that has ended is still indexed",
    );
    assert(
      writingCount === 0 ? this.#openRangeCount === 0 : this.#openRangeCount >= writingCount,
      "%s open transactions with records have %s ranges",
      writingCount,
      this.#openRangeCount,
    );
    assert(
      openCount === 0 ? this.#offsetBytes === 0 : this.#offsetBytes >= 0,
      "%s open transactions have %s bytes of offsets",
      openCount,
      this.#offsetBytes,
    );
    assert(
      Number.isFinite(this.#firstOpenOffset) === writingCount > 0,
      "%s open transactions with records hold back readers at offset %s",
      writingCount,
      this.#firstOpenOffset,
    );
  }

  #findFirstOpen(): void {
    const [first] = this.#writing;
    const native = [...this.#writing].find(({ producer }) => producer === undefined);
    this.#firstOpenOffset = first?.records.nextFrom(0) ?? Number.POSITIVE_INFINITY;
    this.#firstNativeOffset = native?.records.nextFrom(0) ?? Number.POSITIVE_INFINITY;
  }
}

/** A key as the key of a map. */
export function textOf({ coordinatorId, number }: TransactionKey): string {
  return `${coordinatorId}:${number}`;
}

/** The memory of an open transaction in one partition, without its ranges and offsets. */
export function bytesOfOpen(open?: Pick<OpenTransaction, "owner" | "producer">): number {
  const textLength = (open?.owner.length ?? 0) + (open?.producer?.name.length ?? 0);
  return OPEN_TRANSACTION_BYTES + 2 * textLength;
}

export function bytesOfOffsets(offsets: readonly PendingOffset[]): number {
  return offsets.reduce(
    (sum, { group, metadata }) => sum + PENDING_OFFSET_BYTES + 2 * (group.length + metadata.length),
    0,
  );
}

function replaces(change: StampedChange, other: StampedChange): boolean {
  if (change.group !== other.group) return false;
  return change.term === other.term ? change.sequence >= other.sequence : change.term > other.term;
}
