import { compilePattern } from "./pattern-compiler.ts";
import { isSameList } from "./subscription.ts";

/**
 * One heartbeat matches names until it has taken this many steps, which are about two milliseconds. The next one continues.
 * A name takes at most one step for each of its characters and each instruction of the pattern.
 */
export const TURN_STEPS = 500_000;

/** How far a pattern has been matched. Members keep it, so it counts towards their memory, and nobody can evict it. */
export interface PatternMatch {
  readonly pattern: string;
  /** The topics that have this number or a lower one have been tested. */
  readonly testedTo: number;
  /** Those that match, whether or not the member may consume them. */
  readonly names: readonly string[];
  readonly isComplete: boolean;
}

/** Matches topic names against the regular expressions of subscriptions. As in Kafka, these have RE2's syntax. */
export class TopicPatterns {
  readonly #topicNames: () => readonly string[];
  #names: readonly string[] = [];
  /** Each name gets the next number when it is first seen, so the numbers rise in the order of this map. */
  readonly #numbers = new Map<string, number>();
  #lastNumber = 0;

  constructor(topicNames: () => readonly string[]) {
    this.#topicNames = topicNames;
  }

  /**
   * Tests the names that `before` has not tested, for one turn. A name must match as a whole.
   * @param before of the same pattern
   * @returns `before` if nothing has changed
   * @throws INVALID_REGULAR_EXPRESSION
   */
  match(pattern: string, before: PatternMatch | undefined): PatternMatch {
    this.#refresh();
    let testedTo = before?.testedTo ?? 0;
    const isTested = (name: string) =>
      (this.#numbers.get(name) ?? Number.POSITIVE_INFINITY) <= testedTo;
    const names = before?.names.filter(isTested) ?? [];
    if (before?.isComplete && testedTo === this.#lastNumber)
      return names.length === before.names.length ? before : { ...before, names };
    const expression = compilePattern(pattern);
    let stepsLeft = TURN_STEPS;
    for (const [name, number] of this.#numbers) {
      if (number <= testedTo) continue;
      if (stepsLeft <= 0) return { pattern, testedTo, names, isComplete: false };
      stepsLeft -= name.length * expression.programSize();
      if (expression.matches(name)) names.push(name);
      testedTo = number;
    }
    return { pattern, testedTo: this.#lastNumber, names, isComplete: true };
  }

  #refresh(): void {
    const names = this.#topicNames();
    if (isSameList(names, this.#names)) return;
    this.#names = names;
    const present = new Set(names);
    for (const name of this.#numbers.keys()) if (!present.has(name)) this.#numbers.delete(name);
    for (const name of names) {
      if (this.#numbers.has(name)) continue;
      this.#lastNumber += 1;
      this.#numbers.set(name, this.#lastNumber);
    }
  }
}
