import { finished } from "node:stream/promises";
import { CsvError, Parser } from "csv-parse";
import { MIB } from "../../base/units.ts";
import { plural } from "../results.ts";
import {
  type CsvOptions,
  dialectOf,
  findColumn,
  findLayout,
  LINE_END,
  lineCountOf,
  widthOf,
} from "./csv-layout.ts";
import { QUOTING_OFF_HINT, QuoteCheck } from "./csv-quotes.ts";
import { LINE_BYTES_MAX, LineError } from "./line-splitter.ts";
import {
  atLine,
  decodeUtf8,
  type InputParser,
  type ParsedRecord,
  type ParserOutput,
} from "./parsed-record.ts";

/** The layout is found from this much of the input, so that it does not depend on how the bytes arrive. */
export const SAMPLE_LINES = 100;
const SAMPLE_BYTES_MAX = MIB;

const TOTAL = /^\s*((grand )?totals?|sum):?\s*$/i;

/** The library passes on bytes as Latin-1, because its decoding of UTF-8 would replace invalid ones silently. */
interface RawRow {
  readonly record: string[];
  readonly raw: string;
}

/** Turns each row of CSV into a record whose value is a JSON object of strings. */
export class CsvParser implements InputParser {
  readonly #options: CsvOptions;
  readonly #output: ParserOutput;
  readonly #sampleLines: number;
  /** The input so far in Latin-1, until the layout is known. */
  #sample = "";
  #parser: Parser | undefined;
  #quotes: QuoteCheck | undefined;
  readonly #rows: RawRow[] = [];
  /** The line at which the next row begins. */
  #line = 1;
  #isPadded = false;
  /** The cells of the header, and the names of the fields, which are never empty. */
  #header: readonly string[] = [];
  #names: readonly string[] = [];
  #keyIndex: number | undefined;
  /** The line of the last record, if it looks like the totals of a spreadsheet. */
  #totalLine: number | undefined;

  constructor(options: CsvOptions, output: ParserOutput) {
    this.#options = options;
    this.#output = output;
    this.#sampleLines = SAMPLE_LINES + (options.headerLine ?? 0);
  }

  async push(chunk: Buffer): Promise<void> {
    const parser = this.#parser;
    if (parser !== undefined) {
      return await this.#drain(await new Promise((resolve) => parser.write(chunk, resolve)));
    }
    this.#sample += chunk.toString("latin1");
    const lineCount = this.#sample.match(LINE_END)?.length ?? 0;
    if (lineCount > this.#sampleLines || this.#sample.length > SAMPLE_BYTES_MAX)
      await this.#start();
  }

  async end(): Promise<void> {
    const parser = this.#parser ?? (await this.#start());
    await this.#drain(await finished(parser.end().resume()).catch((error: unknown) => error));
    const { headerLine } = this.#options;
    if (headerLine !== undefined && this.#names.length === 0) {
      this.#fail("the input ends before --header-line");
    }
    this.#quotes?.end();
    if (this.#totalLine === undefined) return;
    this.#output.say(`Warning: line ${this.#totalLine} looks like totals, but became a record`);
  }

  async #start(): Promise<Parser> {
    const output = this.#output;
    const lines = this.#sample
      .slice(0, SAMPLE_BYTES_MAX)
      .split(/(?<=\n|\r(?!\n))/, this.#sampleLines);
    const texts = lines.map((line) => Buffer.from(line, "latin1").toString());
    atLine(1, output, () => refuseBinary(texts[0] ?? ""));
    const { separator, line, isPadded } = atLine(1, output, () => findLayout(texts, this.#options));
    const { columns } = this.#options;
    if (columns !== undefined) atLine(line, output, () => this.#setColumns(columns));
    const skipped = lines.slice(0, line - 1).join("");
    if (skipped.trim() !== "") {
      output.say(
        `Skipped ${plural(line - 1, "line")} above the table in ${output.source}. To start at another line, use --header-line`,
      );
    }
    this.#line = line;
    this.#isPadded = isPadded;
    if (!this.#options.isQuotingExplicit) this.#quotes = new QuoteCheck(separator, output);
    const parser = new Parser({
      ...dialectOf(this.#options),
      delimiter: Buffer.from(separator),
      encoding: "latin1",
      ltrim: isPadded,
      max_record_size: LINE_BYTES_MAX,
      raw: true,
      // A stream would discard the rows that precede an error.
      // The library's types do not describe the rows of `raw`.
      on_record: (row: unknown) => void this.#rows.push(row as RawRow),
    });
    // The error also reaches `#drain`.
    this.#parser = parser.on("error", () => {});
    await this.push(Buffer.from(this.#sample.slice(skipped.length), "latin1"));
    this.#sample = "";
    return parser;
  }

  /** Passes on the rows that were parsed, and then throws the error that has stopped the library, if any. */
  async #drain(error: unknown): Promise<void> {
    for (const row of this.#rows.splice(0)) {
      const record = atLine(this.#line, this.#output, () => this.#read(row));
      const wait = record && this.#output.add(record, this.#line);
      if (wait !== undefined) await wait;
      this.#line += lineCountOf(row.record);
    }
    if (!error) return;
    if (!(error instanceof CsvError)) throw error;
    const isUnclosed = error.code === "CSV_QUOTE_NOT_CLOSED";
    this.#fail(isUnclosed ? `a quote is never closed. ${QUOTING_OFF_HINT}` : error.message);
  }

  #fail(problem: string): void {
    atLine(this.#line, this.#output, () => {
      throw new LineError(problem);
    });
  }

  /** @returns undefined for a header or a blank row */
  #read(row: RawRow): ParsedRecord | undefined {
    if (this.#names.length === 0) refuseOtherFormat(row);
    const cells = row.record.map((cell) => this.#decode(cell, row));
    const width = widthOf(cells);
    if (width === 0) return undefined;
    const names = this.#names;
    if (this.#options.hasQuoting)
      this.#quotes?.checkMerged(cells, names.length || width, this.#line);
    else this.#quotes?.checkKept(cells, this.#line);
    if (names.length === 0) {
      this.#readHeader(cells.slice(0, width));
      return undefined;
    }
    if (cells.length < names.length || width > names.length) {
      const count = plural(width > names.length ? width : cells.length, "cell");
      throw new LineError(
        `it has ${count}, but the table has ${plural(names.length, "column")} (${names.join(", ")}). Correct the row, or specify --separator, --quoting or --header-line`,
      );
    }
    if (width > 1 && this.#repeatsHeader(cells)) {
      this.#output.say(`Skipped line ${this.#line}, which repeats the header`);
      return undefined;
    }
    this.#totalLine = TOTAL.test(cells[0] ?? "") ? this.#line : undefined;
    // An object would reorder names that are numbers.
    const fields = names.flatMap((name, at) =>
      this.#header[at] === "" && cells[at] === ""
        ? []
        : `${JSON.stringify(name)}:${JSON.stringify(cells[at])}`,
    );
    const value = Buffer.from(`{${fields.join(",")}}`);
    if (this.#keyIndex === undefined) return { value };
    return { value, key: Buffer.from(cells[this.#keyIndex]?.trim() ?? "") };
  }

  /** @throws LineError if the row has the names in another order, because the following rows would be misread */
  #repeatsHeader(cells: readonly string[]): boolean {
    // In concatenated files, a byte-order mark hides the quotes of the first name from the library.
    const nameOf = (cell = "") => cell.replace(/^\uFEFF"(.*)"$/, "$1").trim();
    if (!this.#header.includes(nameOf(cells[0]))) return false;
    const names = cells.map(nameOf);
    if (this.#header.every((name, at) => name === names[at])) return true;
    const isReordered = this.#header.every((name) => names.includes(name));
    if (!isReordered || this.#options.columns !== undefined) return false;
    throw new LineError(
      "it repeats the header in another order. Produce each file separately. If the row is data, add --columns",
    );
  }

  #decode(cell: string, { raw }: RawRow): string {
    const { hasQuoting } = this.#options;
    const isQuoted = () => hasQuoting && raw.includes(`"${cell.replaceAll('"', '""')}"`);
    // A quote within a cell, as in `5" disk`, is harmless. One that opens a cell by mistake could swallow whole rows.
    if (hasQuoting && cell.startsWith('"') && !isQuoted()) {
      throw new LineError(
        `a cell continues after its closing quote. Within quotes, write each quote twice (""). ${QUOTING_OFF_HINT}`,
      );
    }
    const text = /\P{ASCII}/u.test(cell) ? decodeUtf8(Buffer.from(cell, "latin1")) : cell;
    return this.#isPadded && !isQuoted() ? text.trim() : text;
  }

  #readHeader(cells: readonly string[]): void {
    const { hasQuoting, headerLine, keyColumn } = this.#options;
    if (
      !hasQuoting &&
      headerLine === undefined &&
      cells.length === 1 &&
      /[,;|]/.test(cells[0] ?? "")
    ) {
      throw new LineError(
        "it seems to have another separator. Use --input csv or --separator. If it names a single column, add --header-line",
      );
    }
    // A gap suggests merged cells above the real header. Only the first columns, as in pandas' output, often have no names.
    const named = cells.slice(cells.findIndex((cell) => cell.trim() !== ""));
    const odd = named.find((cell) => /^\s*(-?\d[\d.,:/ -]*)?$/.test(cell));
    if (odd !== undefined && headerLine === undefined && keyColumn === undefined) {
      throw new LineError(
        `${odd === "" ? "an empty cell" : `"${odd}"`} does not look like the name of a column. If the input has no header, add --columns. Otherwise, add --header-line`,
      );
    }
    this.#setColumns(cells);
    this.#output.say(`Line ${this.#line} names the columns: ${this.#names.join(", ")}`);
  }

  #setColumns(cells: readonly string[]): void {
    this.#header = cells.map((cell) => cell.trim());
    const names = this.#header.map((name, at) => name || `column${at + 1}`);
    const seen = new Set<string>();
    for (const name of names) {
      if (seen.has(name)) throw new LineError(`two columns are named "${name}". Rename one`);
      seen.add(name);
    }
    this.#names = names;
    const { hasQuoting, keyColumn } = this.#options;
    this.#keyIndex = keyColumn === undefined ? undefined : findColumn(names, keyColumn);
    if (this.#keyIndex !== -1) return;
    if (!hasQuoting && findColumn(names, `"${keyColumn}"`) !== -1)
      throw new LineError(`the name of column "${keyColumn}" is in quotes. Add --quoting on`);
    throw new LineError(`there is no column "${keyColumn}". The columns are: ${names.join(", ")}`);
  }
}

function refuseOtherFormat({ raw }: RawRow): void {
  refuseBinary(raw);
  if (/^[\s[]*\{\s*"/.test(raw)) throw new LineError("it is JSON. Use --input ndjson");
}

function refuseBinary(line: string): void {
  if (!line.includes("\0")) return;
  throw new LineError(
    "it has a zero byte. Save the file as CSV in UTF-8, or specify its encoding, such as --encoding utf-16le",
  );
}
