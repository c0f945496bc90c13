/*
 * The erasure of deleted keys (ADR 105). The setting `erase-deleted-keys` and `../records/erasing-mark.ts` say which tombstones erase.
 *
 * | step | file | what happens |
 * | --- | --- | --- |
 * | 1 | `../keys/keyed-records.ts` | From the moment that a tombstone is committed, reads by key or prefix omit the earlier records of its key. |
 * | 2 | `cluster/maintenance/key-erasure.ts` | When the oldest tombstone is due, the leader proposes `erase-keys` for all of them. |
 * | 3 | this file | When the entry is applied, its offset becomes a part of the topic's state on every replica. |
 * | 4 | `erasure/erased-filter.ts` | From then on, no reader gets the records that the tombstones below that offset erase. |
 * | 5 | `erasure/key-eraser.ts` | Every replica rewrites the segments that have such records. That ends step 4. |
 * | 6 | `jobs/erased-jobs.ts` | Meanwhile, the leader cancels the dead letters and the retrying jobs that are erased. |
 * | 7 | `cluster/maintenance/journal-purge.ts` | Every server deletes the files of its journal that have the records. |
 */

import { type Codec, FLAG, INTEGER, optional, struct } from "../../base/codec.ts";
import { ERASE_AUTO, ERASE_ON } from "../../base/setting-definitions.ts";
import type { TopicSettings } from "../definitions/settings.ts";
import { type FoundCopy, findCopy } from "../delays/copies.ts";
import { findKey, type RecordKey } from "../records/key-hash.ts";

/** How far the deleted keys of a topic are erased. This point and the records alone determine which records are removed. */
export interface KeyErasure {
  /** Each committed tombstone below this offset erases the earlier records of its key. */
  readonly endOffset: number;
  /** No record from this offset on is erased. It exceeds `endOffset` if copies of delayed records follow that. */
  readonly recordsEnd: number;
  /** From this offset on, only marked tombstones do. It is below `endOffset`, or absent. */
  readonly markedFrom?: number | undefined;
  /** The last erasure has added unmarked tombstones without raising `endOffset`, so that offset does not identify it. */
  readonly isRepeated?: boolean | undefined;
}

const OFFSETS = struct({ endOffset: INTEGER, recordsEnd: INTEGER });
const MARKING = struct({ markedFrom: optional(INTEGER), isRepeated: FLAG });

/** Whether the point needs the fields that exist from feature level 25 on. */
function hasMarking({ markedFrom, isRepeated }: KeyErasure): boolean {
  return markedFrom !== undefined || isRepeated === true;
}

export const KEY_ERASURE: Codec<KeyErasure> = {
  write(writer, point) {
    OFFSETS.write(writer, point);
    const { markedFrom, isRepeated = false } = point;
    if (hasMarking(point)) MARKING.write(writer, { markedFrom, isRepeated });
  },
  read: (reader) => ({
    ...OFFSETS.read(reader),
    ...(reader.remaining > 0 && MARKING.read(reader)),
  }),
};

export const NO_KEY_ERASURE: KeyErasure = { endOffset: 0, recordsEnd: 0 };

/** The tombstones in a range. */
export interface TombstoneRange {
  readonly from: number;
  readonly before: number;
  /** From this offset on, only those count that are marked as erasing. If it is absent, all count. */
  readonly markedFrom?: number | undefined;
}

/** What the rules of this file need of a topic's state. */
export interface ErasingState {
  readonly settings: TopicSettings;
  readonly startOffset: number;
  readonly nextOffset: number;
  readonly keyErasure: KeyErasure;
  /** No tombstone from this offset on is marked as erasing. It is 0 until the topic has one. */
  readonly deletionsEnd: number;
}

/** Whether the topic has to do the work of erasure. By default, that begins with its first erasing tombstone. */
export function erasesKeys({
  settings,
  deletionsEnd,
}: Pick<ErasingState, "settings" | "deletionsEnd">): boolean {
  const mode = settings.eraseDeletedKeys;
  return mode === ERASE_ON || (mode === ERASE_AUTO && deletionsEnd > 0);
}

/** The tombstones that the next erasure covers. @returns undefined if there are none, as far as the state shows */
export function waitingRangeOf(state: ErasingState): TombstoneRange | undefined {
  if (!erasesKeys(state)) return undefined;
  const { settings, keyErasure } = state;
  const range =
    settings.eraseDeletedKeys === ERASE_ON
      ? { from: unmarkedEndOf(keyErasure), before: state.nextOffset }
      : { from: keyErasure.endOffset, before: state.deletionsEnd, markedFrom: 0 };
  return Math.max(range.from, state.startOffset) < range.before ? range : undefined;
}

/** Whether the trims since `startOffset` may have removed tombstones that were waiting. No erasure then follows for them. */
export function mayHaveTrimmedTombstones(state: ErasingState, startOffset: number): boolean {
  const range = waitingRangeOf({
    settings: state.settings,
    startOffset,
    nextOffset: state.nextOffset,
    keyErasure: state.keyErasure,
    deletionsEnd: state.deletionsEnd,
  });
  return range !== undefined && Math.max(range.from, startOffset) < state.startOffset;
}

/** All tombstones below this offset erase, whether they are marked or not. */
export function unmarkedEndOf({ endOffset, markedFrom }: KeyErasure): number {
  return markedFrom ?? endOffset;
}

/** Whether `next` lets tombstones erase that `last` has passed over. Work that was done for `last` must then be repeated. */
export function widens(last: KeyErasure, next: KeyErasure): boolean {
  return last.markedFrom !== undefined && unmarkedEndOf(next) > last.markedFrom;
}

/** Applies an erasure. @param copiesEnd the offset after the last copy of a delayed record */
export function keyErasureAfter(
  last: KeyErasure,
  {
    kind,
    endOffset: wanted,
  }: { readonly kind: "erase-keys" | "erase-marked-keys"; readonly endOffset: number },
  copiesEnd: number,
): KeyErasure {
  const endOffset = Math.max(last.endOffset, wanted);
  const unmarkedEnd = Math.max(unmarkedEndOf(last), kind === "erase-keys" ? wanted : 0);
  const isRepeated = endOffset === last.endOffset;
  if (isRepeated && unmarkedEnd === unmarkedEndOf(last)) return last;
  return {
    endOffset,
    recordsEnd: Math.max(last.recordsEnd, endOffset, copiesEnd),
    ...(unmarkedEnd < endOffset && { markedFrom: unmarkedEnd }),
    ...(isRepeated && { isRepeated }),
  };
}

/** The point of a restored topic. Its replicas erase again, since the archive may have records that the original had erased. */
export function restoredKeyErasure(archived: KeyErasure, nextOffset: number): KeyErasure {
  const endOffset = Math.min(archived.endOffset, nextOffset);
  const { markedFrom = endOffset } = archived;
  return {
    endOffset,
    recordsEnd: Math.min(archived.recordsEnd, nextOffset),
    ...(markedFrom < endOffset && { markedFrom }),
  };
}

export const NOT_ERASABLE = Number.POSITIVE_INFINITY;

/** Shared by all calls, which are synchronous. */
const copy: FoundCopy = { originalOffset: 0, start: 0 };

/**
 * Finds the key of the record in [start, end), or of the delayed record whose copy it is.
 * @returns the offset after which a tombstone of that key erases it, or {@link NOT_ERASABLE}
 */
export function findErasable(
  bytes: Uint8Array,
  start: number,
  end: number,
  offset: number,
  key: RecordKey,
): number {
  if (findKey(bytes, start, end, key)) return offset;
  const isCopy = findCopy(bytes, start, end, copy) && findKey(bytes, copy.start, end, key);
  return isCopy ? copy.originalOffset : NOT_ERASABLE;
}
