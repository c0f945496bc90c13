// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import type { RecordSpans } from "../../base/bytes.ts";
import type { KeyRange } from "../../storage/sorted-runs/run-format.ts";
import { SortedBuffer } from "../../storage/sorted-runs/sorted-buffer.ts";
import type { RecordRun } from "../records/reads.ts";
import type { AddRecord } from "./key-format.ts";
import type { IndexedRange, Removals } from "./removals.ts";

/** The keys of one file, before it is written. */
export class KeyBuffer {
  readonly first: number;
  readonly end: number;
  readonly facts: IndexedRange;
  readonly keys: SortedBuffer;

  constructor(facts: IndexedRange) {
    this.first = facts.first;
    this.end = facts.end;
    this.facts = facts;
    this.keys = new SortedBuffer(facts.first);
  }

  rulesOut(_range: KeyRange): boolean {
    return this.keys.count === 0;
  }
}

/** The keys of a topic's last records, which no key file has yet. */
export class NewestKeys {
  /** The keys of all records from here to {@link nextOffset} are known. It is where a file begins. */
  firstOffset: number;
  nextOffset: number;
  /** Oldest first. */
  readonly #buffers: KeyBuffer[] = [];
  readonly #fileRecords: number;
  readonly #removals: Removals;
  readonly #addRecord: AddRecord;

  constructor(firstOffset: number, fileRecords: number, removals: Removals, addRecord: AddRecord) {
    this.#addRecord = addRecord;
    this.firstOffset = firstOffset;
    this.nextOffset = firstOffset;
    this.#fileRecords = fileRecords;
    this.#removals = removals;
    this.at(firstOffset);
  }

  get bytes(): number {
    return this.#buffers.reduce((sum, { keys }) => sum + keys.memoryBytes, 0);
  }

  /** @param offset at least {@link firstOffset} */
  at(offset: number): KeyBuffer {
    const number = Math.floor((offset - this.firstOffset) / this.#fileRecords);
    while (this.#buffers.length <= number) {
      const first = this.firstOffset + this.#buffers.length * this.#fileRecords;
      const end = first + this.#fileRecords;
      this.#buffers.push(new KeyBuffer({ first, end, ...this.#removals.basis }));
    }
    return this.#buffers[number]!;
  }

  /** Adds the records at {@link nextOffset}. Hot: called for every applied entry. */
  add({ bytes, starts, ends, count }: RecordSpans): void {
    const first = this.nextOffset;
    for (let record = 0; record < count;) {
      const { keys, end } = this.at(first + record);
      for (const last = Math.min(count, end - first); record < last; record += 1)
        this.#addRecord(keys, bytes, starts[record]!, ends[record]!, first + record);
    }
    this.nextOffset += count;
  }

  /** Adds records that were read at {@link nextOffset}. */
  addRun({ bytes, starts, ends, offsets, count, resumeOffset }: RecordRun): void {
    for (let at = 0; at < count; at += 1)
      this.#addRecord(this.at(offsets[at]!).keys, bytes, starts[at]!, ends[at]!, offsets[at]!);
    this.nextOffset = resumeOffset;
  }

  /** @param offset where a file begins */
  dropBefore(offset: number): void {
    for (; this.firstOffset < offset; this.firstOffset += this.#fileRecords) this.#buffers.shift();
  }
}
