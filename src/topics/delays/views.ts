// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds
/* The two views of a log with delayed records: readers see the originals, and consumer groups the copies (`copies.ts`). */

import type { ReadLimits, RecordRun, ScatteredLimits, ScatteredRecords } from "../records/reads.ts";
import { HIDDEN, packed, type Select, select } from "../records/runs.ts";
import { withoutStreamRecords } from "../records/stream-records.ts";
import { type FoundCopy, findCopy, isCopy, isKeptCopy, notBeforeOf } from "./copies.ts";
import type { DelayTable } from "./table.ts";

/** Shared by all calls, which are synchronous. */
const found: FoundCopy = { originalOffset: 0, start: 0 };

const forReaders: Select = (bytes, start, end) => (isCopy(bytes, start, end) ? HIDDEN : start);

const forGroups: Select = (bytes, start, end) => {
  if (findCopy(bytes, start, end, found)) return found.start < end ? found.start : HIDDEN;
  const isJob = !isKeptCopy(bytes, start, end) && notBeforeOf(bytes, start, end) === undefined;
  return isJob ? start : HIDDEN;
};

/** Returns stored records as consumer groups see them. */
export function jobsOf(stored: RecordRun): RecordRun {
  return select(withoutStreamRecords(stored), forGroups);
}

/** Readers at the same offset share a run from memory, and must share its view too: see `RecordRun`. */
const sharedViews = new WeakMap<RecordRun, RecordRun>();

/** Returns `run` without copies. If it has only copies, the result also skips those that follow, up to `endOffset`. */
export function withoutCopies(run: RecordRun, delays: DelayTable, endOffset?: number): RecordRun {
  const { copies } = delays;
  if (run.count === 0 || !copies.mayHaveBetween(run.offsets[0]!, run.resumeOffset)) return run;
  const view = sharedViews.get(run) ?? select(run, forReaders);
  if (run.isOwn !== true) sharedViews.set(run, view);
  if (view.count > 0) return view;
  return resumedAt(view, copies.skip(view.resumeOffset), endOffset);
}

/** A replica of a topic, whose reader returns both originals and copies. */
interface StoredLog {
  readonly reader: Pick<GroupReader, "readEntry" | "readTail" | "readRun" | "readScattered">;
  readonly state: { readonly delays: DelayTable; readonly startOffset: number };
}

/** Reads a topic as its consumer groups see it: without originals and the states of streams, and with the record of each copy at the copy's offset. */
export class GroupReader {
  readonly #topic: StoredLog;

  constructor(topic: StoredLog) {
    this.#topic = topic;
  }

  readEntry(offset: number): RecordRun | undefined {
    const run = this.#topic.reader.readEntry(offset);
    return run && this.#view(run);
  }

  readTail(offset: number, limits: ReadLimits): RecordRun | undefined {
    const run = this.#topic.reader.readTail(offset, limits);
    return run && this.#view(run, limits.endOffset);
  }

  readRun(offset: number, limits: ReadLimits): Promise<RecordRun> {
    return this.#topic.reader.readRun(offset, limits).then((run) => {
      return this.#view(run, limits.endOffset);
    });
  }

  /** @param offsets rising */
  async readScattered(
    offsets: readonly number[],
    limits: ScatteredLimits,
  ): Promise<ScatteredRecords> {
    const { run, doneCount } = await this.#topic.reader.readScattered(offsets, limits);
    return { run: this.#view(run, run.resumeOffset), doneCount };
  }

  #view(stored: RecordRun, endOffset?: number): RecordRun {
    const run = withoutStreamRecords(stored);
    const { delays, startOffset } = this.#topic.state;
    const { originals, copies } = delays;
    const [first, end] = [run.offsets[0] ?? 0, run.resumeOffset];
    // These ranges say nothing about the kept jobs below the first offset.
    const isPlain = !originals.mayHaveBetween(first, end) && !copies.mayHaveBetween(first, end);
    if (isPlain && first >= startOffset) return run;
    const view = select(run, forGroups);
    // A delivery keeps its runs in memory, and must not keep the originals between its records.
    const kept = 2 * view.count < run.count ? packed(view) : view;
    return resumedAt(kept, originals.skip(end), endOffset);
  }
}

function resumedAt(run: RecordRun, offset: number, endOffset = offset): RecordRun {
  const resumeOffset = Math.min(offset, endOffset);
  return resumeOffset > run.resumeOffset ? { ...run, resumeOffset } : run;
}
