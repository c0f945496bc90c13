import type { GroupReader } from "../delays/views.ts";
import type { TopicState } from "../topic-state.ts";
import type { RecordRun } from "../topics.ts";
import type { LaneReader } from "./lane-reader.ts";
import type { Picker } from "./picker.ts";

/** The limit on the bytes of one read. */
export const SCAN_BYTES_MAX = 1_000_000;

/** A read from files reads ahead up to these limits. The surplus is kept for the next deliveries. */
const AHEAD_RECORDS = 1_000;
const AHEAD_BYTES_MAX = 256_000;

/** The input and output of the scan for one delivery. */
export interface Scan {
  readonly picker: Picker;
  readonly laneAt: LaneReader;
  /** Collects the records that were offered to the picker, by rising offset. */
  readonly runs: RecordRun[];
}

/** Reads the records from a group's position on, from memory or from files, and offers them to a picker. */
export class Scanner {
  /** The topic's stable offset when the last scan ended. */
  seenOffset = 0;
  readonly #reader: GroupReader;
  readonly #topic: TopicState;
  /** The last read, if the picker did not use all of it. The garbage collector may reclaim it at any time. */
  #left: { readonly from: number; readonly run: WeakRef<RecordRun> } | undefined;

  constructor(reader: GroupReader, topic: TopicState) {
    this.#reader = reader;
    this.#topic = topic;
  }

  /** Offers new records until the picker has enough. @returns undefined if no file had to be read */
  scan(scan: Scan): Promise<void> | undefined {
    const reader = this.#reader;
    const topic = this.#topic;
    const { picker } = scan;
    while (picker.wantsMore && picker.to < topic.stableOffset) {
      const from = Math.max(picker.to, topic.startOffset);
      const limits = { recordsMax: picker.scanRecords, bytesMax: SCAN_BYTES_MAX };
      const run = this.#leftFrom(from) ?? reader.readEntry(from) ?? reader.readTail(from, limits);
      if (run === undefined) return this.#scanFiles(scan, from);
      if (!this.#offer(scan, run, from)) break;
    }
    this.seenOffset = topic.stableOffset;
    return undefined;
  }

  async #scanFiles(scan: Scan, from: number): Promise<void> {
    const { scanRecords } = scan.picker;
    const run = await this.#reader.readRun(from, {
      recordsMax: Math.max(scanRecords, AHEAD_RECORDS),
      bytesMax: scanRecords < AHEAD_RECORDS ? AHEAD_BYTES_MAX : SCAN_BYTES_MAX,
    });
    if (this.#offer(scan, run, from)) await this.scan(scan);
  }

  /** Offers `run`, which was read from offset `from`. @returns false if the picker did not advance */
  #offer({ picker, laneAt, runs }: Scan, run: RecordRun, from: number): boolean {
    runs.push(run);
    const before = picker.to;
    picker.scan(run, laneAt);
    const isLeft = picker.to < run.resumeOffset;
    this.#left = isLeft ? { from, run: new WeakRef(run) } : undefined;
    return picker.to > before;
  }

  /** Returns the last read if it includes offset `from`. */
  #leftFrom(from: number): RecordRun | undefined {
    if (this.#left === undefined || from < this.#left.from) return undefined;
    const run = this.#left.run.deref();
    return run !== undefined && from < run.resumeOffset ? run : undefined;
  }
}
