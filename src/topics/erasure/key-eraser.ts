// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import type { VisitKey } from "../cleanup/entries.ts";
import { LatestOffsets } from "../cleanup/latest-offsets.ts";
import { type Pass, type Piece, QUICK_RECORDS_MAX, type Range } from "../cleanup/pass.ts";
import { noteProgress } from "../cleanup/progress.ts";
import type { Rule, Sweep } from "../cleanup/rule.ts";
import { type SpilledKeys, spillKeys } from "../cleanup/spilled-keys.ts";
import type { KeyIndex } from "../keys/key-index.ts";
import { ALWAYS_WAIT, UNKNOWN } from "../keys/key-query.ts";
import type { Tombstones } from "../keys/tombstones.ts";
import type { StoredPartition } from "../reading/reader.ts";
import type { RecordKey } from "../records/key-hash.ts";
import {
  erasedRangeOf,
  findErasable,
  type KeyErasure,
  repeatedFrom,
} from "../state/erasure-point.ts";
import { ExactRanges, unionOf } from "../transactions/ranges.ts";
import type { DeletedKeys } from "./erased-filter.ts";
import { findCandidates, SEARCH_BYTES } from "./key-candidates.ts";
import { KeyFilter } from "./key-filter.ts";
import type { SupersededRecords } from "./superseded-records.ts";

/** Tombstones that are listed at once. A quick pass takes no more. */
const LISTED_MAX = 1_000;

/** The part of the memory for keys that holds offsets, and the memory of an offset while the key index is searched. */
const OFFSETS_PART = 1 / 4;
const CANDIDATE_BYTES = 24;

/** The part of that memory which rules out the records of other keys while they are spilled. */
const FILTER_PART = 1 / 4;

/** The erased records for the tombstones below `endOffset`. */
interface Found extends Pick<Sweep, "end" | "find"> {
  readonly endOffset: number;
}

/** Collects deleted keys. */
interface KeyTable {
  readonly add: VisitKey;
  isFull?(): boolean;
  flush?(): Promise<void>;
}

/** Looks at a record. @param after see `findErasable` @returns whether it is known to be erased */
type JudgeRecord = (bytes: Uint8Array, key: RecordKey, offset: number, after: number) => boolean;

/** The members of a replica that the erasure uses. */
interface Sources {
  readonly keys: KeyIndex;
  readonly tombstones: Tombstones;
  readonly superseded: SupersededRecords;
  /** The files have no aborted record, or no trimmed one, below these offsets. */
  readonly abortedEraser: { readonly savedEnd: number };
  readonly trimmedEraser: { readonly savedEnd: number };
}

/**
 * The rule that erases the records of deleted keys: see `state/erasure-point.ts`. Keys that do not fit into memory are spilled
 * to disk. Only when that has no room, each pass takes as many as fit.
 */
export class KeyEraser implements Rule {
  readonly canBeQuick = true;
  /** Those of the pass that is running. */
  deletedKeys: DeletedKeys | undefined;
  readonly #topic: StoredPartition;
  readonly #sources: Sources;
  /** The key index may lack the records that a repair has brought back. */
  #mustScan = false;
  /** The erasure for which a quick pass was not enough. */
  #slowPoint: KeyErasure | undefined;

  constructor(topic: StoredPartition, sources: Sources) {
    this.#topic = topic;
    this.#sources = sources;
  }

  get #doneOffset(): number {
    return this.#topic.log.compacted?.keysErasedOffset ?? 0;
  }

  set #doneOffset(keysErasedOffset: number) {
    noteProgress(this.#topic.log, { keysErasedOffset });
  }

  get isDue(): boolean {
    return this.#doneOffset < this.#topic.state.keyErasure.endOffset;
  }

  /** Must be called when the state has replaced the erasure `last`, because some work may have to be repeated. */
  followErasure(last: KeyErasure): void {
    const from = repeatedFrom(last, this.#topic.state.keyErasure);
    if (from < this.#doneOffset) this.#doneOffset = from;
  }

  async begin(pass: Pass): Promise<Sweep | undefined> {
    const { log, state } = this.#topic;
    const { keys } = this.#sources;
    const point = state.keyErasure;
    if (pass.isQuick && (point === this.#slowPoint || keys.isFarBehind)) return undefined;
    this.#mustScan ||= log.compacted?.keysErasedOffset === 0;
    keys.followState();
    let found = await this.#inMemory(point, pass);
    if (!pass.isQuick) {
      found ??= await this.#onDisk(point, pass);
      found ??= await this.#inMemory(point, pass, true);
    }
    if (found === undefined) {
      this.#slowPoint = point;
      return undefined;
    }
    return {
      ...found,
      removed: (offsets) => this.#cancelWaiting(offsets, pass),
      finish: () => {
        const isRepaired = log.repairedFrom !== Number.POSITIVE_INFINITY;
        const repeated = isRepaired ? 0 : repeatedFrom(point, state.keyErasure);
        this.#doneOffset = Math.min(found.endOffset, repeated);
        this.#mustScan &&= this.#doneOffset < point.endOffset;
      },
      saved: () => void keys.followState(),
    };
  }

  /** @returns undefined if a quick pass would need a scan, or if not all keys fit and it may not take a part of them */
  async #inMemory(point: KeyErasure, pass: Pass, takesPart = false): Promise<Found | undefined> {
    const firstOffset = this.#doneOffset;
    const deleted = new LatestOffsets((1 - OFFSETS_PART) * pass.keyBytesMax, pass.host.seed);
    const endOffset = await this.#readTombstones(point, firstOffset, pass, {
      add: (bytes, key, offset) => deleted.set(bytes, key, offset),
      isFull: () => deleted.isFull || (pass.isQuick && deleted.count > LISTED_MAX),
    });
    const isWhole = endOffset >= point.endOffset;
    if (!isWhole && !takesPart) return undefined;
    const supersededEnd = this.#sources.superseded.endOffset;
    const candidates = supersededEnd === 0 ? await this.#candidatesOf(deleted, pass) : undefined;
    if (pass.isQuick && candidates === undefined) return undefined;
    // The other rules keep a minimum, so that they advance.
    pass.keyBytesMax = Math.max(pass.keyBytesMax - deleted.usedBytes, pass.keyBytesMax / 4);
    this.deletedKeys = { deleted, firstOffset, endOffset, point };
    pass.onEnd.push(() => {
      this.deletedKeys = undefined;
    });
    // Only the copies of delayed records can follow their tombstones.
    const hasCopies = this.#topic.state.delays.copies.end > 0;
    const end = Math.max(hasCopies || isWhole ? point.recordsEnd : endOffset, supersededEnd);
    const isDeleted: JudgeRecord = (bytes, key, _offset, after) =>
      after < endOffset && deleted.get(bytes, key) > after;
    const find: Sweep["find"] = async (visit) => {
      const range: Range = [visit.first, Math.min(visit.end, end)];
      const erased = new ExactRanges();
      const remove = (offset: number) => erased.push(offset, offset + 1);
      for (const read of candidates?.between(...range) ?? [range])
        for await (const piece of pass.pieces(read))
          await this.#judge(piece, supersededEnd, isDeleted, remove);
      return erased;
    };
    return { endOffset, end, find };
  }

  /**
   * Reads the topic once, and compares the keys in a spill file. That has little more than the erased records.
   * @returns undefined when the disk has run out of room
   */
  async #onDisk(point: KeyErasure, pass: Pass): Promise<Found | undefined> {
    const supersededEnd = this.#sources.superseded.endOffset;
    const { endOffset } = point;
    const end = Math.max(point.recordsEnd, supersededEnd);
    const addAll = async (keys: SpilledKeys) => {
      const filter = new KeyFilter(FILTER_PART * pass.keyBytesMax, pass.host.seed);
      // These need no second entry.
      const added = new ExactRanges();
      const add: VisitKey = (bytes, key, offset) => {
        keys.add(bytes, key, offset);
        filter.add(bytes, key);
        if (added.memoryBytes < OFFSETS_PART * pass.keyBytesMax) added.push(offset, offset + 1);
      };
      await this.#readTombstones(point, this.#doneOffset, pass, { add, flush: keys.flush });
      const spill: JudgeRecord = (bytes, key, offset, after) => {
        if (after < endOffset && !added.has(offset) && filter.mayHave(bytes, key))
          keys.addVictim(bytes, key, offset, after);
        return false;
      };
      for await (const piece of pass.pieces([0, end])) {
        await this.#judge(piece, supersededEnd, spill, keys.remove);
        await keys.flush();
      }
    };
    const bases = this.#topic.log.segments().map(({ base }) => base);
    const keys = await spillKeys(pass, { bases, tombstonesEnd: 0, keepsTombstones: false }, addAll);
    return keys && { endOffset, end, find: (visit) => keys.removedIn(visit.first, visit.end) };
  }

  /** Passes the keys of the tombstones from `firstOffset` on to `table`, in order. @returns the offset at which it has stopped */
  async #readTombstones(point: KeyErasure, firstOffset: number, pass: Pass, table: KeyTable) {
    const { tombstones } = this.#sources;
    let from = firstOffset;
    while (from < point.endOffset && !table.isFull?.()) {
      let offsets = await tombstones.list(erasedRangeOf(point, from), LISTED_MAX, ALWAYS_WAIT);
      if (offsets === UNKNOWN || offsets.length === 0) return point.endOffset;
      while (offsets.length > 0 && !table.isFull?.()) {
        const keys = await tombstones.firstKeysAt(offsets, point);
        let keyBytes = 0;
        for (const [at, key] of keys.entries()) {
          if (table.isFull?.()) break;
          const offset = offsets[at]!;
          if (key) table.add(key, { start: 0, end: key.length, isDeletion: true }, offset);
          [from, keyBytes] = [offset + 1, keyBytes + (key?.length ?? 0)];
        }
        await table.flush?.();
        await pass.host.pace(keyBytes);
        offsets = offsets.slice(keys.length);
      }
    }
    return from;
  }

  /** @returns undefined if a scan costs less, or the key index cannot find all records */
  async #candidatesOf(deleted: LatestOffsets, pass: Pass): Promise<ExactRanges | undefined> {
    const { log, state } = this.#topic;
    const { keys, abortedEraser, trimmedEraser } = this.#sources;
    if (deleted.count === 0) return new ExactRanges();
    const countMax = Math.min(
      log.decodedBytes / SEARCH_BYTES - deleted.count,
      pass.isQuick ? QUICK_RECORDS_MAX : (OFFSETS_PART * pass.keyBytesMax) / CANDIDATE_BYTES,
    );
    if (this.#mustScan || countMax <= 0) return undefined;
    const listed = await findCandidates({ keys, state }, deleted, countMax, pass);
    if (listed === undefined) return undefined;
    const unlisted = new ExactRanges();
    const { startOffset, transactions } = state;
    if (trimmedEraser.savedEnd < startOffset) unlisted.push(trimmedEraser.savedEnd, startOffset);
    for (const range of transactions.aborted.between(Math.max(startOffset, abortedEraser.savedEnd)))
      unlisted.push(...range);
    const all = unionOf(listed, unlisted);
    return all.rangeCount <= countMax ? all : undefined;
  }

  /** Calls `remove` with the offsets of the superseded records, and of those that `isErased` selects. */
  async #judge(
    piece: Piece,
    supersededEnd: number,
    isErased: JudgeRecord,
    remove: (offset: number) => void,
  ): Promise<void> {
    const { bytes, starts, ends, offsets, count } = piece;
    const superseded = await this.#sources.superseded.among(piece, supersededEnd);
    const key: RecordKey = { start: 0, end: 0, isDeletion: false };
    for (let at = 0; at < count; at += 1) {
      const offset = offsets[at]!;
      const after = findErasable(bytes, starts[at]!, ends[at]!, offset, key);
      if (superseded.has(offset) || isErased(bytes, key, offset, after)) remove(offset);
    }
  }

  /** Without this, erased records would count as delayed until they are due, and be canceled then. */
  async #cancelWaiting(erased: ExactRanges, pass: Pass): Promise<void> {
    const { state } = this.#topic;
    for (let next = erased.nextFrom(state.delays.waiting.oldestOffset); next < erased.end;) {
      const waiting: number[] = [];
      for (; next < erased.end && waiting.length < LISTED_MAX; next = erased.nextFrom(next + 1))
        if (state.delays.waiting.has(next)) waiting.push(next);
      if (waiting.length > 0) await pass.host.cancelDelayed(waiting);
    }
  }
}
