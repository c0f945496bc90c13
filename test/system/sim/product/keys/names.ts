import type { ActorContext } from "../actor-context.ts";

export const DELIMITERS = ["/", "-"] as const;

/** Some are prefixes of others, one ends with a delimiter, and one has more parts than are indexed. */
export const NESTED_KEYS = ["a", "a/", "a/b", "a/b-c", "a/b/c/d/e", "a/b/c/f", "ab/c", "g-h"];

/** The start of a key. Half of the prefixes end with a delimiter, if the key has one. */
export function pickPrefix(world: ActorContext, key: string): string {
  const prefixes = Array.from(key, (_, at) => key.slice(0, at + 1));
  const whole = prefixes.filter((one) => DELIMITERS.some((delimiter) => one.endsWith(delimiter)));
  return world.pick(whole.length > 0 && world.chance(0.5) ? whole : prefixes);
}
