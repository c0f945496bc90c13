// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { NOT_COMPACTED } from "../../storage/log-types.ts";
import { LatestOffsets } from "../cleanup/latest-offsets.ts";
import { type Pass, QUICK_RECORDS_MAX, type Range } from "../cleanup/pass.ts";
import type { Rule, Sweep } from "../cleanup/rule.ts";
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
import type { SupersededRecords } from "./superseded-records.ts";

/** Tombstones that are listed at once. A quick pass takes no more. */
const LISTED_MAX = 1_000;

/** The part of the memory for keys that holds offsets, and the memory of an offset while the key index is searched. */
const OFFSETS_PART = 1 / 4;
const CANDIDATE_BYTES = 24;

/** As many deleted keys as fit into memory. */
interface Part extends DeletedKeys {
  /** The offsets that may have records of these keys. Undefined means all. */
  readonly candidates: ExactRanges | undefined;
  /** See `SupersededRecords.endOffset`. */
  readonly supersededEnd: number;
}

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
 * The rule that erases the records of deleted keys: see `state/erasure-point.ts`. If the keys do not fit into memory, it first
 * collects the offsets for each part of them, so that the files still change only once.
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
    const { log } = this.#topic;
    log.compacted = { ...(log.compacted ?? NOT_COMPACTED), keysErasedOffset };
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
    let part = await this.#nextPart(point, this.#doneOffset, pass);
    if (pass.isQuick && (part.candidates === undefined || part.endOffset < point.endOffset)) {
      this.#slowPoint = point;
      return undefined;
    }
    let earlier = new ExactRanges();
    while (part.endOffset < point.endOffset) {
      const bytesMax = OFFSETS_PART * pass.keyBytesMax - earlier.memoryBytes;
      const found = await this.#find(part, [0, this.#endOf(part)], pass, bytesMax);
      // With so many offsets, the remaining keys need another pass.
      if (found.memoryBytes > bytesMax) break;
      earlier = unionOf(earlier, found);
      part = await this.#nextPart(point, part.endOffset, pass, part.deleted);
    }
    // The other rules keep a minimum, so that they advance.
    const usedBytes = part.deleted.usedBytes + earlier.memoryBytes;
    pass.keyBytesMax = Math.max(pass.keyBytesMax - usedBytes, pass.keyBytesMax / 4);
    this.deletedKeys = part;
    pass.onEnd.push(() => {
      this.deletedKeys = undefined;
    });
    return {
      end: Math.max(this.#endOf(part), earlier.end),
      find: async ({ first, end }) => {
        const found = await this.#find(part, [first, Math.min(end, this.#endOf(part))], pass);
        return unionOf(found, earlier.slice(first, end));
      },
      removed: (offsets) => this.#cancelWaiting(offsets, pass),
      finish: () => {
        const isRepaired = log.repairedFrom !== Number.POSITIVE_INFINITY;
        const repeated = isRepaired ? 0 : repeatedFrom(point, state.keyErasure);
        this.#doneOffset = Math.min(part.endOffset, repeated);
        this.#mustScan &&= this.#doneOffset < point.endOffset;
      },
      saved: () => void keys.followState(),
    };
  }

  /** No record from this offset on is erased for the part. Only the copies of delayed records can follow their tombstones. */
  #endOf({ point, endOffset, supersededEnd }: Part): number {
    const hasCopies = this.#topic.state.delays.copies.end > 0;
    const isLast = endOffset >= point.endOffset;
    return Math.max(hasCopies || isLast ? point.recordsEnd : endOffset, supersededEnd);
  }

  /** Reads as many of the tombstones from `firstOffset` on as fit into memory. */
  async #nextPart(
    point: KeyErasure,
    firstOffset: number,
    pass: Pass,
    deleted = new LatestOffsets((1 - OFFSETS_PART) * pass.keyBytesMax, pass.host.seed),
  ): Promise<Part> {
    const { endOffset: end } = point;
    const { tombstones, superseded } = this.#sources;
    const isFull = () => deleted.isFull || (pass.isQuick && deleted.count > LISTED_MAX);
    deleted.clear();
    let from = firstOffset;
    while (from < end && !isFull()) {
      let offsets = await tombstones.list(erasedRangeOf(point, from), LISTED_MAX, ALWAYS_WAIT);
      if (offsets === UNKNOWN || offsets.length === 0) from = end;
      else
        while (offsets.length > 0 && !isFull()) {
          const keys = await tombstones.firstKeysAt(offsets, point);
          let keyBytes = 0;
          for (const [at, key] of keys.entries()) {
            if (isFull()) break;
            const offset = offsets[at]!;
            if (key) deleted.set(key, { start: 0, end: key.length, isDeletion: true }, offset);
            [from, keyBytes] = [offset + 1, keyBytes + (key?.length ?? 0)];
          }
          await pass.host.pace(keyBytes);
          offsets = offsets.slice(keys.length);
        }
    }
    const supersededEnd = superseded.endOffset;
    const candidates = supersededEnd === 0 ? await this.#candidatesOf(deleted, pass) : undefined;
    return { deleted, firstOffset, endOffset: from, point, candidates, supersededEnd };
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

  /** The erased records in a range. It ends early when the result takes more memory than `bytesMax`. */
  async #find(part: Part, range: Range, pass: Pass, bytesMax = Number.POSITIVE_INFINITY) {
    const { candidates, deleted, endOffset, supersededEnd } = part;
    const erased = new ExactRanges();
    const key: RecordKey = { start: 0, end: 0, isDeletion: false };
    for (const read of candidates?.between(...range) ?? [range])
      for await (const piece of pass.pieces(read)) {
        const { bytes, starts, ends, offsets, count } = piece;
        const superseded = await this.#sources.superseded.among(piece, supersededEnd);
        for (let at = 0; at < count; at += 1) {
          const offset = offsets[at]!;
          const after = findErasable(bytes, starts[at]!, ends[at]!, offset, key);
          const isDeleted = after < endOffset && deleted.get(bytes, key) > after;
          if (isDeleted || superseded.has(offset)) erased.push(offset, offset + 1);
        }
        if (erased.memoryBytes > bytesMax) return erased;
      }
    return erased;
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
