import { makeRandom } from "./prng.ts";

/** Draws from `keyCount` keys, roughly with Zipf's distribution: the second key is about half as frequent as the first. */
export function skewedKeys(length: number, keyCount: number): string[] {
  const random = makeRandom(1);
  return Array.from({ length }, () => `key-${Math.floor(keyCount ** random())}`);
}
