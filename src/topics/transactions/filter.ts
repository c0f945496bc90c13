// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { assert } from "../../base/errors.ts";
import { DECODED_RECORD_BYTES } from "../../storage/batches/stored-batch.ts";
import type { RecordRun } from "../records/reads.ts";
import { HIDDEN, packed, select } from "../records/runs.ts";
import type { ExactRanges } from "./ranges.ts";

/** One read passes at most this many aborted ranges. */
const RANGES_MAX = 2_048;

/** A read ends before a range of this many offsets, because another read costs less than its records do. */
const LONG_RANGE_OFFSETS = 1_024;

/** Readers at the same offset share a run from memory, and must share its view too: see `RecordRun`. */
const sharedViews = new WeakMap<RecordRun, RecordRun>();

/**
 * Removes the aborted records from one read. It copies their ranges before the read begins, because the state may forget
 * them while the read still has the old files open.
 */
export class AbortedFilter {
  /** The read must return nothing from this offset on. */
  readonly endOffset: number;
  readonly #ranges: (readonly [first: number, end: number])[] = [];

  /** The read begins at `from`, which is not aborted. `end` is at most the stable offset. */
  constructor(
    aborted: Pick<ExactRanges, "between">,
    from: number,
    end: number,
    recordsMax: number,
  ) {
    this.endOffset = end;
    for (const range of aborted.between(from, end)) {
      assert(range[0] > from, "A read begins at the aborted offset %s", from);
      const isLast = this.#ranges.push(range) >= Math.min(recordsMax, RANGES_MAX);
      if (!isLast && range[1] - range[0] < LONG_RANGE_OFFSETS) continue;
      this.endOffset = range[0];
      break;
    }
  }

  /** The result also resumes after the aborted records that follow `run`. It replaces `run`, which may be given back. */
  apply(run: RecordRun): RecordRun {
    const last = this.#ranges.findLast(([first]) => first <= run.resumeOffset);
    if (last === undefined) return run;
    const resumeOffset = Math.max(run.resumeOffset, last[1]);
    const shared = sharedViews.get(run);
    if (shared?.resumeOffset === resumeOffset) return shared;
    const view = { ...this.#committedOf(run), resumeOffset };
    if (run.isOwn !== true) sharedViews.set(run, view);
    return view;
  }

  #committedOf(run: RecordRun): RecordRun {
    const ranges = this.#ranges;
    let [at, keptBytes] = [0, 0];
    const view = select(run, (_bytes, start, end, offset) => {
      while (at < ranges.length && ranges[at]![1] <= offset) at += 1;
      if (at < ranges.length && ranges[at]![0] <= offset) return HIDDEN;
      keptBytes += end - start + DECODED_RECORD_BYTES;
      return start;
    });
    if (2 * keptBytes >= run.bytes.buffer.byteLength) return view;
    // A response may hold many runs, and budgets count only their visible records.
    const copy = { ...packed(view), isOwn: false, giveBack: undefined };
    run.giveBack?.();
    return copy;
  }
}
