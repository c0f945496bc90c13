import { parseFailure } from "../failures.ts";
import { oldestLaggingOf, oldestOpenOf } from "../lag.ts";
import type { GroupState } from "../state.ts";

/**
 * Returns the offset from which a consumer group that holds retention needs the records. A dead letter that blocks no lane
 * is needed only for `deadLetterHoldMs` after its failure. One from below feature level 14 has no time, and counts as old.
 */
export function neededFrom(state: GroupState, nowUs: number): number {
  const { packed, settings, unpackedLetters } = state;
  if (settings.deadLetterHoldMs === 0) return oldestOpenOf(state);
  const sinceUs = nowUs - settings.deadLetterHoldMs * 1_000;
  let from = Math.min(oldestLaggingOf(state), packed.letters.firstFailedSince(sinceUs));
  for (const { offset, reason, within } of unpackedLetters) {
    const { failTimeUs = 0 } = parseFailure(reason);
    if (within !== undefined || failTimeUs >= sinceUs) from = Math.min(from, offset);
  }
  for (const row of packed.blockingCount > 0 ? packed.letters.rows() : []) {
    if (row.offset >= from || packed.blockedBy(row)) return Math.min(from, row.offset);
  }
  return from;
}
