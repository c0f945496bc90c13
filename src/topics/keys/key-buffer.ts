// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import type { RecordSpans } from "../../base/bytes.ts";
import { KIB, MIB } from "../../base/units.ts";
import type { KeyRange } from "../../storage/sorted-runs/run-format.ts";
import type { RunWriter } from "../../storage/sorted-runs/run-writer.ts";
import { SortedBuffer } from "../../storage/sorted-runs/sorted-buffer.ts";
import { NEVER } from "../records/deadlines.ts";
import type { RecordRun } from "../records/reads.ts";
import { BufferedDeadlines } from "./buffered-deadlines.ts";
import { writeDeadlines } from "./deadline-format.ts";
import type { AddRecord } from "./key-format.ts";
import type { Basis, IndexedRange } from "./removals.ts";

/** A buffer also ends after records of this size, which bounds what is read again after a restart. */
const RECORD_BYTES_MAX = 64 * MIB;

/** To read fewer bytes of records again costs less than to write and open a file. */
const FILE_WORTH_BYTES = 32 * KIB;

/** The memory of a buffer beside its keys. */
const OBJECT_BYTES = KIB;

/** The keys of one file, before it is written. */
export class KeyBuffer {
  readonly first: number;
  /** It falls to {@link nextOffset} when the buffer is full. */
  end: number;
  /** The keys of all records from {@link first} to here are known. */
  nextOffset: number;
  /** The size of those records. */
  recordBytes = 0;
  readonly keys: SortedBuffer;
  readonly deadlines: BufferedDeadlines;
  readonly #basis: Basis;
  readonly #bytesMax: number;
  readonly #addRecord: AddRecord;

  /** @param bytesMax the size of the keys at which it is full */
  constructor({ first, end, ...basis }: IndexedRange, bytesMax: number, addRecord: AddRecord) {
    this.first = first;
    this.end = end;
    this.nextOffset = first;
    this.keys = new SortedBuffer(first);
    this.deadlines = new BufferedDeadlines(this.keys);
    this.#basis = basis;
    this.#bytesMax = bytesMax;
    this.#addRecord = addRecord;
  }

  get facts(): IndexedRange {
    return { first: this.first, end: this.end, ...this.#basis };
  }

  get bytes(): number {
    return OBJECT_BYTES + this.keys.memoryBytes + this.deadlines.memoryBytes;
  }

  get isComplete(): boolean {
    return this.nextOffset >= this.end;
  }

  get isFull(): boolean {
    return this.keys.usedBytes >= this.#bytesMax || this.recordBytes >= RECORD_BYTES_MAX;
  }

  get isWorthAFile(): boolean {
    return this.recordBytes >= Math.min(FILE_WORTH_BYTES, this.#bytesMax / 8);
  }

  rulesOut(_range: KeyRange): boolean {
    return this.keys.count === 0;
  }

  /**
   * Hot. Adds the records from number `from` on, which is at {@link nextOffset}, until it is complete.
   * @returns the number of the next record
   */
  add({ bytes, starts, ends, count }: RecordSpans, from: number, timeUs: number): number {
    let record = from;
    for (; record < count && this.nextOffset < this.end; record += 1)
      this.#addOne(bytes, starts[record]!, ends[record]!, this.nextOffset, timeUs);
    return record;
  }

  /** Adds records that were read at {@link nextOffset}, until it is complete. */
  addRun({ bytes, starts, ends, offsets, appendTimesUs, count, resumeOffset }: RecordRun): void {
    for (let at = 0; at < count && offsets[at]! < this.end; at += 1)
      this.#addOne(bytes, starts[at]!, ends[at]!, offsets[at]!, appendTimesUs[at]!);
    this.nextOffset = Math.min(resumeOffset, this.end);
  }

  /** It takes no further records. */
  complete(): void {
    this.end = this.nextOffset;
  }

  /** @param keeps which offsets are written */
  writeTo(writer: RunWriter, keeps: (offset: number) => boolean): void {
    this.keys.writeTo(writer, keeps);
    for (const second of this.deadlines.between(0, NEVER).found)
      writeDeadlines(writer, this.keys, second, keeps);
  }

  #addOne(bytes: Uint8Array, start: number, end: number, offset: number, timeUs: number): void {
    const entry = this.keys.count;
    const deadlineUs = this.#addRecord(this.keys, bytes, start, end, offset, timeUs);
    if (deadlineUs < NEVER) this.deadlines.add(entry, deadlineUs);
    this.recordBytes += end - start;
    this.nextOffset = offset + 1;
    if (this.isFull) this.complete();
  }
}
