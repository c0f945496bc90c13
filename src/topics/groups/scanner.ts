import type { TopicReplica } from "../replica.ts";
import type { RecordRun } from "../topics.ts";
import type { LaneReader } from "./lane-index.ts";
import type { Picker } from "./picker.ts";
import type { Slices } from "./slices.ts";

/** Bytes that are read at once to find out whose turn it is. */
export const SCAN_BYTES_MAX = 1_000_000;

/**
 * At least so many records are read from files at once, if they have no more bytes: they are kept for the next
 * deliveries.
 */
const AHEAD_RECORDS = 1_000;
const AHEAD_BYTES_MAX = 256_000;

/** A slice ends with the entry in which it has so many records. */
const SLICE_RECORDS = 64;

/** The reading for one delivery. */
export interface Scan {
  readonly picker: Picker;
  readonly laneAt: LaneReader;
  /** Gets the records that were offered, offsets rising. */
  readonly runs: RecordRun[];
  readonly slices: Slices | undefined;
}

/** Reads the records from a group's position on, from memory or from files, and offers them to a picker. */
export class Scanner {
  /** The topic's next offset when the last scan ended. */
  seenOffset = 0;
  readonly #replica: Pick<TopicReplica, "reader" | "state">;
  /** Records of a backlog that were read, and not all delivered. The memory may be reclaimed at any time. */
  #left: { readonly from: number; readonly run: WeakRef<RecordRun> } | undefined;

  constructor(replica: Pick<TopicReplica, "reader" | "state">) {
    this.#replica = replica;
  }

  /** Offers new records until the members have enough. @returns undefined when that is done at once */
  scan(scan: Scan): Promise<void> | undefined {
    const { reader, state: topic } = this.#replica;
    const { picker, slices } = scan;
    const sliceEnd = picker.to + SLICE_RECORDS;
    while (picker.wantsMore && picker.to < topic.nextOffset) {
      const turn = picker.to < sliceEnd ? undefined : slices?.next();
      if (turn !== undefined) return turn.then(() => this.scan(scan));
      const from = Math.max(picker.to, topic.startOffset);
      const limits = { recordsMax: picker.scanRecords, bytesMax: SCAN_BYTES_MAX };
      const run = this.#leftFrom(from) ?? reader.readEntry(from) ?? reader.readTail(from, limits);
      if (run === undefined) return this.#scanFiles(scan, from);
      if (!this.#offer(scan, run, from)) break;
    }
    this.seenOffset = topic.nextOffset;
    return undefined;
  }

  async #scanFiles(scan: Scan, from: number): Promise<void> {
    const { scanRecords } = scan.picker;
    const run = await this.#replica.reader.readRun(from, {
      recordsMax: Math.max(scanRecords, AHEAD_RECORDS),
      bytesMax: scanRecords < AHEAD_RECORDS ? AHEAD_BYTES_MAX : SCAN_BYTES_MAX,
    });
    if (this.#offer(scan, run, from)) await this.scan(scan);
  }

  /** @param from where `run` begins @returns false when nothing came of it */
  #offer({ picker, laneAt, runs }: Scan, run: RecordRun, from: number): boolean {
    runs.push(run);
    const before = picker.to;
    picker.scan(run, laneAt);
    const isLeft = picker.to < run.resumeOffset;
    this.#left = isLeft ? { from, run: new WeakRef(run) } : undefined;
    return picker.to > before;
  }

  /** Records from `from` on that the last delivery has left. */
  #leftFrom(from: number): RecordRun | undefined {
    if (this.#left === undefined || from < this.#left.from) return undefined;
    const run = this.#left.run.deref();
    return run !== undefined && from < run.resumeOffset ? run : undefined;
  }
}
