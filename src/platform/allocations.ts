/*
 * Reports large allocations to `relieveMemory`. Reads of decoded batches need no I/O, so many of them can run in one turn
 * of the event loop, and their garbage can exceed the memory limit before any timer fires.
 */
import { MIB } from "../base/units.ts";

/** Listeners are called each time that this much has been allocated. */
const STEP_BYTES = MIB;

const listeners = new Set<() => void>();
let countedBytes = 0;

/** Counts memory that no pool takes back. */
export function countAllocation(byteCount: number): void {
  countedBytes += byteCount;
  if (countedBytes < STEP_BYTES) return;
  countedBytes = 0;
  for (const listener of listeners) listener();
}

/** @returns a function that removes the listener */
export function watchAllocations(listener: () => void): () => void {
  listeners.add(listener);
  return () => void listeners.delete(listener);
}
