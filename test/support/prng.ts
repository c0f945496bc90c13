export { integerFrom, makeRandom, SeededRandom } from "../../src/testing/random.ts";

/**
 * Seeds of a random test: 1 to `seeds`, or those listed. Put the seed in the test's name: `SEED=17 node --test FILE`
 * replays a failure, and `SEEDS=5000` runs so many.
 */
export function seedsFromEnv(seeds: number | readonly number[]): readonly number[] {
  const { SEED: text, SEEDS: count = seeds } = process.env;
  if (text === undefined) {
    if (typeof count === "object") return count;
    return Array.from({ length: Number(count) }, (_, at) => at + 1);
  }
  const seed = Number(text);
  if (!Number.isSafeInteger(seed) || seed < 0)
    throw new RangeError(`SEED is not a number: ${text}`);
  return [seed];
}
