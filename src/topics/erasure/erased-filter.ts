// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import type { Log } from "../../storage/log.ts";
import type { LatestOffsets } from "../cleanup/latest-offsets.ts";
import { ALWAYS_WAIT, NEVER_WAIT, type WaitForIndex } from "../keys/key-query.ts";
import type { Tombstones } from "../keys/tombstones.ts";
import type { ErasedRecords } from "../reading/reader.ts";
import type { RecordKey } from "../records/key-hash.ts";
import type { ReadLimits, RecordRun } from "../records/reads.ts";
import { emptyRun, HIDDEN, without } from "../records/runs.ts";
import {
  erasedRangeOf,
  findErasable,
  type KeyErasure,
  NOT_ERASABLE,
  repeatedFrom,
} from "../state/erasure-point.ts";
import type { PartitionState } from "../state/partition-state.ts";
import type { SupersededRecords } from "./superseded-records.ts";

/** A filtered read has at most so many records, because each costs a search that may need no I/O. */
const RECORDS_MAX = 8_192;

/** The keys of the tombstones in [firstOffset, endOffset). */
export interface DeletedKeys {
  /** The offset of the last tombstone of each key. */
  readonly deleted: LatestOffsets;
  readonly firstOffset: number;
  readonly endOffset: number;
  /** The erasure that has selected the tombstones. */
  readonly point: KeyErasure;
}

/** Where a replica finds its tombstones. */
interface TombstoneSources {
  readonly tombstones: Tombstones;
  readonly superseded: SupersededRecords;
  readonly keyEraser: { readonly deletedKeys: DeletedKeys | undefined };
}

/**
 * Finds the erased records among those that were read. It looks their keys up in the table that the eraser holds, and in the key
 * index for the tombstones that the table does not cover.
 */
export class ErasedFilter implements ErasedRecords {
  readonly #log: Pick<Log, "compacted">;
  readonly #state: PartitionState;
  readonly #sources: TombstoneSources;

  constructor(log: Pick<Log, "compacted">, state: PartitionState, sources: TombstoneSources) {
    this.#log = log;
    this.#state = state;
    this.#sources = sources;
  }

  /** The files lack what the tombstones below this offset erase. It falls when a repair copies records from a peer. */
  get #doneOffset(): number {
    return this.#log.compacted?.keysErasedOffset ?? 0;
  }

  /** Whether the files may have erased records. */
  get isActive(): boolean {
    return this.#doneOffset < this.#state.keyErasure.endOffset;
  }

  covers(offset: number): boolean {
    return offset < this.#state.keyErasure.recordsEnd && this.isActive;
  }

  async read(
    offset: number,
    limits: ReadLimits,
    read: (limits: ReadLimits) => Promise<RecordRun>,
  ): Promise<RecordRun> {
    // The read may still get the old files if they are replaced meanwhile.
    const doneOffset = this.#doneOffset;
    const { superseded } = this.#sources;
    const supersededEnd = superseded.endOffset;
    const isCovered = this.covers(offset);
    if (isCovered && !(await this.#prepare(doneOffset, limits.waiter))) return emptyRun(offset);
    const recordsMax = Math.min(limits.recordsMax, RECORDS_MAX);
    const run = await read(isCovered ? { ...limits, recordsMax } : limits);
    const from = Math.min(doneOffset, this.#doneOffset);
    if (from >= this.#state.keyErasure.endOffset) return run;
    const gone = await superseded.among(run, Math.max(supersededEnd, superseded.endOffset));
    const rest =
      gone.size === 0
        ? run
        : without(run, (_bytes, start, _end, at) => (gone.has(at) ? HIDDEN : start));
    const filtered = await this.#apply(rest, from);
    if (offset >= this.#state.startOffset) return filtered;
    // A trim has passed the read, and may have removed tombstones before they were found. Reading again reports the trim.
    filtered.giveBack?.();
    return await read(limits);
  }

  /** Indexes the tombstones first, because a read must hold no records while it waits for that. */
  #prepare(from: number, waiter: ReadLimits["waiter"]): Promise<boolean> {
    const wait: WaitForIndex =
      waiter === "none"
        ? NEVER_WAIT
        : (indexing) => ALWAYS_WAIT(waiter?.unreserved(indexing) ?? indexing);
    const { tombstones, superseded } = this.#sources;
    const before = Math.max(this.#state.keyErasure.endOffset, superseded.endOffset);
    return tombstones.prepare({ from, before }, wait);
  }

  async #apply(run: RecordRun, from: number): Promise<RecordRun> {
    const { bytes, starts, ends, offsets, count } = run;
    const point = this.#state.keyErasure;
    const { endOffset: before, recordsEnd } = point;
    const key: RecordKey = { start: 0, end: 0, isDeletion: false };
    const keys = { bytes, starts: [] as number[], ends: [] as number[], count: 0 };
    const [afters, places] = [[] as number[], [] as number[]];
    const { deletedKeys } = this.#sources.keyEraser;
    const isUsable =
      deletedKeys &&
      deletedKeys.firstOffset <= from &&
      repeatedFrom(deletedKeys.point, point) >= deletedKeys.endOffset;
    const known = isUsable ? deletedKeys : undefined;
    const unknownFrom = Math.max(from, known?.endOffset ?? 0);
    const isErased = new Uint8Array(count);
    let lowest = before;
    for (let at = 0; at < count && offsets[at]! < recordsEnd; at += 1) {
      const after = findErasable(bytes, starts[at]!, ends[at]!, offsets[at]!, key);
      if (after === NOT_ERASABLE) continue;
      if (known !== undefined && known.deleted.get(bytes, key) > after) isErased[at] = 1;
      else if (unknownFrom < before) {
        keys.starts.push(key.start);
        keys.count = keys.ends.push(key.end);
        afters.push(after);
        places.push(at);
        lowest = Math.min(lowest, after);
      }
    }
    const range = erasedRangeOf(point, Math.max(unknownFrom, lowest + 1));
    const follows = await this.#sources.tombstones.follow(keys, afters, range);
    for (let at = 0; at < follows.length; at += 1) if (follows[at]) isErased[places[at]!] = 1;
    if (!isErased.includes(1)) return run;
    let at = -1;
    return without(run, (_bytes, start) => {
      at += 1;
      return isErased[at] === 1 ? HIDDEN : start;
    });
  }
}
