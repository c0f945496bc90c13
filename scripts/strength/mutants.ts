/** Draws conditions, and finds out whether a test fails when one of them is disabled. */
import { hash } from "node:crypto";
import type { Reach } from "./reach.ts";
import { disable } from "./rewrite.ts";
import { runTest, runUnmutated } from "./run-test.ts";
import type { Site, Source } from "./sources.ts";

/** One test may wait for a result that another checks at once, so a timeout does not end the search. */
const TIMEOUTS_MAX = 3;

export interface Mutant {
  readonly source: Source;
  readonly site: Site;
}

export type Verdict =
  | { readonly outcome: "caught" | "timed out"; readonly test: string }
  | { readonly outcome: "survived" | "never true" };

export function mutantsOf(source: Source): Mutant[] {
  return source.sites.filter(({ kind }) => kind === "condition").map((site) => ({ source, site }));
}

/** Draws uniformly and without repetition. The sample keeps the order of `mutants`. */
export function drawSample(mutants: readonly Mutant[], count: number, seed: number): Mutant[] {
  const lotOf = ({ source, site }: Mutant) =>
    hash("sha256", `${seed} ${source.path} ${site.start}`);
  const drawn = new Set(mutants.map(lotOf).sort().slice(0, count));
  return mutants.filter((mutant) => drawn.has(lotOf(mutant)));
}

export class MutantRunner {
  readonly #reaches: readonly Reach[];
  readonly #timeoutMsOf: (durationMs: number) => number;
  /** The tests that have not yet passed without a mutation in this run. */
  readonly #unverified: Set<string>;

  constructor(
    reaches: readonly Reach[],
    timeoutMsOf = (durationMs: number) => 10_000 + 3 * durationMs,
  ) {
    this.#reaches = reaches.toSorted((one, other) => one.durationMs - other.durationMs);
    this.#timeoutMsOf = timeoutMsOf;
    this.#unverified = new Set(reaches.filter(({ isCached }) => isCached).map(({ test }) => test));
  }

  /**
   * Runs the tests in which the condition is ever true, fastest first, until one fails.
   *
   * @throws if that test does not pass without the mutation either
   */
  run({ source, site }: Mutant): Verdict {
    const reaches = this.#reaches.filter(({ sites }) => sites.has(site));
    const mutated = { path: source.path, text: disable(source, site) };
    const timedOut: string[] = [];
    for (const { test, durationMs } of reaches) {
      const { outcome } = runTest(test, [mutated], this.#timeoutMsOf(durationMs));
      if (outcome === "passed") continue;
      if (this.#unverified.delete(test)) runUnmutated(test);
      if (outcome === "failed") return { outcome: "caught", test };
      if (timedOut.push(test) === TIMEOUTS_MAX) break;
    }
    if (timedOut[0] !== undefined) return { outcome: "timed out", test: timedOut[0] };
    return { outcome: reaches.length === 0 ? "never true" : "survived" };
  }
}
