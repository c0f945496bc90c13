/* Distinguishes bugs from operating errors, for code that continues after an error (ADR 3). */

import { InvariantError, platformCode } from "./errors.ts";

/**
 * Whether `thrown` is a failed assertion, or an error that the language throws for faulty code. Libraries also throw the
 * latter for invalid input, so only a failed assertion is proof of a bug.
 */
export function isBug(thrown: unknown): boolean {
  if (thrown instanceof InvariantError) return true;
  const isBuiltIn = [TypeError, RangeError, ReferenceError].some((type) => thrown instanceof type);
  return isBuiltIn && platformCode(thrown) === undefined;
}

/**
 * Tolerates only operating errors. A request or a background task must await the code that calls this, because an
 * unhandled rejection stops the server.
 */
export function rethrowBug(thrown: unknown): void {
  if (isBug(thrown)) throw thrown;
}

/** Returns a rejection handler that replaces an operating error with `fallback`. See {@link rethrowBug}. */
export function fallBackTo<T>(fallback: T): (thrown: unknown) => T {
  return (thrown) => {
    rethrowBug(thrown);
    return fallback;
  };
}
