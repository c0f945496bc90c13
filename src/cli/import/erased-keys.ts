/*
 * A topic's files keep the records of erased keys until its server has rewritten them. An import must leave those out.
 * Its tombstones erase nothing in the target, so it also leaves out what is yet to be erased, and the canceled jobs.
 */

import { hasReason } from "../../base/errors.ts";
import { ERASE_OFF } from "../../base/setting-definitions.ts";
import { toOffset } from "../../base/units.ts";
import type { FileSystem } from "../../platform/file-system.ts";
import { readErased } from "../../storage/erased-file.ts";
import { decodeRecord } from "../../storage/frame.ts";
import type { Log } from "../../storage/log.ts";
import type { CompactedExtent } from "../../storage/log-types.ts";
import { LatestOffsets } from "../../topics/cleanup/latest-offsets.ts";
import { type FoundCopy, findCopy } from "../../topics/delays/copies.ts";
import { supersededEndOf } from "../../topics/erasure/superseded-records.ts";
import { findKey, type RecordKey } from "../../topics/records/key-hash.ts";
import {
  erasedRangeOf,
  erasingRangeOf,
  isOfKind,
  isPostponed,
  type TombstoneRange,
} from "../../topics/state/erasure-point.ts";
import type { PartitionState } from "../../topics/state/partition-state.ts";
import { ImportedDeadlines } from "./deadlines.ts";

/** The tombstones in [from, before) erase the earlier records of their keys. */
interface PendingErasure extends TombstoneRange {
  /** So do all records below this offset: see `SupersededRecords`. */
  readonly supersededEnd: number;
}

/** @param state that of the topic's checkpoint, if it can be read @param done from the same checkpoint */
export async function pendingErasureOf(
  fs: FileSystem,
  state: PartitionState | undefined,
  done: CompactedExtent | undefined,
): Promise<PendingErasure> {
  const from = done?.keysErasedOffset ?? 0;
  if (state !== undefined) {
    const range = erasedRangeOf(state.keyErasure, from);
    return { ...range, supersededEnd: range.before > 0 ? supersededEndOf(state, done) : 0 };
  }
  const saved = await readErased(fs, "");
  if (typeof saved !== "object") return { from, before: 0, supersededEnd: 0 };
  return { ...erasedRangeOf(saved, from), supersededEnd: saved.compactedTo };
}

interface ErasingRange extends PendingErasure {
  /** The first offset that is not trimmed. */
  readonly start: number;
  /** The outcome of the records from here on is unknown. */
  readonly decidedEnd: number;
  readonly state: PartitionState | undefined;
  isAborted(offset: number): boolean;
  /** The first offset from `from` on that can be read, or `end`. */
  nextReadable(from: number, end: number): Promise<number>;
}

/** The tombstones that erase their keys now or later. Without a state, only their marks show that. */
function deletingRangeOf({ state, decidedEnd }: ErasingRange): TombstoneRange {
  if (state === undefined) return { from: 0, before: decidedEnd, markedFrom: 0 };
  const range = erasingRangeOf(state);
  const isOff = (state.settings.eraseDeletedKeys ?? ERASE_OFF) === ERASE_OFF;
  return isOff ? range : { ...range, before: decidedEnd };
}

export class ErasedKeys {
  /** They are found in the same scan. */
  readonly deadlines = new ImportedDeadlines();
  readonly #tombstones = new LatestOffsets(Number.POSITIVE_INFINITY, 0);
  readonly #superseding = new LatestOffsets(Number.POSITIVE_INFINITY, 0);
  /** The tombstones that erase their keys, whether or not an erasure has covered them. */
  readonly #deletions = new LatestOffsets(Number.POSITIVE_INFINITY, 0);
  readonly #canceled = new Set<number>();
  readonly #copy: FoundCopy = { originalOffset: 0, start: 0 };
  readonly #key: RecordKey = { start: 0, end: 0, isDeletion: false };

  /** Reads the records that erase others. It skips corrupt records, which the import itself reports. */
  static async read(log: Log, range: ErasingRange): Promise<ErasedKeys> {
    const erased = new ErasedKeys();
    const { state } = range;
    const end = log.nextOffset;
    const deleting = deletingRangeOf(range);
    // The files may also have records that the checkpoint does not know.
    const isPlain = state?.delays.isUnused && erasingRangeOf(state).before === 0;
    const first = isPlain ? (state.deadlines?.firstOffset ?? state.nextOffset) : 0;
    for (let next = Math.max(range.start, first); next < end;) {
      try {
        for await (const { offset, data } of log.scan(toOffset(next))) {
          if (offset >= end) break;
          const record = decodeRecord(data, offset);
          if (record.kind === "record" && !range.isAborted(offset)) {
            if (offset >= range.from) erased.#note(record.body, offset, range);
            erased.#noteEnding(record.body, offset, deleting);
            if (offset < range.decidedEnd) erased.deadlines.note(record.body, offset);
          }
          next = offset + 1;
        }
        break;
      } catch (error) {
        if (!hasReason(error, "STORE_CORRUPT")) throw error;
        next = await range.nextReadable(next + 1, end);
      }
    }
    return erased;
  }

  #note(body: Uint8Array, offset: number, erasure: PendingErasure): void {
    const { before, supersededEnd } = erasure;
    const key = this.#key;
    if (!findKey(body, 0, body.length, key)) return;
    const isCovered = offset < before && !isPostponed(erasure, offset);
    if (key.isDeletion && isCovered && isOfKind(erasure, offset, body))
      this.#tombstones.set(body, key, offset);
    if (offset < supersededEnd) this.#superseding.set(body, key, offset);
  }

  #noteEnding(body: Uint8Array, offset: number, deleting: TombstoneRange): void {
    const [key, copy] = [this.#key, this.#copy];
    if (findCopy(body, 0, body.length, copy)) {
      const isCancellation = copy.start === body.length && copy.dueMs === undefined;
      if (isCancellation) this.#canceled.add(copy.originalOffset);
    } else if (offset < deleting.before && findKey(body, 0, body.length, key) && key.isDeletion) {
      if (isOfKind(deleting, offset, body)) this.#deletions.set(body, key, offset);
    }
  }

  /** Whether the record was canceled, or a deletion of its key follows it. */
  drops(body: Uint8Array, offset: number): boolean {
    const key = this.#key;
    if (this.#canceled.has(offset)) return true;
    return findKey(body, 0, body.length, key) && this.#deletions.get(body, key) > offset;
  }

  erases(body: Uint8Array, offset: number): boolean {
    const key = this.#key;
    if (!findKey(body, 0, body.length, key)) return false;
    if (this.#tombstones.get(body, key) > offset) return true;
    return !key.isDeletion && this.#superseding.get(body, key) > offset;
  }
}
