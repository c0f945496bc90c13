import { elementAt } from "../../base/errors.ts";
import { firstNotBefore } from "../../base/search.ts";
import { KIB, toOffset } from "../../base/units.ts";
import { type FoundKept, findKept } from "../delays/copies.ts";
import type { KeptRun } from "../delays/kept-jobs.ts";
import type { ReadLimits, RecordRun, ScatteredLimits, ScatteredRecords } from "../records/reads.ts";
import { emptyRun, HIDDEN, select } from "../records/runs.ts";
import type { PartitionState } from "../state/partition-state.ts";
import type { PartitionReader } from "./reader.ts";

/** One read normally gets all copies of a run. */
const READ_BYTES_MAX = 128 * KIB;

/** Shared by all calls, which are synchronous. */
const found: FoundKept = { jobOffset: 0, distance: 0, appendTimeUs: 0, start: 0 };

/**
 * Reads as a `PartitionReader` does, and also the kept jobs below the topic's first offset. Those come with their own
 * offsets and append times. A read that a trim overtakes continues in the copies.
 */
export class JobReader {
  readonly #state: PartitionState;
  readonly #reader: PartitionReader;
  readonly #copies: PartitionReader;

  /** @param copies reads the kept copies, which can follow an open transaction */
  constructor(state: PartitionState, reader: PartitionReader, copies: PartitionReader) {
    this.#state = state;
    this.#reader = reader;
    this.#copies = copies;
  }

  /** No job below this offset can be read. */
  get firstOffset(): number {
    return Math.min(this.#state.startOffset, this.#state.kept.firstOffset);
  }

  /** Whether a job at this offset can only be a kept one. */
  #isKept(offset: number): boolean {
    return offset < this.#state.startOffset && offset >= this.firstOffset;
  }

  readEntry(offset: number): RecordRun | undefined {
    return this.#reader.readEntry(offset);
  }

  readTail(offset: number, limits: ReadLimits): RecordRun | undefined {
    return this.#reader.readTail(offset, limits);
  }

  async readRun(offset: number, limits: ReadLimits): Promise<RecordRun> {
    try {
      if (!this.#isKept(offset)) return await this.#reader.readRun(offset, limits);
    } catch (error) {
      if (!this.#isKept(offset)) throw error;
    }
    return await this.#readCopies(offset, limits);
  }

  /** As {@link readRun}; undefined when `offset` is below {@link firstOffset}. */
  async readKept(offset: number, limits: ReadLimits): Promise<RecordRun | undefined> {
    try {
      return await this.readRun(offset, limits);
    } catch (error) {
      if (offset < this.firstOffset) return undefined;
      throw error;
    }
  }

  /** @param offsets rising */
  async readScattered(
    offsets: readonly number[],
    limits: ScatteredLimits,
  ): Promise<ScatteredRecords> {
    const first = elementAt(offsets, 0);
    try {
      if (!this.#isKept(first)) return await this.#reader.readScattered(offsets, limits);
    } catch (error) {
      if (!this.#isKept(first)) throw error;
    }
    const all = await this.readRun(first, { ...limits, recordsMax: Number.MAX_SAFE_INTEGER });
    const isDone = (at: number) => elementAt(offsets, at) < all.resumeOffset;
    const doneCount = firstNotBefore(0, offsets.length, isDone);
    const wanted = new Set(offsets.slice(0, doneCount));
    const run = select(all, (_bytes, start, _end, offset) => (wanted.has(offset) ? start : HIDDEN));
    return { run, doneCount };
  }

  /** As `PartitionReader.appendTimeAt`. Without a kept job at `offset`, it is the time of the next job. */
  async appendTimeAt(offset: number): Promise<number> {
    for (let next = offset; ;) {
      if (!this.#isKept(next)) {
        const timeUs = await this.#reader.appendTimeAt(toOffset(next));
        if (!this.#isKept(next)) return timeUs;
      }
      const run = await this.readKept(next, { recordsMax: 1, bytesMax: KIB });
      if (run === undefined || run.count > 0) return run?.appendTimesUs[0] ?? 0;
      if (run.resumeOffset >= this.#state.nextOffset) return 0;
      next = run.resumeOffset;
    }
  }

  async #readCopies(offset: number, limits: ReadLimits): Promise<RecordRun> {
    const { kept, startOffset } = this.#state;
    const end = Math.min(startOffset, limits.endOffset ?? startOffset);
    const run = kept.runFrom(offset);
    if (run === undefined || run.from >= end) return emptyRun(Math.max(offset, end));
    const [from, runEnd] = [Math.max(offset, run.from), Math.min(end, run.end)];
    const { waiter } = limits;
    const endOffset = run.copyOffset + run.count;
    for (let next = Math.max(run.copyOffset, startOffset); next < endOffset;) {
      const ofCopies = { recordsMax: run.count, bytesMax: READ_BYTES_MAX, endOffset, waiter };
      const copies = await this.#copies.readKept(next, ofCopies);
      // A trim has passed these copies, so the jobs have newer ones, or are gone.
      if (copies === undefined) return await this.readRun(offset, limits);
      // The waiter does not wait for an index or a repair.
      if (copies.resumeOffset <= next) return emptyRun(offset);
      next = copies.resumeOffset;
      const jobs = jobsIn(copies, { from, end: runEnd }, limits.recordsMax);
      if (jobs.count === 0) continue;
      const isWhole = next >= endOffset && jobs.count < limits.recordsMax;
      const resumeOffset = isWhole ? runEnd : elementAt(jobs.offsets, jobs.count - 1) + 1;
      return { ...jobs, resumeOffset, decoded: undefined };
    }
    return emptyRun(runEnd);
  }
}

/** Returns the first jobs in a range whose copies are in `copies`. */
function jobsIn(
  copies: RecordRun,
  { from, end: endOffset }: Pick<KeptRun, "from" | "end">,
  countMax: number,
): RecordRun {
  const [offsets, timesUs] = [[] as number[], [] as number[]];
  const jobs = select(copies, (bytes, start, end) => {
    if (offsets.length >= countMax || !findKept(bytes, start, end, found)) return HIDDEN;
    if (found.jobOffset < from || found.jobOffset >= endOffset) return HIDDEN;
    offsets.push(found.jobOffset);
    timesUs.push(found.appendTimeUs);
    return found.start;
  });
  jobs.offsets.set(offsets);
  jobs.appendTimesUs.set(timesUs);
  return jobs;
}
