// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { elementAt, hasReason } from "../../base/errors.ts";
import { firstNotBefore } from "../../base/search.ts";
import {
  OUTCOME_DONE,
  OUTCOME_FAILED,
  OUTCOME_RELEASED,
  type Settlement,
} from "../groups/commands.ts";
import type { Delivered } from "../groups/state.ts";
import type { PartitionReader } from "../reading/reader.ts";
import type { ReadWaiter } from "../records/read-waiter.ts";
import type { ReadLimits, RecordRun, StoredRecord } from "../records/reads.ts";
import { narrowed } from "../records/runs.ts";
import type { ReceiveCall, Received, ReceivedRecords, RunPart } from "./calls.ts";
import { isTombstoneAt } from "./lane-reader.ts";

/** What is read at once. */
const READ_BYTES_MAX = 256_000;
const READ_RECORDS_MAX = 1_000;

export const NO_RECORDS: ReceivedRecords = { parts: [], attempts: [] };

export const NOTHING_RECEIVED: Received = {
  records: NO_RECORDS,
  delivered: undefined,
  allSettled: false,
};

type RecordReader = Pick<PartitionReader, "readTail" | "readRun">;

export interface ReadRecords {
  readonly records: ReceivedRecords;
  /** What the leader settles for the member, which does not get these records. */
  readonly left: readonly Settlement[];
  /** The size of the records, including the first one that did not fit. */
  readonly byteCount: number;
}

/** What limits one response. */
interface ResponseLimits extends Pick<ReceiveCall, "bytesMax" | "memory"> {
  /** A tombstone is then in a delivery only if it was open when the setting was turned on. */
  readonly skipsTombstones?: boolean;
}

/** The records of one delivery, as they are found. */
export class TakenRecords implements ReadWaiter {
  readonly #delivered: Delivered;
  readonly #limits: ResponseLimits;
  readonly #known: RecordFinder;
  readonly #cached: RecordFinder | undefined;
  /** What was read last because it was not known. */
  #read: RecordFinder | undefined;
  #readEnd = 0;
  readonly #parts: (RunPart & { end: number })[] = [];
  /** Places of those that are left out. */
  readonly #leftOut = new Set<number>();
  readonly #left = { removed: [] as number[], damaged: [] as number[] };
  #over: readonly number[] = [];
  /** Number of the next one in the delivery. */
  #at = 0;
  #bytes = 0;

  /**
   * @param known records that the dispatcher has read already, offsets rising
   * @param cached records that were read ahead
   */
  constructor(
    delivered: Delivered,
    limits: ResponseLimits,
    known: readonly RecordRun[] = [],
    cached?: RecordRun,
  ) {
    this.#delivered = delivered;
    this.#known = new RecordFinder(known);
    this.#cached = cached && new RecordFinder([cached]);
    this.#limits = limits;
  }

  /** Takes the next records, as long as they are known. Hot. @returns the offset of one that is not */
  take(): number | undefined {
    const { offsets } = this.#delivered;
    const { bytesMax, memory, skipsTombstones = false } = this.#limits;
    let part = this.#parts.at(-1);
    for (; this.#at < offsets.length; this.#at += 1) {
      const offset = offsets[this.#at]!;
      let run = part?.run;
      let place = part?.end ?? 0;
      // Nearly always it follows the last one.
      if (run === undefined || place >= run.count || run.offsets[place] !== offset) {
        let found = this.#known.find(offset) ? this.#known : undefined;
        if (found === undefined && this.#cached?.find(offset) === true) found = this.#cached;
        if (found === undefined && this.#read?.find(offset) === true) found = this.#read;
        if (found === undefined) return offset;
        run = found.run;
        place = found.place;
      }
      if (skipsTombstones && isTombstoneAt(run, place)) {
        // It cannot be finished before the earlier records of its key.
        if (part !== undefined) {
          this.releaseRest();
          return undefined;
        }
        this.#leaveOut("removed");
        continue;
      }
      this.#bytes += run.ends[place]! - run.starts[place]!;
      if (
        (this.#bytes > bytesMax && part !== undefined) ||
        memory?.reserve(this.#bytes) === false
      ) {
        this.releaseRest();
        return undefined;
      }
      if (part?.run === run && part.end === place) part.end += 1;
      else {
        part = { run, first: place, end: place + 1 };
        this.#parts.push(part);
      }
    }
    return undefined;
  }

  /** Keeps only the memory of the records that were taken. {@link take} reserves more. */
  unreserved<T>(wait: Promise<T>): Promise<T> {
    this.#limits.memory?.release(this.#bytes);
    return wait;
  }

  /** The next offsets, as many as are worth reading together. */
  get nextOffsets(): number[] {
    return this.#delivered.offsets.slice(this.#at, this.#at + READ_RECORDS_MAX);
  }

  /** The offset after the last record of the delivery. */
  get endOffset(): number {
    return (this.#delivered.offsets.at(-1) ?? 0) + 1;
  }

  /** Whether the last read has passed `offset`. */
  hasRead(offset: number): boolean {
    return offset < this.#readEnd;
  }

  /** Whether no attempt of the next record has failed. */
  get isFirstAttempt(): boolean {
    return this.#delivered.attempts[this.#at] === 1;
  }

  /** Keeps only the records of the delivery. @returns false when the next record is not among them */
  add(more: RecordRun): boolean {
    this.#read = new RecordFinder([narrowed(more, this.#delivered.offsets)]);
    this.#readEnd = more.resumeOffset;
    return this.#read.find(elementAt(this.#delivered.offsets, this.#at));
  }

  /** Leaves out the next record. */
  leave(why: "removed" | "damaged"): void {
    this.#leaveOut(why);
    this.#at += 1;
  }

  #leaveOut(why: "removed" | "damaged"): void {
    this.#left[why].push(elementAt(this.#delivered.offsets, this.#at));
    this.#leftOut.add(this.#at);
  }

  /** The next record and all after it go back to the group. */
  releaseRest(): void {
    this.#over = this.#delivered.offsets.slice(this.#at);
  }

  finish(): ReadRecords {
    const { removed, damaged } = this.#left;
    return {
      records: { parts: this.#parts, attempts: this.#attemptsOfTaken() },
      byteCount: this.#bytes,
      left: [
        ...this.#settlement(OUTCOME_DONE, removed, ""),
        ...this.#settlement(OUTCOME_FAILED, damaged, "The stored record is corrupt"),
        ...this.#settlement(OUTCOME_RELEASED, this.#over, ""),
      ],
    };
  }

  #attemptsOfTaken(): readonly number[] {
    const { attempts } = this.#delivered;
    if (this.#at === attempts.length && this.#leftOut.size === 0) return attempts;
    return attempts.slice(0, this.#at).filter((_, at) => !this.#leftOut.has(at));
  }

  #settlement(outcome: number, offsets: readonly number[], reason: string): readonly Settlement[] {
    const { deliveryId } = this.#delivered;
    if (offsets.length === 0) return [];
    return [{ deliveryId, outcome, delayMs: undefined, reason, offsets }];
  }
}

/** See `PartitionGroups.readRecord`. */
export async function readRecord(
  reader: RecordReader,
  offset: number,
): Promise<StoredRecord | undefined> {
  const run = await readAt(reader, offset, offset + 1);
  if (run === undefined || run === "damaged" || run.count === 0) return undefined;
  if (run.offsets[0] !== offset) return undefined;
  const bytes = new Uint8Array(run.bytes.subarray(run.starts[0], run.ends[0]));
  const appendTimeUs = elementAt(run.appendTimesUs, 0);
  run.giveBack?.();
  return { offset, appendTimeUs, bytes };
}

export function limitsOfRead(offset: number, endOffset: number): ReadLimits {
  return { recordsMax: endOffset - offset, bytesMax: READ_BYTES_MAX, givesBack: true };
}

/** @returns undefined if the record at `offset` was trimmed. The caller may give the run back. */
export async function readAt(
  reader: RecordReader,
  offset: number,
  endOffset: number,
  waiter?: ReadLimits["waiter"],
): Promise<RecordRun | "damaged" | undefined> {
  const limits = limitsOfRead(offset, endOffset);
  return (
    reader.readTail(offset, limits) ?? (await orLoss(reader.readRun(offset, { ...limits, waiter })))
  );
}

/** As {@link readAt}, for the next records of a delivery. It ends with the first batch that it decodes. */
export function readNext(reader: Pick<PartitionReader, "readScattered">, taken: TakenRecords) {
  const limits = { bytesMax: READ_BYTES_MAX, waiter: taken, endsAtBatch: true };
  return orLoss(reader.readScattered(taken.nextOffsets, limits).then(({ run }) => run));
}

async function orLoss(reading: Promise<RecordRun>): Promise<RecordRun | "damaged" | undefined> {
  try {
    return await reading;
  } catch (error) {
    if (hasReason(error, "OFFSET_OUT_OF_RANGE")) return undefined;
    if (hasReason(error, "STORE_CORRUPT")) return "damaged";
    throw error;
  }
}

/** Place of the first record at or after `offset`; `count` when there is none. */
export function placeOf({ offsets, count }: RecordRun, offset: number): number {
  // Mostly no record is missing, so that it is at the highest possible place.
  const highest = Math.min(Math.max(0, offset - (offsets[0] ?? 0)), count);
  if (highest < count && offsets[highest] === offset) return highest;
  return firstNotBefore(0, highest, (at) => offsets[at]! < offset);
}

/** Finds records in runs, both with rising offsets. */
class RecordFinder {
  readonly #runs: readonly RecordRun[];
  #at = 0;
  place = 0;

  constructor(runs: readonly RecordRun[]) {
    this.#runs = runs;
  }

  /** The run in which {@link find} has found a record. */
  get run(): RecordRun {
    const run = this.#runs[this.#at];
    if (run === undefined) throw new RangeError("No record was found");
    return run;
  }

  /** @param offset above that of the call before */
  find(offset: number): boolean {
    for (; this.#at < this.#runs.length; this.#at += 1) {
      const { offsets, count } = this.run;
      if (offsets[this.place] !== offset) this.place = placeOf(this.run, offset);
      if (this.place < count) return offsets[this.place] === offset;
      this.place = 0;
    }
    return false;
  }
}
