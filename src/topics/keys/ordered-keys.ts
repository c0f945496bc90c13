import { elementAt, hasReason } from "../../base/errors.ts";
import type { KeyRange } from "../../storage/sorted-runs/run-format.ts";
import { NONE } from "../../storage/sorted-runs/selection.ts";
import type { PartitionReader } from "../reading/reader.ts";
import type { KeySelector, RecordRun } from "../records/reads.ts";
import { singleRun } from "../records/runs.ts";
import { waitingRangeOf } from "../state/erasure-point.ts";
import type { PartitionState } from "../state/partition-state.ts";
import { findDeleted } from "./deleted-records.ts";
import { INDEXED_KEY_BYTES_MAX, recordsOfKey, recordsOfPrefix, stemOf } from "./key-format.ts";
import type { KeyIndex } from "./key-index.ts";
import { UNKNOWN, type WaitForIndex } from "./key-query.ts";
import { hasKey } from "./keyed-run.ts";
import type { Tombstones } from "./tombstones.ts";

/** The keys of one step. A step takes more keys than its caller wants if the previous ones were deleted. */
const STEP_KEYS_MAX = 1_024;

export interface OrderedQuery extends Pick<KeySelector, "key" | "isPrefix"> {
  /** Only the records below this offset count. No transaction below it may be open. */
  readonly latestBefore: number;
  /** The walk begins at or shortly before this key. */
  readonly after: Uint8Array;
  /** If it is not empty, the walk ends at or shortly after this key. */
  readonly until: Uint8Array;
}

export interface OrderedStep {
  /** The latest record of each key, in no particular order. Deleted keys are left out. */
  readonly records: readonly RecordRun[];
  /** The steps so far have covered all keys up to and including this one. Undefined after the last step. */
  readonly through: Uint8Array | undefined;
}

/** Walks through the keys of a partition in ascending order. */
export interface KeyWalk {
  /**
   * @param bytesMax of the records, unless there is only one
   * @returns UNKNOWN if `wait` has given up
   * @throws STORE_CORRUPT
   */
  next(
    keysMax: number,
    bytesMax: number,
    wait: WaitForIndex,
  ): Promise<OrderedStep | typeof UNKNOWN>;
}

interface WalkedReplica {
  readonly reader: PartitionReader;
  readonly keys: KeyIndex;
  readonly state: PartitionState;
  readonly tombstones: Tombstones;
}

/** A key as the index has it, and the offset of its latest record; {@link NONE} if it has none, or is deleted. */
interface Listed {
  readonly key: KeyRange;
  readonly offset: number;
}

/**
 * See {@link KeyWalk}. It takes the next keys and their last offsets from every part of the index.
 * The index orders long keys only by their first bytes, their *stem*. The keys that share a stem are therefore
 * covered only when the walk has passed all of them.
 */
export class OrderedKeys implements KeyWalk {
  readonly #replica: WalkedReplica;
  readonly #query: OrderedQuery;
  readonly #range: KeyRange;
  /** The last key that has been taken from the index. */
  #last: KeyRange;
  /** The keys up to {@link #last} whose records have not been returned. */
  #waiting: Listed[] = [];
  #isEnded = false;
  #deletedCount = 0;
  /** So many records have fitted into the bytes of a step. */
  #readCountMax = STEP_KEYS_MAX;

  constructor(replica: WalkedReplica, query: OrderedQuery) {
    this.#replica = replica;
    this.#query = query;
    this.#range = query.isPrefix ? recordsOfPrefix(query.key) : recordsOfKey(query.key);
    this.#last = recordsOfKey(query.after.subarray(0, INDEXED_KEY_BYTES_MAX));
    replica.keys.noteRead();
  }

  async next(keysMax: number, bytesMax: number, wait: WaitForIndex) {
    const { state, tombstones } = this.#replica;
    if (this.#waiting.length === 0 && !(await this.#list(keysMax, wait))) return UNKNOWN;
    // A read must hold no records while it waits for the index.
    const range = waitingRangeOf(state);
    if (range !== undefined && !(await tombstones.prepare(range, wait))) return UNKNOWN;
    const { run, listed } = await this.#read(keysMax, bytesMax);
    const hidden = run && range && (await findDeleted(run, { tombstones, range }));
    const { key, isPrefix = false } = this.#query;
    const records: RecordRun[] = [];
    for (let at = 0; run !== undefined && at < run.count; at += 1) {
      const [start, end] = [elementAt(run.starts, at), elementAt(run.ends, at)];
      if (!hidden?.has(at) && hasKey(run.bytes, start, end, key, isPrefix))
        records.push(singleRun(run, at));
    }
    const isLast = this.#isEnded && this.#waiting.length === 0;
    return { records, through: isLast ? undefined : stemOf(listed.at(-1)?.key ?? this.#last) };
  }

  /** Takes the next keys from the index. @returns false if `wait` has given up */
  async #list(keysMax: number, wait: WaitForIndex): Promise<boolean> {
    const { keys: index, state } = this.#replica;
    const { latestBefore, until } = this.#query;
    const offsets = { from: state.startOffset, before: latestBefore };
    const max = Math.min(STEP_KEYS_MAX, keysMax + this.#deletedCount);
    const found = await index.latestAfter(this.#range, this.#last, max, offsets, wait);
    if (found === UNKNOWN) return false;
    const keys = found.filter(
      ({ key }) => until.length === 0 || Buffer.compare(stemOf(key), until) < 0,
    );
    // A record whose key is unknown may have any key, and supersede any older record.
    const { aborted } = state.transactions;
    const corrupt = index.unindexed.lastBetween(state.startOffset, latestBefore, aborted);
    if (corrupt !== undefined) {
      const repair = index.indexAgain(corrupt.from);
      repair.catch(() => {}); // a walk that waits for it gets the error
      return (await wait(repair)) && (await this.#list(keysMax, wait));
    }
    this.#waiting = keys.map(({ key, value, isMarked }) => ({
      key,
      offset: isMarked ? NONE : value,
    }));
    this.#deletedCount += this.#waiting.filter(({ offset }) => offset === NONE).length;
    this.#last = keys.at(-1)?.key ?? this.#last;
    this.#isEnded = keys.length < max;
    return true;
  }

  #noteRemoved(offsets: readonly number[], run: RecordRun): void {
    const found = new Set(run.offsets.slice(0, run.count));
    this.#replica.keys.noteRemoved(offsets.filter((offset) => !found.has(offset)));
    this.#deletedCount += offsets.length - run.count;
  }

  /** Reads the records of the first waiting keys. Those that have been removed are missing from the run. */
  async #read(keysMax: number, bytesMax: number): Promise<{ run?: RecordRun; listed: Listed[] }> {
    const { reader, state } = this.#replica;
    for (;;) {
      const countMax = Math.min(keysMax + this.#deletedCount, this.#readCountMax);
      const offsets: number[] = [];
      let end = 0;
      for (const { offset } of this.#waiting) {
        const isKept = offset >= state.startOffset;
        if (isKept && offsets.length === countMax) break;
        if (isKept) offsets.push(offset);
        end += 1;
      }
      if (offsets.length === 0) return { listed: this.#waiting.splice(0, end) };
      offsets.sort((one, other) => one - other);
      try {
        const { run, doneCount } = await reader.readScattered(offsets, { bytesMax });
        if (doneCount === offsets.length) {
          if (run.count < doneCount) this.#noteRemoved(offsets, run);
          return { run, listed: this.#waiting.splice(0, end) };
        }
        // The records that were read are not those of the first keys.
        this.#readCountMax = Math.max(1, Math.min(doneCount, offsets.length >> 1));
      } catch (error) {
        const isTrimmed = elementAt(offsets, 0) < state.startOffset;
        if (!isTrimmed || !hasReason(error, "OFFSET_OUT_OF_RANGE")) throw error;
      }
    }
  }
}
