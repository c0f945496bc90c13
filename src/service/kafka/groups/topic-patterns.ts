import type { RE2JS } from "re2js";
import type { Abortable } from "../../../base/abortable.ts";
import type { Clock } from "../../../base/environment.ts";
import { messageOf } from "../../../base/errors.ts";
import { pause } from "../../../base/pause.ts";
import { invalid } from "./errors.ts";
import { isSameList } from "./subscription.ts";

export const PATTERN_CHARACTERS_MAX = 1_000;
/** Matching takes time in proportion to this size of the compiled expression, and to the length of the name. */
export const INSTRUCTIONS_MAX = 2_000;
const CACHED_PATTERNS_MAX = 128;
/** Matching yields to other work this often. */
const TURN_MS = 5;

/** The last result of a pattern. */
interface Result {
  readonly names: readonly string[];
  readonly matched: readonly string[];
}

/** Matches topic names against the regular expressions of subscriptions. As in Kafka, these have RE2's syntax. */
export class TopicPatterns {
  readonly #clock: Clock;
  /** The least recently used pattern is first. */
  readonly #results = new Map<string, Result>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The names that match as a whole. @throws INVALID_REGULAR_EXPRESSION; the caller's reason */
  async match(
    pattern: string,
    names: readonly string[],
    caller: Abortable,
  ): Promise<readonly string[]> {
    let result = this.#results.get(pattern);
    if (result === undefined || !isSameList(result.names, names))
      result = { names, matched: await this.#matchNew(pattern, names, result, caller) };
    this.#results.delete(pattern);
    this.#results.set(pattern, result);
    const [oldest = pattern] = this.#results.keys();
    if (this.#results.size > CACHED_PATTERNS_MAX) this.#results.delete(oldest);
    return result.matched;
  }

  /** Runs the expression only on the names that the last result does not have. */
  async #matchNew(
    pattern: string,
    names: readonly string[],
    last: Result | undefined,
    caller: Abortable,
  ): Promise<string[]> {
    const expression = await compile(pattern);
    const [known, matched] = [new Set(last?.names), new Set(last?.matched)];
    let turnEndMs = this.#clock.monotonicMs() + TURN_MS;
    for (const name of names) {
      if (known.has(name)) continue;
      if (expression.matches(name)) matched.add(name);
      if (this.#clock.monotonicMs() <= turnEndMs) continue;
      await pause(this.#clock, 1);
      if (caller.reason !== undefined) throw caller.reason;
      turnEndMs = this.#clock.monotonicMs() + TURN_MS;
    }
    return names.filter((name) => matched.has(name));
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
