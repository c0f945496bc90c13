/*
 * Retention passes dead letters, and the jobs that wait for them (ADR 86). Their offsets stay in the state of their
 * consumer groups, and are then below the topic's first offset.
 *
 * | step | file | what happens |
 * | --- | --- | --- |
 * | 1 | `jobs/keeper.ts` | Before retention removes such a record, the leader appends a *kept copy* of it (`delays/copies.ts`). |
 * | 2 | this file | Every replica notes where that copy is. |
 * | 3 | `state/partition-state.ts` | The command `trim-keeping` removes the records, and spares the jobs. |
 * | 4 | `reading/job-reader.ts` | A read of a job below the first offset gets its copy. |
 * | 5 | `jobs/keeper.ts` | When retention reaches the copy of a job that is still unfinished, all of this is repeated. |
 */
import type { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { type Decoded, FLAG, INTEGER, listOf, optional, struct } from "../../base/codec.ts";
import { firstNotBefore } from "../../base/search.ts";
import { type FoundKept, findKept, isCopy } from "./copies.ts";

/** With this many runs, further dead letters hold retention. */
export const RUNS_MAX = 50_000;

/** Consecutive kept copies, whose jobs have rising offsets. */
const RUN = struct({
  /** The run has every kept job in [from, end). Its other copies are outdated. */
  from: INTEGER,
  end: INTEGER,
  /** The offset of the first copy. */
  copyOffset: INTEGER,
  count: INTEGER,
  bytes: INTEGER,
  /** Some job is the copy of a delayed record, so only its record tells its ID. */
  hasDelayed: FLAG,
});

export type KeptRun = Decoded<typeof RUN>;

const TABLE = struct({
  firstOffset: optional(INTEGER),
  trimmedBefore: INTEGER,
  runs: listOf(RUN),
});

/** Shared by all calls, which are synchronous. */
const found: FoundKept = { jobOffset: 0, distance: 0, appendTimeUs: 0, start: 0 };

/**
 * The places of a topic's kept copies: a part of `PartitionState`, and deterministic like it. The runs follow from the
 * records, so a restore builds them with {@link note}.
 */
export class KeptJobs {
  /** The topic has had a kept copy. Older versions would deliver it as a record, and this makes them refuse a backup. */
  isUsed = false;
  #firstOffset: number | undefined;
  #trimmedBefore = 0;
  /** Invariant: the ranges of jobs rise, and do not overlap. */
  #runs: KeptRun[] = [];

  /** Between this offset and the topic's first one, every unfinished job has a copy. */
  get firstOffset(): number {
    return this.#firstOffset ?? Number.POSITIVE_INFINITY;
  }

  /** The end of the last trim that has spared jobs. No consumer group can move to an earlier offset. */
  get trimmedBefore(): number {
    return this.#trimmedBefore;
  }

  get runs(): readonly KeptRun[] {
    return this.#runs;
  }

  /** The size of the copies. It includes those whose jobs have ended since. */
  get bytes(): number {
    return this.#runs.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  /** Returns the first run that ends after the job at `offset`. */
  runFrom(offset: number): KeptRun | undefined {
    return this.#runs[this.#indexOf(offset)];
  }

  #indexOf(offset: number): number {
    return firstNotBefore(0, this.#runs.length, (at) => (this.#runs[at]?.end ?? 0) <= offset);
  }

  /** Notes the stored record in [start, end) if it is a kept copy. Offsets must rise. */
  note(bytes: Uint8Array, start: number, end: number, offset: number): void {
    if (!findKept(bytes, start, end, found)) return;
    this.isUsed = true;
    const { jobOffset, distance, start: jobStart } = found;
    // A restore can bring any records.
    if (jobOffset >= offset || this.#runs.length > 4 * RUNS_MAX) return;
    const last = distance > 0 ? this.runFrom(jobOffset - distance) : undefined;
    const isNext =
      last !== undefined && last.end <= jobOffset && last.copyOffset + last.count === offset;
    const run = isNext ? last : { from: jobOffset, copyOffset: offset, count: 0, bytes: 0 };
    this.#replace(run.from, jobOffset + 1, {
      from: run.from,
      end: jobOffset + 1,
      copyOffset: run.copyOffset,
      count: run.count + 1,
      bytes: run.bytes + end - start,
      hasDelayed: (isNext && last.hasDelayed) || isCopy(bytes, jobStart, end),
    });
  }

  /** Takes the jobs in [from, end) from the runs that have them, and gives them to `run`. */
  #replace(from: number, end: number, ...run: [] | [KeptRun]): void {
    const runs = this.#runs;
    const first = this.#indexOf(from);
    const after = firstNotBefore(first, runs.length, (at) => (runs[at]?.from ?? 0) < end);
    const [left, right] = first < after ? [runs[first], runs[after - 1]] : [];
    runs.splice(
      first,
      after - first,
      ...(left && left.from < from ? [{ ...left, end: from }] : []),
      ...run,
      ...(right && right.end > end ? [{ ...right, from: end }] : []),
    );
  }

  /** Notes a trim that has spared no job below `before`. */
  trim(before: number): void {
    if (this.#firstOffset !== undefined) this.#firstOffset = Math.max(this.#firstOffset, before);
    this.#replace(0, before);
  }

  /** Notes a trim that has spared the jobs from `keptFrom` on. */
  trimKeeping(before: number, keptFrom: number): void {
    this.isUsed = true;
    this.#firstOffset = keptFrom;
    this.#trimmedBefore = Math.max(this.#trimmedBefore, before);
    this.#runs = this.#runs.filter(({ copyOffset, count }) => copyOffset + count > before);
    this.#replace(0, keptFrom);
  }

  encode(writer: ByteWriter, isBackup = false): void {
    TABLE.write(writer, {
      firstOffset: this.#firstOffset,
      trimmedBefore: this.#trimmedBefore,
      runs: isBackup ? [] : this.#runs,
    });
  }

  static decode(reader: ByteReader): KeptJobs {
    const { firstOffset, trimmedBefore, runs } = TABLE.read(reader);
    const table = new KeptJobs();
    table.isUsed = true;
    table.#firstOffset = firstOffset;
    table.#trimmedBefore = trimmedBefore;
    table.#runs = [...runs];
    return table;
  }
}
