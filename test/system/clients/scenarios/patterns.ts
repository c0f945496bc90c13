/** Compares what a driver reports with what a scenario expects. */
import { inspect } from "node:util";
import type { Fields } from "./scenario.ts";

/**
 * An object matches if the fields of the pattern do, and a list if all its items do. `null` and `false` also match an
 * absent field. The operators are `{ oneOf }`, `{ not }`, `{ each }`, `{ hasItem }`, `{ contains }` and `{ matches }` for a text,
 * and `{ atMost }` for a length.
 *
 * @returns the first difference, or undefined
 */
export function mismatch(actual: unknown, pattern: unknown, path = ""): string | undefined {
  const unless = (isMatch: boolean) =>
    isMatch ? undefined : `${path || "it"} is ${show(actual)}, expected ${show(pattern)}`;
  if (pattern === null || pattern === false) return unless((actual ?? pattern) === pattern);
  if (typeof pattern !== "object") return unless(actual === pattern);
  const { oneOf, not, each, hasItem, contains, matches, atMost } = pattern as Fields;
  if (Array.isArray(oneOf)) return unless(oneOf.some((one) => !mismatch(actual, one)));
  if (not !== undefined) return unless(mismatch(actual, not) !== undefined);
  if (typeof contains === "string") return unless(`${actual}`.includes(contains));
  if (typeof matches === "string") return unless(new RegExp(matches).test(`${actual}`));
  if (typeof actual !== "object" || actual === null) return unless(false);
  if (Array.isArray(actual)) {
    if (each !== undefined) return mismatch(actual, Array(actual.length).fill(each), path);
    if (hasItem !== undefined) return unless(actual.some((one) => !mismatch(one, hasItem)));
    if (typeof atMost === "number") {
      return actual.length <= atMost ? undefined : `${path} has ${actual.length} items`;
    }
  }
  for (const [name, part] of Object.entries(pattern)) {
    const found = mismatch((actual as Fields)[name], part, `${path}.${name}`);
    if (found !== undefined) return found;
  }
  return unless(!Array.isArray(pattern) || pattern.length === (actual as unknown[]).length);
}

export function assertMatch(actual: unknown, pattern: unknown): void {
  const found = mismatch(actual, pattern);
  if (found !== undefined) throw new Error(`${found}, in ${show(actual)}`);
}

/** Replaces each text of the form `$NAME.FIELD…` with the saved value. */
export function substitute<T>(value: T, saved: Fields): T {
  if (typeof value === "string" && value.startsWith("$")) {
    const names = value.slice(1).split(".");
    const found = names.reduce<unknown>((part, name) => (part as Fields)?.[name], saved);
    if (found === undefined) throw new Error(`Nothing was saved as ${value}`);
    return found as T;
  }
  if (Array.isArray(value)) return value.map((item) => substitute(item, saved)) as T;
  if (typeof value !== "object" || value === null) return value;
  const entries = Object.entries(value).map(([name, part]) => [name, substitute(part, saved)]);
  return Object.fromEntries(entries) as T;
}

export function show(value: unknown): string {
  return inspect(value, {
    depth: 5,
    breakLength: Infinity,
    compact: true,
    maxArrayLength: 12,
    maxStringLength: 300,
  });
}
