import { IS_SHORT_RUN } from "./test-scope.ts";

export { integerFrom, makeRandom, SeededRandom } from "../../src/testing/random.ts";

/** The range of seed counts that a short run divides by three. Tests with more seeds are cheap. */
const REDUCIBLE = { min: 12, max: 100 };

/**
 * Seeds of a random test: 1 to `seeds`, or those listed. Put the seed in the test's name: `SEED=17 node --test FILE`
 * replays a failure, and `SEEDS=5000` runs so many. `npm test` runs fewer (`test-scope.ts`).
 */
export function seedsFromEnv(seeds: number | readonly number[]): readonly number[] {
  const { SEED: text, SEEDS: count = defaultOf(seeds) } = process.env;
  if (text === undefined) {
    if (typeof count === "object") return count;
    return Array.from({ length: Number(count) }, (_, at) => at + 1);
  }
  const seed = Number(text);
  if (!Number.isSafeInteger(seed) || seed < 0)
    throw new RangeError(`SEED is not a number: ${text}`);
  return [seed];
}

function defaultOf(seeds: number | readonly number[]): number | readonly number[] {
  if (typeof seeds !== "number" || !IS_SHORT_RUN) return seeds;
  return seeds >= REDUCIBLE.min && seeds <= REDUCIBLE.max ? Math.ceil(seeds / 3) : seeds;
}
