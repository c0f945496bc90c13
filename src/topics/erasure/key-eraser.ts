// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { hasReason } from "../../base/errors.ts";
import { firstNotBefore } from "../../base/search.ts";
import { KIB, MIB } from "../../base/units.ts";
import { NOT_COMPACTED, type SegmentInfo } from "../../storage/log-types.ts";
import type { KeyRange } from "../../storage/sorted-runs/run-format.ts";
import { type CompactionHost, hasGap, readPiece, repairing } from "../cleanup/compactor.ts";
import { LatestOffsets } from "../cleanup/latest-offsets.ts";
import { copiesOf, recordsOfKey } from "../keys/key-format.ts";
import type { KeyIndex } from "../keys/key-index.ts";
import { ALWAYS_WAIT, UNKNOWN } from "../keys/key-query.ts";
import type { Tombstones } from "../keys/tombstones.ts";
import type { StoredPartition } from "../reading/reader.ts";
import type { RecordKey } from "../records/key-hash.ts";
import { findErasable, type KeyErasure, repeatedFrom } from "../state/erasure-point.ts";
import { ExactRanges } from "../transactions/ranges.ts";
import type { DeletedKeys } from "./erased-filter.ts";
import type { SupersededRecords } from "./superseded-records.ts";

/** Tombstones that are listed at once. */
const LISTED_MAX = 1_000;

/** A search of the key index, or a read of a single record, costs about as much as a scan of so many bytes. */
const SEARCH_BYTES = 16 * KIB;

/** If the key index lists more records than this for the deleted keys, the topic is scanned. */
const CANDIDATES_MAX = 65_536;

/** An erasure closes the open segment if that has erased records. It joins it to its predecessor up to this size. */
const JOINED_BYTES_MAX = MIB;

/** The deleted keys of one pass over the files. */
interface Pass extends DeletedKeys {
  /** The offsets that may have records of these keys, ascending. Undefined means all. */
  readonly candidates: Float64Array | undefined;
  /** See `SupersededRecords.endOffset`. */
  readonly supersededEnd: number;
}

/** Gets the offsets of erased records that are delayed and not due yet. */
type OnWaiting = (offsets: readonly number[]) => Promise<void>;

interface EraserOptions {
  readonly keys: KeyIndex;
  readonly tombstones: Tombstones;
  readonly superseded: SupersededRecords;
  /** False while the files may not change, since they are ahead of the state. */
  readonly mayReplace: () => boolean;
}

/** Removes the records that the topic has erased from the files of one replica. See `state/erasure-point.ts`. */
export class KeyEraser {
  /** Those of the pass that is running. */
  deletedKeys: DeletedKeys | undefined;
  readonly #topic: StoredPartition;
  readonly #options: EraserOptions;

  constructor(topic: StoredPartition, options: EraserOptions) {
    this.#topic = topic;
    this.#options = options;
  }

  get #doneOffset(): number {
    return this.#topic.log.compacted?.keysErasedOffset ?? 0;
  }

  get isDue(): boolean {
    return this.#doneOffset < this.#topic.state.keyErasure.endOffset && this.#options.mayReplace();
  }

  /** Must be called when the state has replaced the erasure `last`, because some work may have to be repeated. */
  followErasure(last: KeyErasure): void {
    const { log, state } = this.#topic;
    const keysErasedOffset = repeatedFrom(last, state.keyErasure);
    if (keysErasedOffset < this.#doneOffset)
      log.compacted = { ...(log.compacted ?? NOT_COMPACTED), keysErasedOffset };
  }

  /**
   * Does all that is due.
   * @throws as `Compactor.run`
   */
  async run(host: CompactionHost, onWaiting: OnWaiting): Promise<void> {
    const { log, state } = this.#topic;
    if (this.isDue && hasGap(log.segments())) await host.save();
    // The key index may lack the records that a repair has brought back.
    let mayUseIndex = log.compacted?.keysErasedOffset !== 0;
    while (this.isDue) {
      const point = state.keyErasure;
      const { endOffset, recordsEnd: erasedEnd } = point;
      log.repairedFrom = Number.POSITIVE_INFINITY;
      const pass = await this.#collect(point, mayUseIndex, host);
      const recordsEnd = Math.max(erasedEnd, pass.supersededEnd);
      this.deletedKeys = pass;
      try {
        for (let next: number = log.firstOffset; next < recordsEnd;) {
          const segment = log.segments().find(({ nextOffset }) => nextOffset > next);
          if (segment === undefined) break;
          const end = Math.min(segment.nextOffset, recordsEnd);
          await this.#erase(segment, end, pass, host, onWaiting);
          next = segment.nextOffset;
        }
      } finally {
        this.deletedKeys = undefined;
      }
      const isRepaired = log.repairedFrom !== Number.POSITIVE_INFINITY;
      const keysErasedOffset = isRepaired
        ? 0
        : Math.min(pass.endOffset, repeatedFrom(point, state.keyErasure));
      log.compacted = { ...(log.compacted ?? NOT_COMPACTED), keysErasedOffset };
      await host.save();
      mayUseIndex &&= !isRepaired && pass.endOffset === endOffset;
    }
  }

  /** Reads as many of the next tombstones as fit into memory. */
  async #collect(point: KeyErasure, mayUseIndex: boolean, host: CompactionHost): Promise<Pass> {
    const { endOffset: end, markedFrom, postponed } = point;
    const { tombstones } = this.#options;
    const deleted = new LatestOffsets(host.keyBytesMax, host.seed);
    const firstOffset = this.#doneOffset;
    let [from, count] = [firstOffset, 0];
    while (from < end && !deleted.isFull) {
      let offsets = await tombstones.list(
        { from, before: end, markedFrom, postponed },
        LISTED_MAX,
        ALWAYS_WAIT,
      );
      if (offsets === UNKNOWN || offsets.length === 0) from = end;
      else
        while (offsets.length > 0 && !deleted.isFull) {
          const keys = await tombstones.firstKeysAt(offsets, markedFrom);
          let keyBytes = 0;
          for (const [at, key] of keys.entries()) {
            if (deleted.isFull) break;
            const offset = offsets[at]!;
            if (key) deleted.set(key, { start: 0, end: key.length, isDeletion: true }, offset);
            [from, count, keyBytes] = [offset + 1, count + 1, keyBytes + (key?.length ?? 0)];
          }
          await host.pace(keyBytes);
          offsets = offsets.slice(keys.length);
        }
    }
    const supersededEnd = this.#options.superseded.endOffset;
    const isFew = count <= LISTED_MAX && count * SEARCH_BYTES < this.#topic.log.diskBytes;
    let candidates: Float64Array | undefined;
    if (supersededEnd === 0 && count === 0) candidates = new Float64Array(0);
    else if (supersededEnd === 0 && mayUseIndex && isFew)
      candidates = await this.#findCandidates(deleted);
    return { deleted, firstOffset, endOffset: from, point, candidates, supersededEnd };
  }

  /** @returns undefined if a scan costs less, or the key index is incomplete */
  async #findCandidates(deleted: LatestOffsets): Promise<Float64Array | undefined> {
    const { log, state } = this.#topic;
    const { keys } = this.#options;
    // The index cannot lead to the copy of a delayed record whose original was trimmed.
    const mayMissCopies = state.startOffset > 0 && state.delays.copies.end > state.startOffset;
    if (!keys.isKept || keys.isBehind || mayMissCopies) return undefined;
    const searches: { range: KeyRange; from: number; before: number; isOfKey: boolean }[] = [];
    deleted.forEach((bytes, { start, end }, before) => {
      searches.push({
        range: recordsOfKey(bytes.subarray(start, end)),
        from: 0,
        before,
        isOfKey: true,
      });
    });
    const countMax = Math.min(CANDIDATES_MAX, log.diskBytes / SEARCH_BYTES);
    const found: number[] = [];
    // The index leaves aborted records out.
    for (const [first, end] of state.transactions.aborted.between(state.startOffset))
      for (let offset = first; offset < end; offset += 1)
        if (found.push(offset) > countMax) return undefined;
    for (const { range, from, before, isOfKey } of searches) {
      for (let at = Math.max(from, state.startOffset); at < before;) {
        const query = { from: at, before, newestFirst: false, max: LISTED_MAX };
        const { offsets, resumeOffset, indexing } = await keys.find(range, query);
        if (found.push(...offsets) > countMax) return undefined;
        // The index lists the copy of a delayed record under the offset of its original.
        const { end } = state.delays.copies;
        for (const offset of isOfKey ? offsets : [])
          if (offset < end)
            searches.push({
              range: copiesOf(offset),
              from: offset,
              before: end,
              isOfKey: false,
            });
        await indexing;
        at = Math.max(resumeOffset, state.startOffset);
      }
    }
    return Float64Array.from(found).sort();
  }

  async #erase(
    segment: SegmentInfo,
    end: number,
    pass: Pass,
    host: CompactionHost,
    onWaiting: OnWaiting,
  ): Promise<void> {
    const { log, state } = this.#topic;
    try {
      const erased = await this.#findErased(segment.base, end, pass, host);
      if (erased.rangeCount === 0) return;
      await host.withRoom(() => this.#rewrite(segment.base, erased, host));
      for (let next = erased.nextFrom(state.delays.waiting.oldestOffset); next < end;) {
        const waiting: number[] = [];
        for (; next < end && waiting.length < LISTED_MAX; next = erased.nextFrom(next + 1))
          if (state.delays.waiting.has(next)) waiting.push(next);
        if (waiting.length > 0) await onWaiting(waiting);
      }
    } catch (error) {
      // Retention has deleted the segment.
      const isGone = hasReason(error, "DRAINING") || hasReason(error, "OFFSET_OUT_OF_RANGE");
      if (!isGone || segment.base >= log.firstOffset) throw error;
    }
  }

  async #findErased(first: number, end: number, pass: Pass, host: CompactionHost) {
    const { candidates, deleted } = pass;
    const erased = new ExactRanges();
    const key: RecordKey = { start: 0, end: 0, isDeletion: false };
    for (let next = first; next < end;) {
      let readEnd = end;
      // The index does not list the trimmed records that a file still has.
      if (candidates !== undefined && next >= this.#topic.state.startOffset) {
        next =
          candidates[firstNotBefore(0, candidates.length, (at) => candidates[at]! < next)] ?? end;
        if (next >= end) break;
        readEnd = next + 1;
      }
      const run = await readPiece(this.#topic, next, readEnd);
      const { bytes, starts, ends, offsets } = run;
      const superseded = await this.#options.superseded.among(run, pass.supersededEnd);
      for (let at = 0; at < run.count && offsets[at]! < readEnd; at += 1) {
        const after = findErasable(bytes, starts[at]!, ends[at]!, offsets[at]!, key);
        const isDeleted = after < pass.endOffset && deleted.get(bytes, key) > after;
        if (isDeleted || superseded.has(offsets[at]!)) erased.push(offsets[at]!, offsets[at]! + 1);
      }
      await host.pace(run.endAt);
      next = Math.min(run.resumeOffset, readEnd);
    }
    return erased;
  }

  async #rewrite(base: number, erased: ExactRanges, host: CompactionHost): Promise<void> {
    const { log, state } = this.#topic;
    const wasOpen = log.segments().at(-1)?.base === base;
    if (wasOpen) log.roll();
    const segments = log.segments();
    const at = segments.findIndex((one) => one.base === base);
    const [previous, segment] = [segments[at - 1], segments[at]];
    if (segment === undefined) return;
    // Otherwise frequent erasures would leave ever more small segments.
    const joins =
      wasOpen &&
      previous?.generation !== undefined &&
      previous.storeBytes + segment.storeBytes <= Math.min(JOINED_BYTES_MAX, host.segmentBytesMax);
    const rewriting = {
      isRemoved: (offset: number) => erased.has(offset),
      compresses: state.settings.compression === 1,
      pace: (bytes: number) => host.pace(bytes),
      mayReplace: this.#options.mayReplace,
    };
    const first = joins ? previous.base : segment.base;
    await repairing(this.#topic, () => log.rewrite(first, segment.nextOffset, rewriting));
    await host.save();
  }
}
