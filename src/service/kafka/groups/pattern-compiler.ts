import type { RE2JS } from "re2js";
import { messageOf } from "../../../base/errors.ts";
import { invalid } from "./errors.ts";

/* Compiles the regular expression of a subscription. Every limit that bounds the compiler's time is checked before it runs. */

export const PATTERN_CHARACTERS_MAX = 1_000;
/** The most characters of a pattern once its counted repetitions are written out, as {@link expandedLengthOf} estimates it. */
export const PATTERN_EXPANDED_MAX = 5_000;
/** Each has hundreds of ranges, which the compiler copies and sorts. */
export const PATTERN_UNICODE_CLASSES_MAX = 32;
/** Matching a name takes time in proportion to the size of the compiled expression. */
export const INSTRUCTIONS_MAX = 2_000;
/** Repetitions add at most this many, because their instructions can all be active at the same time. */
export const REPEATED_INSTRUCTIONS_MAX = 1_000;

/** RE2's own limit on a count, and on the product of nested ones. */
const COUNT_MAX = 1_000;

/** `{n}`, `{n,}` or `{n,m}`. What it repeats may be a group if it follows `)`, or an empty quotation. */
const COUNTED = /(\)|\\E)?\{(\d+)(?:,(\d*))?\}/g;

let library: typeof import("re2js") | undefined;

/** The library is loaded at the first use of a pattern, because most servers never need it. */
export async function loadPatternCompiler(): Promise<void> {
  library ??= await import("re2js");
}

/** Needs {@link loadPatternCompiler}. @throws INVALID_REGULAR_EXPRESSION */
export function compilePattern(pattern: string): RE2JS {
  if (library === undefined) throw new Error("The compiler of patterns is not loaded");
  checkCost(pattern);
  let expression: RE2JS;
  try {
    expression = library.RE2JS.compile(pattern);
  } catch (thrown) {
    throw refusal(messageOf(thrown));
  }
  const sizeMax = Math.min(INSTRUCTIONS_MAX, REPEATED_INSTRUCTIONS_MAX + 2 * pattern.length);
  if (expression.programSize() <= sizeMax) return expression;
  throw refusal(`it is too complex, with more than ${sizeMax} instructions`);
}

/** Text that only looks like an operator counts as one, so these checks need no parser and can only overestimate. */
function checkCost(pattern: string): void {
  if (pattern.length > PATTERN_CHARACTERS_MAX)
    throw refusal(`it has more than ${PATTERN_CHARACTERS_MAX} characters`);
  // The compiler folds the case of a range one character at a time.
  if (/\(\?[a-zA-Z]*i/.test(pattern) && /[^\0-\x7f]|\\x\{/.test(pattern))
    throw refusal(
      "with (?i), it must have only ASCII characters, as topic names do, and no \\x{...}",
    );
  if (expandedLengthOf(pattern) > PATTERN_EXPANDED_MAX)
    throw refusal(
      `its counted repetitions could expand to more than ${PATTERN_EXPANDED_MAX} characters`,
    );
  const countMax = Math.max(1, ...repetitionsOf(pattern).map(({ count }) => count));
  if ((pattern.match(/\\p/gi)?.length ?? 0) * countMax > PATTERN_UNICODE_CLASSES_MAX)
    throw refusal(
      `with its repetitions, it could have more than ${PATTERN_UNICODE_CLASSES_MAX} Unicode classes`,
    );
}

/** An upper bound: a repeated group is taken for the whole pattern. */
export function expandedLengthOf(pattern: string): number {
  let [length, factor] = [pattern.length, 1];
  for (const { count, isOfGroup } of repetitionsOf(pattern)) {
    if (isOfGroup) factor = Math.min(factor * count, COUNT_MAX);
    else length += count;
  }
  return length * factor;
}

function repetitionsOf(pattern: string) {
  return Array.from(pattern.matchAll(COUNTED), ([, closing, min, max]) => ({
    count: Math.min(Math.max(1, Number(max || min)), COUNT_MAX),
    isOfGroup: closing !== undefined,
  }));
}

function refusal(why: string) {
  return invalid(`Cannot use the regular expression: ${why}`, "INVALID_REGULAR_EXPRESSION");
}
