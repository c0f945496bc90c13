/** So much of the input is examined; the rest costs no time. */
const EXAMINED_BYTES_MAX = 2 ** 20;

const JSON_START = /^\s*[[{]/;
/** An opening bracket, or a line that starts an object and ends where a member must follow. */
const OPEN_JSON = /^\s*(?:[[{][\s[{]*|(?:\[\s*)?\{\s*".*[,[{]\s*)$/;
const JSON_MEMBER = /^\s*["[{\d-]|^\s+\S/;

const SEPARATORS = ",;\t";

/** Notices input whose values span several lines, so that each line becomes a record of a fragment. */
export class MultilineWatch {
  readonly #warn: (warning: string) => void;
  readonly #source: string;
  #leftBytes = EXAMINED_BYTES_MAX;
  #lineCount = 0;
  #isJsonOpen = false;
  /** The line in which a quoted CSV field began that has not ended. */
  #quoteLine: number | undefined;

  /** @param warn called once at most */
  constructor(source: string, warn: (warning: string) => void) {
    this.#source = source;
    this.#warn = warn;
  }

  add(bytes: Uint8Array, start: number, end: number): void {
    if (this.#leftBytes <= 0) return;
    this.#leftBytes -= end - start + 1;
    if (this.#leftBytes < 0) return;
    this.#lineCount += 1;
    const line = Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start);
    const warning = this.#examine(line.toString("latin1"));
    if (warning === undefined) return;
    this.#leftBytes = 0;
    this.#warn(warning);
  }

  #examine(line: string): string | undefined {
    if (this.#isJsonOpen && JSON_MEMBER.test(line)) {
      return `${this.#source} looks like pretty-printed JSON, and each of its lines becomes a record. For one record per value, convert it: jq -c . (jq -c '.[]' for the elements of an array)`;
    }
    this.#isJsonOpen = this.#lineCount === 1 && OPEN_JSON.test(line);
    if (this.#quoteLine === undefined) {
      if (!JSON_START.test(line) && endsInQuotes(line)) this.#quoteLine = this.#lineCount;
      return undefined;
    }
    const close = closingQuote(line, 0);
    if (close < 0) return undefined;
    const first = this.#quoteLine;
    this.#quoteLine = undefined;
    if (!`${SEPARATORS}\r`.includes(line.charAt(close + 1))) return undefined;
    return `${this.#source} looks like CSV with a quoted field that spans lines ${first}-${this.#lineCount}, and each of these lines becomes a record. For one record per row, use --input csv`;
  }
}

/** True when a line of CSV ends within a quoted field. */
function endsInQuotes(line: string): boolean {
  for (let open = line.indexOf('"'); open >= 0; ) {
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
