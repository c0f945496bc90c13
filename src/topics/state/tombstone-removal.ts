/*
 * The removal of tombstones that have erased their keys, in a topic that is not compacted (ADR 107).
 *
 * | step | file | what happens |
 * | --- | --- | --- |
 * | 1 | `cluster/maintenance/tombstone-planner.ts` | The leader logs which tombstones have erased their keys on every replica. |
 * | 2 | the same file | After `tombstone-retention`, it logs that they are removed. |
 * | 3 | `service/log/deletion-watch.ts` | From then on, a reader that may have missed one is refused. So is a condition that looks back on one. |
 * | 4 | `../erasure/tombstone-rule.ts` | Every replica removes them from its segments. |
 * | 5 | `../keys/removals.ts` | The key files that list them are made again. |
 */

import { type Decoded, INTEGER, listOf, struct } from "../../base/codec.ts";
import { isPostponed, type KeyErasure, markedEndOf, unmarkedEndOf } from "./erasure-point.ts";

const ERASED = { before: INTEGER, markedFrom: INTEGER, postponed: listOf(INTEGER) };

/** The tombstones that have erased their keys, as a `TombstoneRange` from offset 0. */
export const ERASED_TOMBSTONES = struct(ERASED);
export type ErasedTombstones = Decoded<typeof ERASED_TOMBSTONES>;

const STEP = struct({
  ...ERASED,
  /**
   * Identifies the step for readers and files. It is at least `before`, and rises also if a step only adds tombstones that an
   * earlier one has passed over.
   */
  mark: INTEGER,
  /** The step with `previousMark` had all of these tombstones that are below `from`. */
  from: INTEGER,
  previousMark: INTEGER,
});
export type RemovalStep = Decoded<typeof STEP>;

/** The two steps are equal unless tombstones are waiting for their retention to end. */
export const TOMBSTONE_REMOVAL = struct({
  /** At `erasedTimeUs`, no replica had a record that one of these erases. */
  erased: STEP,
  erasedTimeUs: INTEGER,
  removed: STEP,
});
export type TombstoneRemoval = Decoded<typeof TOMBSTONE_REMOVAL>;

const NO_STEP = { before: 0, markedFrom: 0, postponed: [], mark: 0, from: 0, previousMark: 0 };

export const NO_TOMBSTONE_REMOVAL: TombstoneRemoval = {
  erased: NO_STEP,
  erasedTimeUs: 0,
  removed: NO_STEP,
};

/** The tombstones of an erasure that are below `offset`, up to the first deferred one. */
export function erasedBelow(point: KeyErasure, offset: number): ErasedTombstones {
  const { postponed = [] } = point;
  return below({ before: markedEndOf(point), markedFrom: unmarkedEndOf(point), postponed }, offset);
}

export function below(erased: ErasedTombstones, offset: number): ErasedTombstones {
  const before = Math.min(erased.before, offset);
  const postponed = erased.postponed.filter((one) => one < before);
  return { before, markedFrom: Math.min(erased.markedFrom, before), postponed };
}

/** The tombstones that both have. */
export function commonOf(one: ErasedTombstones, other: ErasedTombstones): ErasedTombstones {
  const markedFrom = Math.min(one.markedFrom, other.markedFrom);
  const postponed = [...new Set([...one.postponed, ...other.postponed])];
  postponed.sort((left, right) => left - right);
  return below({ before: one.before, markedFrom, postponed }, other.before);
}

/** The lowest offset at which `next` may have a tombstone that `last` lacks. It is at most `last.before`. */
export function firstAddedBy(next: ErasedTombstones, last: ErasedTombstones): number {
  const released = last.postponed.find((offset) => !isPostponed(next, offset)) ?? last.before;
  return Math.min(released, next.markedFrom > last.markedFrom ? last.markedFrom : last.before);
}

/** Applies `note-erased`. It has no effect while earlier tombstones are waiting, whose retention would begin again. */
export function withErased(
  point: TombstoneRemoval,
  { before, markedFrom, postponed, clockUs }: ErasedTombstones & { readonly clockUs: number },
): TombstoneRemoval {
  const { erased: last, removed } = point;
  if (last.mark !== removed.mark || before < last.before) return point;
  const range = { before, markedFrom, postponed };
  const [from, mark] = [firstAddedBy(range, last), Math.max(before, last.mark + 1)];
  const erased = { ...range, mark, from, previousMark: last.mark };
  return { erased, erasedTimeUs: clockUs, removed };
}

/** For a replica that has lost its checkpoint, and knows only where the removed tombstones end. */
export function removedBelow(point: KeyErasure, offset: number): TombstoneRemoval {
  if (offset === 0) return NO_TOMBSTONE_REMOVAL;
  const noted = withErased(NO_TOMBSTONE_REMOVAL, { ...erasedBelow(point, offset), clockUs: 0 });
  return withRemoved(noted, noted.erased.mark);
}

/** Applies `remove-tombstones`. */
export function withRemoved(point: TombstoneRemoval, mark: number): TombstoneRemoval {
  return mark === point.erased.mark ? { ...point, removed: point.erased } : point;
}
