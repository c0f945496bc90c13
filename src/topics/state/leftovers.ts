/*
 * *Leftovers* are the trimmed, compacted and aborted records that files still have. No list shows their keys, so a deletion
 * appends no tombstone for them. It has all leftovers of the partition erased instead (ADR 107).
 *
 * | step | file | what happens |
 * | --- | --- | --- |
 * | 1 | `service/log/partition-deletion.ts` | `DeleteKeys` proposes `note-deletion`. So does the leader after a trim that may have removed a tombstone. |
 * | 2 | `cluster/maintenance/leftover-erasure.ts` | When the note is due, the leader proposes `erase-aborted` and `erase-trimmed`. |
 * | 3 | `../erasure/` | Every replica removes those records from its segments, and its server then purges the journal. |
 */

import { type Decoded, INTEGER, optional, struct } from "../../base/codec.ts";
import type { TransactionTable } from "../transactions/table.ts";
import type { KeyErasure } from "./erasure-point.ts";

export const LEFTOVERS = struct({
  /** The time of the first deletion whose leftovers have not been erased. */
  notedUs: optional(INTEGER),
  /** The replicas erase the trimmed records below this offset. It is at most the first offset. */
  trimmedEnd: INTEGER,
});
export type Leftovers = Decoded<typeof LEFTOVERS>;

export const NO_LEFTOVERS: Leftovers = { notedUs: undefined, trimmedEnd: 0 };

interface LeavingState {
  readonly startOffset: number;
  readonly compaction: { readonly endOffset: number };
  readonly transactions: Pick<TransactionTable, "aborted" | "abortedErasedEnd">;
  readonly keyErasure: KeyErasure;
}

export function isLeftoversUsed({ notedUs, trimmedEnd }: Leftovers): boolean {
  return notedUs !== undefined || trimmedEnd > 0;
}

/** Whether the journal may have records that are gone for readers. */
export function hasRemovedRecords({ compaction, startOffset, transactions }: LeavingState) {
  return startOffset > 0 || compaction.endOffset > 0 || transactions.abortedErasedEnd > 0;
}

function hasUnerasedAborted({ transactions }: LeavingState): boolean {
  return transactions.aborted.end > transactions.abortedErasedEnd;
}

export function mayHaveLeftovers(state: LeavingState): boolean {
  return hasRemovedRecords(state) || hasUnerasedAborted(state);
}

/** Applies `note-deletion`. */
export function withNote(last: Leftovers, clockUs: number): Leftovers {
  return { ...last, notedUs: last.notedUs ?? clockUs };
}

/** Applies `erase-trimmed`. If the commands before it could not cover everything, the note begins again. */
export function withTrimmedErased(
  last: Leftovers,
  state: LeavingState,
  clockUs: number,
): Leftovers {
  // A replica may leave a gap only in a topic that has logged an erasure: see `storage/erased-file.ts`.
  const trimmedEnd = state.keyErasure.endOffset > 0 ? state.startOffset : last.trimmedEnd;
  const isComplete = trimmedEnd === state.startOffset && !hasUnerasedAborted(state);
  return { notedUs: isComplete ? undefined : clockUs, trimmedEnd };
}
