/*
 * The erasure of deleted keys (ADR 105). The setting `erase-deleted-keys` and `../records/erasing-mark.ts` say which tombstones erase.
 * A tombstone is *requested* if `DeleteKeys` has appended it. Its erasure begins at once, and *defers* the others (ADR 107).
 *
 * | step | file | what happens |
 * | --- | --- | --- |
 * | 1 | `../keys/keyed-records.ts` | From the moment that a tombstone is committed, reads by key or prefix omit the earlier records of its key. |
 * | 2 | `cluster/maintenance/key-erasure.ts` | When the oldest tombstone is due, the leader proposes `erase-keys` for all of them, except those of keys with unfinished jobs (`jobs/postponed-erasure.ts`). `requested-erasures.ts` does not wait for that. |
 * | 3 | this file | When the entry is applied, its offset becomes a part of the topic's state on every replica. |
 * | 4 | `erasure/erased-filter.ts` | From then on, no reader gets the records that the tombstones below that offset erase. |
 * | 5 | `erasure/key-eraser.ts` | Every replica's cleaner removes such records from its files. That ends step 4. |
 * | 6 | `jobs/erased-jobs.ts` | Meanwhile, the leader cancels the dead letters and the retrying jobs that are erased, in the groups that do not hold retention. |
 * | 7 | `cluster/maintenance/journal-purge.ts` | Every server deletes the files of its journal that have the records. |
 */

import {
  type Codec,
  type Decoded,
  FLAG,
  INTEGER,
  listOf,
  optional,
  struct,
} from "../../base/codec.ts";
import { firstNotBefore } from "../../base/search.ts";
import { ERASE_AUTO, ERASE_ON } from "../../base/setting-definitions.ts";
import type { TopicSettings } from "../definitions/settings.ts";
import { type FoundCopy, findAnyCopy } from "../delays/copies.ts";
import { CAUSE_EXPIRY, causeOf } from "../records/deletion-cause.ts";
import { isRequestedTombstone, markOf } from "../records/erasing-mark.ts";
import { findKey, type RecordKey } from "../records/key-hash.ts";

/** How far the deleted keys of a topic are erased. This point and the records alone determine which records are removed. */
export interface KeyErasure {
  /** Each committed tombstone below this offset erases the earlier records of its key. */
  readonly endOffset: number;
  /** No record from this offset on is erased. It exceeds `endOffset` if copies of delayed records follow that. */
  readonly recordsEnd: number;
  /** From this offset on, only marked tombstones do. It is below {@link markedEndOf}, or absent. */
  readonly markedFrom?: number | undefined;
  /** From this offset on, only requested tombstones do, and the others still wait. It is below `endOffset`, or absent. */
  readonly deferredFrom?: number | undefined;
  /** The offsets that replicas have had to cover again for deferred and postponed tombstones: see {@link coveredCountOf}. */
  readonly repeatedCount?: number | undefined;
  /** The last erasure has added unmarked tombstones without raising `endOffset`, so that offset does not identify it. */
  readonly isRepeated?: boolean | undefined;
  /** The tombstones below `endOffset` that erase nothing yet, because their keys had unfinished jobs. It rises, and is not empty. */
  readonly postponed?: readonly number[] | undefined;
  /** It is set when the setting is weakened, and is cleared when these tombstones have erased. */
  readonly promised?: PromisedErasure | undefined;
}

/** The deletions that were acknowledged under an earlier setting. They erase whatever the present one is. */
export const PROMISED_ERASURE = struct({
  /** The marked tombstones below this offset erase. */
  endOffset: INTEGER,
  /** All tombstones below this offset do. It is at most `endOffset`. */
  unmarkedEnd: INTEGER,
});
export type PromisedErasure = Decoded<typeof PROMISED_ERASURE>;

/** The fields of the command `erase-keys-except`. */
export const ERASURE_STEP = struct({
  endOffset: INTEGER,
  /** Unmarked tombstones erase too. */
  isAll: FLAG,
  /** From this offset on, only requested tombstones erase. */
  deferredFrom: optional(INTEGER),
  /** The changes of `KeyErasure.postponed`. */
  postponed: listOf(INTEGER),
  released: listOf(INTEGER),
});
export type ErasureStep = Decoded<typeof ERASURE_STEP>;

const OFFSETS = struct({ endOffset: INTEGER, recordsEnd: INTEGER });
const MARKING = struct({ markedFrom: optional(INTEGER), isRepeated: FLAG });

const EXCEPTIONS = struct({
  postponed: optional(listOf(INTEGER)),
  promised: optional(PROMISED_ERASURE),
  deferredFrom: optional(INTEGER),
  repeatedCount: optional(INTEGER),
});

/** Whether the point itself says that tombstones wait, whatever the setting is. */
function hasWaiting({ postponed, promised, deferredFrom }: KeyErasure): boolean {
  return postponed !== undefined || promised !== undefined || deferredFrom !== undefined;
}

/** Whether the point needs the fields that exist from feature level 26 on. */
export function hasExceptions(point: KeyErasure): boolean {
  return hasWaiting(point) || point.repeatedCount !== undefined;
}

export const KEY_ERASURE: Codec<KeyErasure> = {
  write(writer, point) {
    OFFSETS.write(writer, point);
    const { markedFrom, isRepeated = false, postponed, promised } = point;
    const { deferredFrom, repeatedCount } = point;
    if (markedFrom !== undefined || isRepeated || hasExceptions(point))
      MARKING.write(writer, { markedFrom, isRepeated });
    if (hasExceptions(point))
      EXCEPTIONS.write(writer, { postponed, promised, deferredFrom, repeatedCount });
  },
  read: (reader) => ({
    ...OFFSETS.read(reader),
    ...(reader.remaining > 0 && MARKING.read(reader)),
    ...(reader.remaining > 0 && EXCEPTIONS.read(reader)),
  }),
};

export const NO_KEY_ERASURE: KeyErasure = { endOffset: 0, recordsEnd: 0 };

/** The tombstones in a range. */
export interface TombstoneRange {
  readonly from: number;
  readonly before: number;
  /** From this offset on, only those count that are marked as erasing. If it is absent, all count. */
  readonly markedFrom?: number | undefined;
  /** From this offset on, only the requested ones count. */
  readonly deferredFrom?: number | undefined;
  /** Only those count that cancel the delayed jobs of their keys. The tombstone of an expiry does not. */
  readonly cancelsJobs?: boolean;
  /** These do not count. They rise. */
  readonly postponed?: readonly number[] | undefined;
}

export type TombstoneKinds = Pick<TombstoneRange, "markedFrom" | "deferredFrom" | "cancelsJobs">;

/** Whether the tombstone in [start, end) is of the kind that counts at its offset. */
export function isOfKind(
  { markedFrom = Infinity, deferredFrom = Infinity, cancelsJobs }: TombstoneKinds,
  offset: number,
  bytes: Uint8Array,
  start = 0,
  end = bytes.length,
): boolean {
  if (cancelsJobs && causeOf(bytes, start, end) === CAUSE_EXPIRY) return false;
  if (offset >= deferredFrom) return isRequestedTombstone(bytes, start, end);
  return offset < markedFrom || markOf(bytes, start, end) === true;
}

/** The tombstones from `from` on that have erased their keys. */
export function erasedRangeOf(point: KeyErasure, from: number): TombstoneRange {
  const { endOffset: before, markedFrom, deferredFrom, postponed } = point;
  return { from, before, markedFrom, deferredFrom, postponed };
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
  keyErasure = NO_KEY_ERASURE,
}: Pick<ErasingState, "settings" | "deletionsEnd"> & Partial<ErasingState>): boolean {
  const mode = settings.eraseDeletedKeys;
  if (mode === ERASE_ON || (mode === ERASE_AUTO && deletionsEnd > 0)) return true;
  return hasWaiting(keyErasure);
}

/** All tombstones that have erased their keys, or are going to. */
export function erasingRangeOf(state: ErasingState): TombstoneRange {
  const { settings, keyErasure } = state;
  if (settings.eraseDeletedKeys === ERASE_ON) return { from: 0, before: state.nextOffset };
  const { endOffset = 0, unmarkedEnd = 0 } = keyErasure.promised ?? {};
  const markedEnd = settings.eraseDeletedKeys === ERASE_AUTO ? state.deletionsEnd : 0;
  return {
    from: 0,
    before: Math.max(keyErasure.endOffset, endOffset, markedEnd),
    markedFrom: Math.max(unmarkedEndOf(keyErasure), unmarkedEnd),
  };
}

/**
 * The tombstones that no erasure has covered or postponed. If some are deferred, the range also has the requested ones among them.
 * @returns undefined if there are none, as far as the state shows
 */
export function uncoveredRangeOf(state: ErasingState): TombstoneRange | undefined {
  if (!erasesKeys(state)) return undefined;
  const range = erasingRangeOf(state);
  const unmarkedEnd = unmarkedEndOf(state.keyErasure);
  const hasUnmarked = (range.markedFrom ?? range.before) > unmarkedEnd;
  const from = hasUnmarked ? unmarkedEnd : markedEndOf(state.keyErasure);
  return Math.max(from, state.startOffset) < range.before ? { ...range, from } : undefined;
}

/** A range with all tombstones that have yet to erase. If some are postponed, it also has some that have erased. */
export function waitingRangeOf(state: ErasingState): TombstoneRange | undefined {
  const uncovered = uncoveredRangeOf(state);
  const first = state.keyErasure.postponed?.[0];
  if (first === undefined) return uncovered;
  return { ...erasingRangeOf(state), from: Math.min(first, uncovered?.from ?? first) };
}

/** The number of postponed tombstones below the offset. */
function countPostponed({ postponed = [] }: Pick<KeyErasure, "postponed">, offset: number): number {
  return firstNotBefore(0, postponed.length, (at) => (postponed[at] as number) < offset);
}

export function isPostponed(point: Pick<KeyErasure, "postponed">, offset: number): boolean {
  return point.postponed?.[countPostponed(point, offset)] === offset;
}

/**
 * Measures the progress of a replica or an archive that has covered the offsets below `offset` for this point. At `endOffset`,
 * it rises with each erasure that covers or releases a tombstone. If the progress for an earlier point is at least this
 * number, it has covered these offsets too. The reverse does not hold, so `point` must be the latest one.
 */
export function coveredCountOf(point: KeyErasure, offset = point.endOffset): number {
  return offset - countPostponed(point, offset) + (point.repeatedCount ?? 0);
}

/** The {@link coveredCountOf} that the files of a replica have reached. */
export function rewrittenCountOf(replica: {
  readonly state: Pick<ErasingState, "keyErasure">;
  readonly savedKeysErasedOffset: number;
}): number {
  return coveredCountOf(replica.state.keyErasure, replica.savedKeysErasedOffset);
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
export function unmarkedEndOf(point: KeyErasure): number {
  return point.markedFrom ?? markedEndOf(point);
}

/** The marked tombstones below this offset erase, whether they are requested or not. */
export function markedEndOf({ endOffset, deferredFrom }: KeyErasure): number {
  return deferredFrom ?? endOffset;
}

/** Whether `next` lets tombstones erase that `last` has passed over. Work that was done for `last` must then be repeated. */
export function widens(last: KeyErasure, next: KeyErasure): boolean {
  return last.markedFrom !== undefined && unmarkedEndOf(next) > last.markedFrom;
}

/** The offset from which the work that was done for `last` must be repeated for `next`. It is infinite if none must. */
export function repeatedFrom(last: KeyErasure, next: KeyErasure): number {
  return widens(last, next) ? 0 : releasedFrom(last, next);
}

/** The first tombstone that `last` defers or postpones, and `next` does not. It is infinite if there is none. */
function releasedFrom(last: KeyErasure, next: KeyErasure): number {
  const { deferredFrom = Infinity, postponed } = last;
  const deferred = deferredFrom < markedEndOf(next) ? deferredFrom : Infinity;
  if (postponed === next.postponed) return deferred;
  return Math.min(deferred, postponed?.find((offset) => !isPostponed(next, offset)) ?? Infinity);
}

/** The offset from which `next` covers tombstones that `last` has neither covered nor postponed. */
export function addedFrom(last: KeyErasure, next: KeyErasure): number {
  if (unmarkedEndOf(next) > unmarkedEndOf(last)) return unmarkedEndOf(last);
  return markedEndOf(next) > markedEndOf(last) ? markedEndOf(last) : last.endOffset;
}

/** The commands that postpone and release nothing. */
interface PlainErasure {
  readonly kind: "erase-keys" | "erase-marked-keys";
  readonly endOffset: number;
}

function stepOf({ kind, endOffset }: PlainErasure): ErasureStep {
  return wholeStep(endOffset, kind === "erase-keys");
}

/** A step without exceptions. */
export function wholeStep(endOffset: number, isAll: boolean): ErasureStep {
  return { endOffset, isAll, deferredFrom: undefined, postponed: [], released: [] };
}

/** Applies an erasure. @param copiesEnd the offset after the last copy of a delayed record */
export function keyErasureAfter(
  last: KeyErasure,
  command: ErasureStep | PlainErasure,
  copiesEnd: number,
): KeyErasure {
  const step = "isAll" in command ? command : stepOf(command);
  const endOffset = Math.max(last.endOffset, step.endOffset);
  const wholeEnd = Math.min(step.endOffset, step.deferredFrom ?? Infinity);
  const markedEnd = Math.max(markedEndOf(last), wholeEnd);
  const unmarkedEnd = Math.max(unmarkedEndOf(last), step.isAll ? wholeEnd : 0);
  const ends = {
    endOffset,
    recordsEnd: Math.max(last.recordsEnd, endOffset, copiesEnd),
    ...(unmarkedEnd < markedEnd && { markedFrom: unmarkedEnd }),
    ...(markedEnd < endOffset && { deferredFrom: markedEnd }),
  };
  const released = new Set(step.released);
  const kept = last.postponed?.filter((offset) => !released.has(offset)) ?? [];
  // A step that another one has overtaken must not take back what that has erased.
  const newFrom = addedFrom(last, ends);
  if (newFrom === endOffset && kept.length === (last.postponed?.length ?? 0)) return last;
  const added = step.postponed.filter((offset) => offset >= newFrom && offset < endOffset);
  const postponed = [...new Set([...kept, ...added])].sort((left, right) => left - right);
  const next = { ...ends, ...(postponed.length > 0 && { postponed }) };
  const isRepeated = endOffset === last.endOffset && (widens(last, next) || last.isRepeated);
  const distance = last.endOffset - releasedFrom(last, next);
  const repeatedCount = (last.repeatedCount ?? 0) + (distance > 0 ? distance + added.length : 0);
  return {
    ...next,
    ...(isRepeated && { isRepeated }),
    ...(repeatedCount > 0 && { repeatedCount }),
    ...(last.promised && { promised: last.promised }),
  };
}

/** Keeps what the present setting has promised, if the next one is weaker. */
export function withPromise(state: ErasingState, next: TopicSettings): KeyErasure {
  const mode = next.eraseDeletedKeys;
  const isKept = mode === ERASE_ON || mode === state.settings.eraseDeletedKeys;
  const isRaised = mode === ERASE_AUTO && state.settings.eraseDeletedKeys !== ERASE_ON;
  if (isKept || isRaised || uncoveredRangeOf(state) === undefined) return state.keyErasure;
  const { before: endOffset, markedFrom: unmarkedEnd = endOffset } = erasingRangeOf(state);
  return { ...state.keyErasure, promised: { endOffset, unmarkedEnd } };
}

/** Applies `end-promise`. It has no effect if the promise has been extended since the leader has checked it. */
export function withoutPromise(point: KeyErasure, checked: PromisedErasure): KeyErasure {
  const { promised, ...rest } = point;
  const isChecked =
    promised?.endOffset === checked.endOffset && promised.unmarkedEnd === checked.unmarkedEnd;
  return isChecked ? rest : point;
}

/** The point of a restored topic. Its replicas erase again, since the archive may have records that the original had erased. */
export function restoredKeyErasure(archived: KeyErasure, nextOffset: number): KeyErasure {
  const within = (offset: number) => Math.min(offset, nextOffset);
  const endOffset = within(archived.endOffset);
  const { promised, repeatedCount } = archived;
  const [markedFrom, deferredFrom] = [unmarkedEndOf(archived), within(markedEndOf(archived))];
  const postponed = archived.postponed?.filter((offset) => offset < endOffset) ?? [];
  return {
    endOffset,
    recordsEnd: within(archived.recordsEnd),
    ...(markedFrom < deferredFrom && { markedFrom }),
    ...(deferredFrom < endOffset && { deferredFrom }),
    ...(repeatedCount !== undefined && { repeatedCount }),
    ...(postponed.length > 0 && { postponed }),
    ...(promised && {
      promised: {
        endOffset: within(promised.endOffset),
        unmarkedEnd: within(promised.unmarkedEnd),
      },
    }),
  };
}

export const NOT_ERASABLE = Number.POSITIVE_INFINITY;

/** Shared by all calls, which are synchronous. */
const copy: FoundCopy = { originalOffset: 0, start: 0 };

/**
 * Finds the key of the record in [start, end), or of the job whose copy it is.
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
  const isCopy = findAnyCopy(bytes, start, end, copy) && findKey(bytes, copy.start, end, key);
  return isCopy ? copy.originalOffset : NOT_ERASABLE;
}
