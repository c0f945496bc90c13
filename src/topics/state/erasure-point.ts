/*
 * The erasure of deleted keys, with the topic setting `erase-deleted-keys` (ADR 105).
 *
 * | step | file | what happens |
 * | --- | --- | --- |
 * | 1 | `../keys/keyed-records.ts` | From the moment that a tombstone is committed, a read of its key begins with it. |
 * | 2 | `cluster/maintenance/key-erasure.ts` | When the oldest tombstone is due, the leader proposes `erase-keys` for all of them. |
 * | 3 | this file | When the entry is applied, its offset becomes a part of the topic's state on every replica. |
 * | 4 | `erasure/erased-filter.ts` | From then on, no reader gets the records that the tombstones below that offset erase. |
 * | 5 | `erasure/key-eraser.ts` | Every replica rewrites the segments that have such records. That ends step 4. |
 * | 6 | `jobs/erased-jobs.ts` | Meanwhile, the leader cancels the dead letters and the retrying jobs that are erased. |
 */

import { type Decoded, INTEGER, struct } from "../../base/codec.ts";
import { type FoundCopy, findCopy } from "../delays/copies.ts";
import { findKey, type RecordKey } from "../records/key-hash.ts";

/** How far the deleted keys of a topic are erased. This point and the records alone determine which records are removed. */
export const KEY_ERASURE = struct({
  /** Each committed tombstone below this offset erases the earlier records of its key. */
  endOffset: INTEGER,
  /** No record from this offset on is erased. It exceeds `endOffset` if copies of delayed records follow that. */
  recordsEnd: INTEGER,
});

export type KeyErasure = Decoded<typeof KEY_ERASURE>;

export const NO_KEY_ERASURE: KeyErasure = { endOffset: 0, recordsEnd: 0 };

/** Applies the command `erase-keys`. @param copiesEnd the offset after the last copy of a delayed record */
export function keyErasureAfter(
  last: KeyErasure,
  endOffset: number,
  copiesEnd: number,
): KeyErasure {
  if (endOffset <= last.endOffset) return last;
  return { endOffset, recordsEnd: Math.max(last.recordsEnd, endOffset, copiesEnd) };
}

/** The point of a restored topic. Its replicas erase again, since the archive may have records that the original had erased. */
export function restoredKeyErasure(archived: KeyErasure, nextOffset: number): KeyErasure {
  const [endOffset, recordsEnd] = [archived.endOffset, archived.recordsEnd];
  return {
    endOffset: Math.min(endOffset, nextOffset),
    recordsEnd: Math.min(recordsEnd, nextOffset),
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
