import { plural } from "../results.ts";
import { lineCountOf } from "./csv-layout.ts";
import type { ParserOutput } from "./parsed-record.ts";

export const QUOTING_OFF_HINT = "If quotes are ordinary characters, add --quoting off";

const WARNINGS_MAX = 10;

/** Reports rows that are valid, but whose quotes may have been meant in the other way (ADR 5). */
export class QuoteCheck {
  readonly #separator: string;
  readonly #output: ParserOutput;
  #warnings = 0;

  constructor(separator: string, output: ParserOutput) {
    this.#separator = separator;
    this.#output = output;
  }

  /** Checks a row that was read with quoting. Two stray quotes turn the rows between them into one cell. */
  checkMerged(cells: readonly string[], columnCount: number, line: number): void {
    const lineCount = lineCountOf(cells);
    if (lineCount === 1) return;
    const hasRows = cells.some((cell) => /[\r\n]/.test(cell) && cell.includes(this.#separator));
    // Merged rows leave their separators in the cell or in the row, unless the table has only one column.
    if (!hasRows && cells.length === columnCount && columnCount > 1) return;
    const problem = `quotes join lines ${line}-${line + lineCount - 1} into one row. If that is intended, add --quoting on. ${QUOTING_OFF_HINT}`;
    this.#warn(problem);
  }

  /** Checks a row that was read without quoting. Spreadsheets quote cells even in TSV. */
  checkKept(cells: readonly string[], line: number): void {
    if (!cells.some((cell) => cell.length > 1 && cell.startsWith('"') && cell.endsWith('"')))
      return;
    this.#warn(
      `a cell in line ${line} keeps the quotes around it. To remove them, add --quoting on. ${QUOTING_OFF_HINT}`,
    );
  }

  end(): void {
    const more = this.#warnings - WARNINGS_MAX;
    if (more > 0) this.#output.say(`Warning: the same applies to ${plural(more, "more row")}`);
  }

  #warn(problem: string): void {
    this.#warnings += 1;
    if (this.#warnings <= WARNINGS_MAX) this.#output.say(`Warning: ${problem}`);
  }
}
