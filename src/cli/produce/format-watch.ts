import { CommandError } from "../../base/command-errors.ts";
import { SAMPLE_LINES } from "./csv.ts";
import { hasHeader } from "./csv-layout.ts";
import { LineSplitter } from "./line-splitter.ts";

/** So much of the input is examined; the rest costs no time. */
const EXAMINED_BYTES_MAX = 2 ** 20;

const JSON_START = /^\s*[[{]/;
/** An opening bracket, or a line that starts an object or an array and ends where a member must follow. */
const OPEN_JSON =
  /^\s*(?:[[{][\s[{]*|(?:\[\s*)?\{\s*".*[,[{]\s*|\[\s*(?:(?:"[^"]*"|-?[\d.]+)\s*,\s*)+)$/;
const JSON_MEMBER = /^\s*["[{\d-]|^\s+\S/;

const SEPARATORS = ",;\t";
const TABLE_FILE = /\.(csv|tsv)$/i;

/**
 * Refuses input whose lines are evidently not records: JSON that spans lines, and CSV. It must get each chunk before its
 * lines are appended. Both methods throw a {@link CommandError} with the remedy.
 */
export class FormatWatch {
  readonly #source: string;
  readonly #splitter = new LineSplitter((bytes, start, end): undefined => {
    this.#examine(Buffer.from(bytes.subarray(start, end)).toString("latin1"));
  });
  #mayBeTable: boolean;
  #leftBytes = EXAMINED_BYTES_MAX;
  #lineCount = 0;
  #json: "unknown" | "open" | "no" = "unknown";
  /** Where a quoted CSV field began that has not ended, and whether other fields precede it. */
  #quote: { readonly line: number; readonly isFirst: boolean } | undefined;

  /** @param mayBeTable false if the user has said how the lines are divided */
  constructor(source: string, mayBeTable: boolean) {
    this.#source = source;
    this.#mayBeTable = mayBeTable;
  }

  async push(chunk: Buffer): Promise<void> {
    if (this.#leftBytes === 0) return;
    const examined = chunk.subarray(0, this.#leftBytes);
    this.#leftBytes -= examined.length;
    // Binary data resembles a quoted field by chance.
    if (examined.includes(0)) this.#leftBytes = 0;
    else await this.#splitter.push(examined);
    if (this.#mayBeTable) this.#refuseTable(examined.toString());
    this.#mayBeTable = false;
  }

  async end(): Promise<void> {
    if (this.#leftBytes > 0) await this.#splitter.end();
  }

  #refuseTable(start: string): void {
    const extension = TABLE_FILE.exec(this.#source)?.[1]?.toLowerCase();
    const lines = start.split(/(?<=\n|\r(?!\n))/, SAMPLE_LINES);
    if (extension === undefined && !hasHeader(lines)) return;
    const format = extension ?? "csv";
    throw this.#refusal(format.toUpperCase(), `For one record per row, add --input ${format}`);
  }

  #examine(line: string): void {
    this.#lineCount += 1;
    if (this.#json !== "no" && line.trim() !== "") {
      if (this.#json === "open" && JSON_MEMBER.test(line)) {
        throw this.#refusal(
          "JSON that spans several lines",
          "For one record per value, convert it with jq -c . or, for the elements of an array, with jq -c '.[]'",
        );
      }
      this.#json = this.#json === "unknown" && OPEN_JSON.test(line) ? "open" : "no";
    }
    if (this.#quote === undefined) {
      if (!JSON_START.test(line) && endsInQuotes(line))
        this.#quote = {
          line: this.#lineCount,
          isFirst: closingQuote(line, 1) < 0 && line[0] === '"',
        };
      return;
    }
    const close = closingQuote(line, 0);
    if (close < 0) return;
    const { line: first, isFirst } = this.#quote;
    this.#quote = undefined;
    // A quotation in prose spans lines too, but has no field beside it.
    const rest = line.slice(close + 1);
    if (!/^[,;\t](?! )/.test(rest) && (isFirst || rest.trim() !== "")) return;
    throw this.#refusal(
      `CSV with a quoted field in lines ${first}-${this.#lineCount}`,
      "For one record per row, add --input csv",
    );
  }

  #refusal(format: string, remedy: string): CommandError {
    return new CommandError(
      `Cannot append the lines of ${this.#source}: it looks like ${format}\n${remedy}. To append each line as it is, add --input lines`,
    );
  }
}

/** True when a line of CSV ends within a quoted field. */
function endsInQuotes(line: string): boolean {
  for (let open = line.indexOf('"'); open >= 0;) {
    if (open > 0 && !SEPARATORS.includes(line.charAt(open - 1))) return false;
    const close = closingQuote(line, open + 1);
    if (close < 0) return true;
    open = line.indexOf('"', close + 1);
  }
  return false;
}

/** The position of the first quote at or after `from` that is not doubled, or -1. */
function closingQuote(line: string, from: number): number {
  let at = line.indexOf('"', from);
  while (at >= 0 && line.charAt(at + 1) === '"') at = line.indexOf('"', at + 2);
  return at;
}
