// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds
/** A host, an IPv6 address without its brackets, and a port. */
export interface HostPort {
  readonly host: string;
  readonly port: number;
}

const PORT_MAX = 65_535;

/**
 * Reads `HOST:PORT`, an IPv6 address in brackets. The only reader of addresses.
 *
 * @returns undefined when it is none; port 0 is one
 */
export function parseHostPort(text: string): HostPort | undefined {
  const found = /^(?:\[([0-9a-fA-F:.%]+)\]|([^:[\]/\s,;@?#]+)):(\d{1,5})$/.exec(text);
  const host = found?.[1] ?? found?.[2];
  const port = Number(found?.[3]);
  return host === undefined || port > PORT_MAX ? undefined : { host, port };
}

/** The text that {@link parseHostPort} reads. */
export function printHostPort({ host, port }: HostPort): string {
  return `${host.includes(":") ? `[${host}]` : host}:${port}`;
}

/** True for `0.0.0.0` and the like: a server can listen on all addresses, but nobody can call that one. */
export function isWildcard(host: string): boolean {
  return host === "0" || host === "0.0.0.0" || /^[0:]*::[0:]*$|^(0+:){7}0+$/.test(host);
}

/** The items of a list with commas between them. One comma too many does no harm. */
export function splitList(text: string): string[] {
  return text
    .split(",")
    .map((item) => item.trim())
    .filter((item) => item !== "");
}

/** Prints the first items of a list of `totalCount`, for example `a, b and 3 more`. */
export function printFirst(items: readonly string[], totalCount: number): string {
  const more = totalCount - items.length;
  return `${items.join(", ")}${more > 0 ? ` and ${more} more` : ""}`;
}

/** The most items that {@link printNames} names. */
const NAMED_MAX = 10;

/** Lists the names of the first items, and counts the others. */
export function printNames(items: readonly { readonly name: string }[]): string {
  const names = items.slice(0, NAMED_MAX).map(({ name }) => name);
  return printFirst(names, items.length);
}

/**
 * True for base64 as an encoder writes it, in either alphabet, padded or not. Decoders take more, and
 * skip what they do not know: a plain text that was meant as it is would become other bytes. Bits
 * that stand for nothing must be 0, which refuses most words that only look like base64.
 *
 * Line ends are allowed anywhere, because `base64`, PEM and MIME wrap lines. Spaces and tabs are
 * allowed only around such lines: elsewhere they indicate plain text, or a `+` that was decoded
 * as part of a URL.
 */
export function isBase64(text: string): boolean {
  if (isUnwrappedBase64(text)) return true;
  const joined = text.replaceAll(WHITE_SPACE, "");
  if (!isUnwrappedBase64(joined)) return false;
  return !/[\t ]/.test(text) || (joined.length % 4 === 0 && hasWrappedLines(text));
}

/** What the decoders of protobuf-es and `Buffer` skip. */
const WHITE_SPACE = /[\t\n\r ]+/g;
/** Ruby wraps base64 after 60 characters, PEM after 64 and MIME after 76. */
const WRAPPED_LINE_LENGTH_MIN = 60;

/** True if white space only separates long lines of one length, as in `echo $(base64 FILE)`. */
function hasWrappedLines(text: string): boolean {
  const lines = text.trim().split(WHITE_SPACE).slice(0, -1);
  const width = Math.max(lines[0]?.length ?? 0, WRAPPED_LINE_LENGTH_MIN);
  return lines.every((line) => line.length === width);
}

function isUnwrappedBase64(text: string): boolean {
  const padding = text.endsWith("==") ? 2 : Number(text.endsWith("="));
  const digits = text.slice(0, text.length - padding);
  // Looks for what is wrong, not for a long match: texts may have megabytes.
  if (/[^A-Za-z0-9+/_-]/.test(digits)) return false;
  const rest = digits.length % 4;
  if (rest === 1 || (padding > 0 && text.length % 4 !== 0)) return false;
  if (rest === 0) return true;
  // These are the digits whose four or two unused bits are 0.
  return (rest === 2 ? "AQgw" : "AEIMQUYcgkosw048").includes(digits.charAt(digits.length - 1));
}

/**
 * The text of a file as editors save it: UTF-8 with or without a byte-order mark, UTF-16 with one. Concatenated files
 * have further marks at the start of a line, which are dropped too.
 *
 * @throws {RangeError} when it is something else; the message continues `Cannot read FILE: `
 */
export function decodeTextFile(bytes: Uint8Array): string {
  const advice = "it is neither UTF-8 nor UTF-16 with a byte-order mark; save it as UTF-8";
  let text: string;
  try {
    text = new TextDecoder(encodingOf(bytes), { fatal: true }).decode(bytes);
  } catch (cause) {
    throw new RangeError(advice, { cause });
  }
  if (text.includes("\0")) throw new RangeError(advice);
  return text.replaceAll(/^\uFEFF+/gm, "");
}

/** Control and format characters, and white space other than a space, a tab or a line end. */
const INVISIBLE = /(?![ \t\r\n])[\p{Cc}\p{Cf}\p{Z}]/u;

/** Advice that continues an error about `text`, if that has a character which its author cannot see. */
export function invisibleHint(text: string): string | undefined {
  const found = INVISIBLE.exec(text)?.[0];
  if (found === undefined) return undefined;
  const code = `U+${found.codePointAt(0)?.toString(16).toUpperCase().padStart(4, "0")}`;
  return /\p{Zs}/u.test(found)
    ? `; the character ${code} only looks like a space, so remove or replace it`
    : `; remove the invisible character ${code}`;
}

/** The encoding that the byte-order mark names; UTF-8 without one. */
export function encodingOf(bytes: Uint8Array): "utf-8" | "utf-16le" | "utf-16be" {
  if (bytes[0] === 0xff && bytes[1] === 0xfe) return "utf-16le";
  return bytes[0] === 0xfe && bytes[1] === 0xff ? "utf-16be" : "utf-8";
}

/** Edits up to which a word counts as a slip of another. */
const DISTANCE_MAX = 3;

/** `. Did you mean "topic"?`, or nothing when no name is {@link similarName similar}. */
export function didYouMean(word: string, names: readonly string[]): string {
  const name = similarName(word, names);
  return name === undefined ? "" : `. Did you mean "${name}"?`;
}

/**
 * The name of which `word` is a misspelling or the beginning. Case and separators do not count, and about a quarter of the
 * letters may be wrong. With more, unrelated words match, such as `last` and `post`.
 */
export function similarName(word: string, names: readonly string[]): string | undefined {
  const plain = (name: string) => name.toLowerCase().replace(/[-_.]/g, "");
  const given = plain(word);
  let best = names.find((name) => given.length > 1 && plain(name).startsWith(given));
  let bestDistance = Math.min(DISTANCE_MAX, Math.floor((given.length + 1) / 4)) + 1;
  for (const name of names) {
    const distance = editDistance(given, plain(name));
    if (distance < bestDistance) [best, bestDistance] = [name, distance];
  }
  return best;
}

/** Insertions, deletions, substitutions and swaps of neighbours that make `left` of `right`. */
function editDistance(left: string, right: string): number {
  let beforeLast: number[] = [];
  let last = Array.from({ length: right.length + 1 }, (_, column) => column);
  for (let row = 1; row <= left.length; row += 1) {
    const current = [row];
    for (let column = 1; column <= right.length; column += 1) {
      const isSame = left[row - 1] === right[column - 1];
      let cost = Math.min(
        last[column]! + 1,
        current[column - 1]! + 1,
        last[column - 1]! + (isSame ? 0 : 1),
      );
      const isSwap = left[row - 1] === right[column - 2] && left[row - 2] === right[column - 1];
      if (row > 1 && column > 1 && isSwap) {
        cost = Math.min(cost, beforeLast[column - 2]! + 1);
      }
      current.push(cost);
    }
    beforeLast = last;
    last = current;
  }
  return last[right.length]!;
}
