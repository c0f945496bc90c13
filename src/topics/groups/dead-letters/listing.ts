/* Questions about a consumer group's dead letters, whether they are packed or not. */
import { type Failure, parseFailure } from "../failures.ts";
import type { GroupState } from "../state.ts";

export interface DeadLetter extends Failure {
  readonly offset: number;
  readonly attempts: number;
  /** The later records of its lane wait for it. */
  readonly blocksKey: boolean;
}

/** Returns the first `limit` dead letters from the offset `from` on. */
export function listDeadLetters(state: GroupState, from: number, limit: number): DeadLetter[] {
  const { packed, unpackedLetters } = state;
  const found = packed.letters.list("dead", from, limit).map((letter): DeadLetter => {
    const { offset, attempts, failure } = letter;
    return { offset, attempts, blocksKey: packed.blockedBy(letter) !== undefined, ...failure };
  });
  for (const { offset, attempts, within, reason } of unpackedLetters) {
    if (offset < from) continue;
    found.push({ offset, attempts, blocksKey: within !== undefined, ...parseFailure(reason) });
  }
  return found.sort((left, right) => left.offset - right.offset).slice(0, limit);
}

/** Counts the lanes that wait for a dead letter. Until it is unpacked, a retried one may still count. */
export function countBlocking({ packed, unpackedLetters }: GroupState): number {
  let count = Math.min(packed.blockingCount, packed.deadCount);
  for (const { within } of unpackedLetters) if (within !== undefined) count += 1;
  return count;
}
