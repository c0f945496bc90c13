/** Checks what a program passes to the client. Every function throws a `TypeError` that names the option. */
import { checkKnown as checkOptions, type Names, SETTING_SYNONYMS } from "../base/option-names.ts";
import { parseDuration, parseSize } from "../base/units.ts";

/** The check of `base/option-names.ts`, with the suggestions that the first bytes of a page omit. */
export function checkKnown<T extends object>(
  options: T,
  known: Names<NoInfer<T>>,
  advice?: string,
): void {
  checkOptions(options, known, advice, SETTING_SYNONYMS);
}

/** Reads milliseconds, or a text such as `10m`. */
export function toMs(value: unknown, name: string): number {
  const ms = typeof value === "string" ? parsed(parseDuration, value, name) : value;
  if (typeof ms === "number" && ms >= 0 && ms <= Number.MAX_SAFE_INTEGER) return ms;
  throw invalid(value, name, 'milliseconds, or a duration such as "10m"');
}

/** Reads a number of bytes, or a text such as `64MiB`. */
export function toByteCount(value: unknown, name: string): number {
  return toCount(typeof value === "string" ? parsed(parseSize, value, name) : value, name);
}

export function toCount(value: unknown, name: string): number {
  if (Number.isSafeInteger(value) && (value as number) >= 0) return value as number;
  throw invalid(value, name, "an integer of 0 or more");
}

export function toFlag(value: unknown, name: string): boolean {
  if (typeof value === "boolean") return value;
  throw invalid(value, name, "true or false");
}

export function toName(value: unknown, name: string): string {
  if (typeof value === "string" && value !== "" && value.isWellFormed()) return value;
  throw invalid(value, name, "a string that is not empty");
}

export function toChoice<T extends string>(value: unknown, name: string, choices: readonly T[]): T {
  if (choices.includes(value as T)) return value as T;
  throw invalid(value, name, `one of ${choices.join(", ")}`);
}

export function invalid(value: unknown, name: string, expected: string): TypeError {
  const shown = typeof value === "string" ? JSON.stringify(value) : String(value);
  return new TypeError(`Cannot use ${shown} as ${name}: expected ${expected}`);
}

function parsed(parse: (text: string) => number, text: string, name: string): number {
  try {
    return parse(text);
  } catch (error) {
    throw new TypeError(`Cannot use ${name}: ${(error as RangeError).message}`);
  }
}
