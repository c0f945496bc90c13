/* The leader's part in the erasure of trimmed and aborted records: see `topics/state/leftovers.ts`. */

import type { Abortable } from "../../base/abortable.ts";
import { erasableEndOf } from "../../topics/erasure/aborted-eraser.ts";
import { erasesKeys, erasingRangeOf, wholeStep } from "../../topics/state/erasure-point.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import { propose } from "../transactions/propose.ts";
import { erasureWaitUsOf } from "./erasure-wait.ts";

/** Erases the leftovers of a partition if that is due. */
export async function planLeftovers(replica: LocalReplica, nowUs: number): Promise<void> {
  const { handle, machine } = replica;
  const { state } = machine;
  const { notedUs, trimmedEnd } = state.leftovers;
  if (notedUs === undefined) {
    // A trimmed tombstone erases nothing, although its segment may still have the records of its key.
    const end = erasesKeys(state) ? Math.min(state.startOffset, erasingRangeOf(state).before) : 0;
    if (trimmedEnd < end) await handle.noteDeletion();
    return;
  }
  // Such a tombstone may already have waited for the whole time.
  if (Math.abs(nowUs - notedUs) < erasureWaitUsOf(machine) / 2) return;
  await eraseAborted(replica);
  if (await allowTrimmedErasure(replica)) await handle.eraseTrimmed();
}

/** @returns the offset below which all aborted records are to be erased now */
export async function eraseAborted(replica: LocalReplica, caller?: Abortable): Promise<number> {
  const { state } = replica.machine;
  const endOffset = erasableEndOf(state);
  if (state.transactions.aborted.nextFrom(state.transactions.abortedErasedEnd) < endOffset)
    await propose(replica, { kind: "erase-aborted", endOffset }, "done", caller);
  return endOffset;
}

/**
 * Trimmed records are erased only in a topic that has logged an erasure. This one covers no tombstone that is kept.
 * @returns false if a copy of the replica must begin first
 */
export async function allowTrimmedErasure({ handle, machine }: LocalReplica): Promise<boolean> {
  const { keyErasure, startOffset } = machine.state;
  if (startOffset === 0 || keyErasure.endOffset > 0) return true;
  if (machine.copies.holdsPlans) return false;
  await handle.eraseKeys(wholeStep(startOffset, false));
  return true;
}
