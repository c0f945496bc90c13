import type { RecordSpan } from "../client/pipelined-writer.ts";

/** The most ranges of lines that one message lists. */
const RANGES_MAX = 8;

/** The line of each record. Lines count from 1, records from 0; blank lines and headers are not records. */
export class LineNumbers {
  /** How many blank lines came before a record, at the records where that changes. */
  readonly #blanks: { readonly record: number; readonly lines: number }[] = [];

  skipBefore(record: number): void {
    const last = this.#blanks.at(-1);
    if (last?.record === record) this.#blanks.pop();
    this.#blanks.push({ record, lines: (last?.lines ?? 0) + 1 });
  }

  /** Notes the line at which the next record begins. */
  set(record: number, line: number): void {
    if (this.of(record) !== line) this.#blanks.push({ record, lines: line - record - 1 });
  }

  of(record: number): number {
    const before = this.#blanks.findLast((blank) => blank.record <= record);
    return record + 1 + (before?.lines ?? 0);
  }

  /** `Line 5`, `Lines 5-9`. */
  name({ first, count }: RecordSpan): string {
    const last = this.of(first + count - 1);
    return count === 1 ? `Line ${last}` : `Lines ${this.of(first)}-${last}`;
  }

  /** `line 5`, `lines 5-9, 12`, `lines 1, 3 and 70 more up to line 900`. @param records ascending */
  list(records: readonly number[]): string {
    const ranges: RecordSpan[] = [];
    let at = 0;
    while (at < records.length && ranges.length < RANGES_MAX) {
      const first = records[at] ?? 0;
      let count = 1;
      while (records[at + count] === first + count) count += 1;
      ranges.push({ first, count });
      at += count;
    }
    const listed = ranges.map((range) => this.name(range).replace(/^\S+ /, "")).join(", ");
    const more = ` and ${records.length - at} more up to line ${this.of(records.at(-1) ?? 0)}`;
    return `${records.length === 1 ? "line" : "lines"} ${listed}${at < records.length ? more : ""}`;
  }

  /** The one line when the server said which record it was, else the lines of the batch. */
  ofRefused(batch: RecordSpan, metadata: Readonly<Record<string, string>>): string {
    const record = Number(metadata["recordNumber"]);
    const isKnown = Number.isSafeInteger(record) && record >= 0 && record < batch.count;
    return this.name(isKnown ? { first: batch.first + record, count: 1 } : batch).toLowerCase();
  }
}
