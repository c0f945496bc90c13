// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import type { Log } from "../../storage/log.ts";
import { ALWAYS_WAIT, NEVER_WAIT, type WaitForIndex } from "../keys/key-query.ts";
import type { Tombstones } from "../keys/tombstones.ts";
import type { ErasedRecords } from "../reading/reader.ts";
import type { RecordKey } from "../records/key-hash.ts";
import type { ReadLimits, RecordRun } from "../records/reads.ts";
import { emptyRun, HIDDEN, packed, select } from "../records/runs.ts";
import { findErasable, NOT_ERASABLE } from "../state/erasure-point.ts";
import type { PartitionState } from "../state/partition-state.ts";

/** A filtered read has at most so many records, because each costs a search that may need no I/O. */
const RECORDS_MAX = 8_192;

/** Finds the erased records among those that were read, by a search for a tombstone of each key. */
export class ErasedFilter implements ErasedRecords {
  readonly #log: Pick<Log, "compacted">;
  readonly #state: PartitionState;
  readonly #tombstones: () => Tombstones;

  constructor(log: Pick<Log, "compacted">, state: PartitionState, tombstones: () => Tombstones) {
    this.#log = log;
    this.#state = state;
    this.#tombstones = tombstones;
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
    const isCovered = this.covers(offset);
    if (isCovered && !(await this.#prepare(doneOffset, limits.waiter))) return emptyRun(offset);
    const recordsMax = Math.min(limits.recordsMax, RECORDS_MAX);
    const run = await read(isCovered ? { ...limits, recordsMax } : limits);
    const from = Math.min(doneOffset, this.#doneOffset);
    if (from >= this.#state.keyErasure.endOffset) return run;
    const filtered = await this.#apply(run, from);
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
    return this.#tombstones().prepare({ from, before: this.#state.keyErasure.endOffset }, wait);
  }

  async #apply(run: RecordRun, from: number): Promise<RecordRun> {
    const { bytes, starts, ends, offsets, count } = run;
    const { endOffset: before, recordsEnd } = this.#state.keyErasure;
    const key: RecordKey = { start: 0, end: 0, isDeletion: false };
    const keys = { bytes, starts: [] as number[], ends: [] as number[], count: 0 };
    const [afters, erasable] = [[] as number[], [] as number[]];
    let lowest = before;
    for (let at = 0; at < count && offsets[at]! < recordsEnd; at += 1) {
      const after = findErasable(bytes, starts[at]!, ends[at]!, offsets[at]!, key);
      if (after === NOT_ERASABLE) continue;
      keys.starts.push(key.start);
      keys.count = keys.ends.push(key.end);
      afters.push(after);
      erasable.push(offsets[at]!);
      lowest = Math.min(lowest, after);
    }
    const range = { from: Math.max(from, lowest + 1), before };
    const isErased = await this.#tombstones().follow(keys, afters, range);
    if (!isErased.includes(true)) return run;
    let next = 0;
    const view = select(run, (_bytes, start, _end, offset) => {
      if (offset !== erasable[next]) return start;
      next += 1;
      return isErased[next - 1] ? HIDDEN : start;
    });
    // Budgets count only the visible records, so the run must hold no others.
    const copy = { ...packed(view), isOwn: false, giveBack: undefined };
    run.giveBack?.();
    return copy;
  }
}
