import type { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { refuse } from "../definitions/errors.ts";
import { OffsetRanges } from "../records/offset-ranges.ts";
import { type FoundCopy, findCopy, isKeptCopy, notBeforeOf } from "./copies.ts";
import { Schedule } from "./schedule.ts";

/** The limit on the waiting records of a topic. It decides the outcome of appends, so it never changes. */
export const WAITING_RECORDS_MAX = 2_000_000;

export const TOO_MANY_DELAYED = refuse("DELAYED_RECORDS_FULL", {
  recordCountMax: WAITING_RECORDS_MAX,
});

/** Shared by all calls, which are synchronous. */
const found: FoundCopy = { originalOffset: 0, start: 0 };

/**
 * The delayed records of one topic: a part of `PartitionState`, and deterministic like it. `copies.ts` defines originals and
 * copies. Apart from removals, the table follows from the committed records, so a restore and the recovery from a lost
 * checkpoint build it with {@link note}.
 */
export class DelayTable {
  /** The originals that have no copy yet. */
  waiting: Schedule;
  /**
   * The offsets of all originals and of all copies. They let reads skip them, and keep the originals out of the lag. A
   * cancellation, a new time or a kept copy is in both.
   */
  readonly originals: OffsetRanges;
  readonly copies: OffsetRanges;
  /** The number of records that were removed while they waited. */
  removedCount = 0;
  /** The topic has had a new time. Older versions would deliver it as a record, and this makes them refuse a backup. */
  hasNewTimes = false;

  constructor(
    waiting = new Schedule(),
    originals = new OffsetRanges(),
    copies = new OffsetRanges(),
  ) {
    this.waiting = waiting;
    this.originals = originals;
    this.copies = copies;
  }

  /** An unused table is not stored. */
  get isUnused(): boolean {
    return this.originals.end === 0 && this.copies.end === 0 && !this.hasNewTimes;
  }

  /** Notes an original. Its offset is above those of all earlier ones. */
  add(offset: number, notBeforeUs: number): void {
    this.waiting.add(offset, Math.ceil(notBeforeUs / 1_000));
    this.originals.add(offset);
  }

  /** Notes an original whose transaction was committed. Later records may have been noted already. */
  insert(offset: number, notBeforeUs: number): void {
    this.waiting.insert(offset, Math.ceil(notBeforeUs / 1_000));
    this.originals.insert(offset);
  }

  /** Notes the stored record in [start, end) if it is an original or a copy. Offsets must rise. */
  note(bytes: Uint8Array, start: number, end: number, offset: number): void {
    if (findCopy(bytes, start, end, found)) {
      if (found.dueMs === undefined) this.waiting.remove(found.originalOffset);
      else this.waiting.reschedule(found.originalOffset, found.dueMs);
      this.hasNewTimes ||= found.dueMs !== undefined;
      this.copies.add(offset);
      if (found.start === end) this.originals.add(offset);
      return;
    }
    if (isKeptCopy(bytes, start, end)) {
      this.copies.add(offset);
      this.originals.add(offset);
      return;
    }
    const notBeforeUs = notBeforeOf(bytes, start, end);
    if (notBeforeUs !== undefined) this.add(offset, notBeforeUs);
  }

  /** Forgets waiting records that are no longer in the log. @returns how many of them did wait */
  drop(offsets: readonly number[]): number {
    const count = offsets.filter((offset) => this.waiting.remove(offset)).length;
    this.removedCount += count;
    return count;
  }

  /** Forgets the records below `before`. @returns how many of them did wait */
  trim(before: number): number {
    const count = this.waiting.removeBefore(before);
    this.removedCount += count;
    this.originals.trim(before);
    this.copies.trim(before);
    return count;
  }

  /**
   * Ends a restore. An archive can have an original without its copy, because compaction removed the copy between two
   * backups, or a trim the original. So below `endOffset` only those records keep waiting that wait in `archived` too.
   *
   * @param endOffset the next offset of the archived state, which is not beyond the restored records
   */
  restored(archived: DelayTable, endOffset: number): void {
    const kept = new Schedule();
    const others = archived.waiting[Symbol.iterator]();
    let other = others.next().value;
    for (const { offset, dueMs } of this.waiting) {
      while (other !== undefined && other.offset < offset) other = others.next().value;
      if (offset >= endOffset || other?.offset === offset) kept.add(offset, dueMs);
    }
    this.waiting = kept;
  }

  /** Bytes: `[removed count varint][waiting: see Schedule][originals: see OffsetRanges][copies: likewise][1 if it has new times]?`. */
  encode(writer: ByteWriter): void {
    writer.varint(this.removedCount);
    this.waiting.encode(writer);
    this.originals.encode(writer);
    this.copies.encode(writer);
    if (this.hasNewTimes) writer.u8(1);
  }

  static decode(reader: ByteReader): DelayTable {
    const removedCount = reader.varint();
    const waiting = Schedule.decode(reader);
    const table = new DelayTable(waiting, OffsetRanges.decode(reader), OffsetRanges.decode(reader));
    table.removedCount = removedCount;
    table.hasNewTimes = reader.remaining > 0;
    if (table.hasNewTimes) reader.u8();
    return table;
  }
}
