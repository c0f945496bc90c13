import type { RE2JS } from "re2js";
import type { Abortable } from "../../../base/abortable.ts";
import type { Clock } from "../../../base/environment.ts";
import { messageOf } from "../../../base/errors.ts";
import { pause } from "../../../base/pause.ts";
import { invalid } from "./errors.ts";

export const PATTERN_CHARACTERS_MAX = 1_000;
/** Matching takes time in proportion to this size of the compiled expression, and to the length of the name. */
const INSTRUCTIONS_MAX = 2_000;
const CACHED_PATTERNS_MAX = 128;
/** Matching yields to other work this often. */
const TURN_MS = 5;

/** Matches topic names against the regular expressions of subscriptions. As in Kafka, these have RE2's syntax. */
export class TopicPatterns {
  readonly #clock: Clock;
  /** For each pattern, whether each name matches. The least recently used pattern is first. */
  readonly #results = new Map<string, ReadonlyMap<string, boolean>>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The names that match as a whole. @throws INVALID_REGULAR_EXPRESSION; the caller's reason */
  async match(pattern: string, names: readonly string[], caller: Abortable): Promise<string[]> {
    const known = this.#results.get(pattern);
    let expression = known === undefined ? await compile(pattern) : undefined;
    const results = new Map<string, boolean>();
    let turnEndMs = this.#clock.monotonicMs() + TURN_MS;
    for (const name of names) {
      let isMatch = known?.get(name);
      if (isMatch === undefined) {
        expression ??= await compile(pattern);
        isMatch = expression.matches(name);
        if (this.#clock.monotonicMs() > turnEndMs) {
          await pause(this.#clock, 1);
          if (caller.reason !== undefined) throw caller.reason;
          turnEndMs = this.#clock.monotonicMs() + TURN_MS;
        }
      }
      results.set(name, isMatch);
    }
    this.#results.delete(pattern);
    this.#results.set(pattern, results);
    const [oldest = pattern] = this.#results.keys();
    if (this.#results.size > CACHED_PATTERNS_MAX) this.#results.delete(oldest);
    return names.filter((name) => results.get(name));
  }
}

async function compile(pattern: string): Promise<RE2JS> {
  const refusal = (why: string) =>
    invalid(`Cannot use the regular expression: ${why}`, "INVALID_REGULAR_EXPRESSION");
  if (pattern.length > PATTERN_CHARACTERS_MAX)
    throw refusal(`it has more than ${PATTERN_CHARACTERS_MAX} characters`);
  const library = await import("re2js");
  let expression: RE2JS;
  try {
    expression = library.RE2JS.compile(pattern);
  } catch (thrown) {
    throw refusal(messageOf(thrown));
  }
  if (expression.programSize() > INSTRUCTIONS_MAX) throw refusal("it is too complex");
  return expression;
}
