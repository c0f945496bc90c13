/*
 * The expiry of keys (ADR 108).
 *
 * | step | file | what happens |
 * | --- | --- | --- |
 * | 1 | `../expiry/key-expiry.ts` | The leader writes the topic's `key-ttl` into a batch, and its entry says that it has deadlines. |
 * | 2 | `../keys/deadline-format.ts` | The key index of every replica lists the records by their deadlines. |
 * | 3 | `../expiry/deadline-walk.ts` | Shortly before a deadline, the leader checks whether its record is still the latest of its key. |
 * | 4 | `../expiry/tombstone-writer.ts` | At the deadline, it appends a tombstone, on the condition that the key is unchanged. |
 * | 5 | `../expiry/key-expiry.ts` | A call that touches an overdue key first takes step 4 for it. |
 * | 6 | this file | The state says how far the walk has come. A new leader continues there, and new key files omit what is behind. |
 */

import { type Decoded, INTEGER, optional, struct } from "../../base/codec.ts";

/** No record below `endOffset` whose deadline is before `beforeUs` is still the latest of its key. */
const WALKED = { beforeUs: INTEGER, endOffset: INTEGER };

export const WALKED_DEADLINES = struct(WALKED);
export type WalkedDeadlines = Decoded<typeof WALKED_DEADLINES>;

export const DEADLINES = struct({
  /**
   * The field `ttl` counts from this offset on. Earlier records may have an undeclared field with its number. It is absent if
   * only HTTP streams have had deadlines.
   */
  firstOffset: optional(INTEGER),
  ...WALKED,
});
export type Deadlines = Decoded<typeof DEADLINES>;

const NOT_WALKED: WalkedDeadlines = { beforeUs: 0, endOffset: 0 };

/** The state after a batch with a `ttl` at this offset. */
export function withTtlFrom(known: Deadlines | undefined, firstOffset: number): Deadlines {
  return known?.firstOffset === undefined ? { ...(known ?? NOT_WALKED), firstOffset } : known;
}

export function hasTtlAt(known: Deadlines | undefined, offset: number): boolean {
  return offset >= (known?.firstOffset ?? Number.POSITIVE_INFINITY);
}

interface TimedState {
  readonly deadlines: Deadlines | undefined;
  readonly streamRecords: { readonly end: number };
  readonly startOffset: number;
}

export function hasStreams({ streamRecords, startOffset }: TimedState): boolean {
  return streamRecords.end > startOffset;
}

export function mayHaveDeadlines(state: TimedState): boolean {
  return state.deadlines !== undefined || hasStreams(state);
}

/** No earlier record has a deadline, so the first `ttl` in a large topic need not wait for the index of those. */
export function firstTimedOf(state: TimedState): number {
  return hasStreams(state) ? 0 : (state.deadlines?.firstOffset ?? Number.POSITIVE_INFINITY);
}

/** While a restore runs, the state only notes where the last block with a `ttl` ends. */
export function afterRestoredTtl(endOffset: number): Deadlines {
  return { ...NOT_WALKED, firstOffset: undefined, endOffset };
}

/**
 * The walk begins again after a restore, which may lack the tombstones and renewals that the archived state has seen.
 * @param archivedEnd the next offset of that state. Later records may have the topic's first `ttl`
 */
export function restoredDeadlines(
  own: Deadlines | undefined,
  archived: Deadlines | undefined,
  archivedEnd: number,
  nextOffset: number,
): Deadlines | undefined {
  const hasLater = (own?.endOffset ?? 0) > archivedEnd;
  const firstOffset = archived?.firstOffset ?? (hasLater ? archivedEnd : undefined);
  if (firstOffset === undefined) return undefined;
  return { ...NOT_WALKED, firstOffset: Math.min(firstOffset, nextOffset) };
}
