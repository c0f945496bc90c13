import { ProglogError, withOutcome } from "../base/errors.ts";
import type { RequestContext } from "../service/context.ts";

/** Each attempt waits for a leader, so only another failure of a leader uses up the next one. */
const ATTEMPTS_MAX = 3;

/**
 * Runs the append of a producer, and repeats it if its outcome is unknown. The producer's sequence number makes that safe.
 * The protocol's official clients repeat no such request, and every later one would be a gap.
 */
export async function repeatIfUnknown<T>(
  call: RequestContext,
  append: () => Promise<T>,
): Promise<T> {
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await append();
    } catch (thrown) {
      if (!(thrown instanceof ProglogError)) throw thrown;
      const isUnknown = thrown.metadata["outcome"] === "unknown";
      if (isUnknown && attempt < ATTEMPTS_MAX && call.reason === undefined) continue;
      // An earlier attempt may have succeeded.
      throw attempt === 1 ? thrown : withOutcome(thrown, "unknown");
    }
  }
}
