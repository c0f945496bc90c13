// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { hasReason } from "../../base/errors.ts";
import { KIB, toOffset } from "../../base/units.ts";
import { storeCorrupt } from "../../storage/errors.ts";
import { newEnvelope, readHead } from "../../storage/frame.ts";
import { decodeFrames, type FrameRun, type StoredFrames } from "../../storage/frame-run.ts";
import { type CompactedExtent, NOT_COMPACTED } from "../../storage/log-types.ts";
import type { StoredPartition } from "../reading/reader.ts";
import { ExactRanges } from "../transactions/ranges.ts";
import type { SpillTarget } from "./spill-file.ts";

/** What is read at once: others wait while it is looked through. */
const PIECE_BYTES = 256 * KIB;

/** The records that a rule reads at most in a quick pass. */
export const QUICK_RECORDS_MAX = 16_384;

/** Provides the resources, limits the load, and saves what was done. It rejects to stop, and what was saved stays done. */
export interface CleanerHost {
  /** Smaller segments are joined up to this size; 0: never. */
  readonly segmentBytesMax: number;
  /** Memory for keys. */
  readonly keyBytesMax: number;
  /** A random 32-bit integer for hash tables. It has no effect on which records are removed. */
  readonly seed: number;
  readonly spill: SpillTarget;
  /** So many bytes were read or written. */
  readonly pace: (bytes: number) => Promise<void>;
  /** Runs `write`, which needs so many bytes more, as the only one of the server. @throws DISK_FULL */
  withRoom(bytes: number, write: () => Promise<void>): Promise<void>;
  /** @throws DISK_FULL unless the disk can spare so many bytes */
  requireRoom(bytes: number): Promise<void>;
  /** Resolves when a checkpoint has the applied state and the new files, so that the old ones are deleted. */
  save(): Promise<void>;
  /**
   * The lowest `Divider.endOffset` among the partitions on this server that share inherited files with this one. It is undefined
   * while one of them may still need this replica's copy of its records.
   */
  relativesEnd?(): number | undefined;
  /** Gets the offsets of erased records that are delayed and not due yet. */
  cancelDelayed(offsets: readonly number[]): Promise<void>;
}

/** Offsets in [first, end). */
export type Range = readonly [first: number, end: number];

/** Looks at the record in [start, end) of `bytes`. */
export type VisitRecord<T> = (bytes: Uint8Array, start: number, end: number, offset: number) => T;

/** The records of one read. */
export interface Piece extends Pick<FrameRun, "bytes" | "starts" | "ends" | "offsets" | "count"> {
  readonly resumeOffset: number;
  /** The number of its offsets that have no record. */
  readonly goneCount: number;
}

/** What the rules share during one walk over the segments of a replica. */
export class Pass {
  readonly host: CleanerHost;
  /** Only work that needs no scan takes part, so it takes little time whatever the size of the topic. */
  readonly isQuick: boolean;
  /** What the earlier rules have left of the host's memory for keys. */
  keyBytesMax: number;
  /** How far the files will be compacted after this pass. */
  compacted: Pick<CompactedExtent, "cleanOffset" | "removedTombstonesEnd">;
  /** Small closed segments that begin below this offset are joined. */
  joinedEnd = 0;
  /** The checkpoint that precedes the first change in place. */
  stateSaved: Promise<void> | undefined;
  /** These are called when the pass ends, also if it fails. */
  readonly onEnd: (() => unknown)[] = [];
  readonly #topic: StoredPartition;

  constructor(topic: StoredPartition, host: CleanerHost, isQuick = false) {
    this.#topic = topic;
    this.host = host;
    this.isQuick = isQuick;
    this.keyBytesMax = host.keyBytesMax;
    this.compacted = topic.log.compacted ?? NOT_COMPACTED;
  }

  /** Yields what the files have of a range, including aborted and erased records. It skips the segments that retention deletes. */
  async *pieces([first, end]: Range): AsyncGenerator<Piece> {
    const { log } = this.#topic;
    for (let next = first; ;) {
      next = Math.max(next, log.firstOffset);
      if (next >= end) return;
      const run = await readPiece(this.#topic, next, end).catch((error) => {
        if (!isTrimmed(error, next, log)) throw error;
      });
      if (run === undefined) continue;
      let { count } = run;
      while (count > 0 && run.offsets[count - 1]! >= end) count -= 1;
      const { bytes, starts, ends, offsets } = run;
      const resumeOffset = Math.min(run.resumeOffset, end);
      const goneCount = resumeOffset - next - count;
      yield { bytes, starts, ends, offsets, count, resumeOffset, goneCount };
      await this.host.pace(run.endAt);
      next = resumeOffset;
    }
  }

  /** Reads rising ranges, and returns the offsets of the records that `matches` selects. By default, those are all. */
  async select(ranges: Iterable<Range>, matches?: VisitRecord<boolean>): Promise<ExactRanges> {
    const found = new ExactRanges();
    for (const range of ranges)
      for await (const { bytes, starts, ends, offsets, count } of this.pieces(range))
        for (let at = 0; at < count; at += 1) {
          const offset = offsets[at]!;
          if (matches === undefined || matches(bytes, starts[at]!, ends[at]!, offset))
            found.push(offset, offset + 1);
        }
    return found;
  }
}

/** The offsets of the records that `matches` selects in a peer's frames, among which is no batch frame. */
export function* offsetsIn({ firstOffset, frames }: StoredFrames, matches: VisitRecord<boolean>) {
  const envelope = newEnvelope();
  let offset = firstOffset;
  for (const data of frames) {
    readHead(data, 0, data.length, envelope);
    if (envelope.isRecord && matches(data, envelope.bodyAt, data.length, offset)) yield offset;
    offset += envelope.count;
  }
}

/** Whether work at `offset` has failed because retention has deleted its segment. */
export function isTrimmed(error: unknown, offset: number, log: StoredPartition["log"]): boolean {
  const isGone = hasReason(error, "DRAINING") || hasReason(error, "OFFSET_OUT_OF_RANGE");
  return isGone && offset < log.firstOffset;
}

function readPiece(topic: StoredPartition, start: number, end: number): Promise<FrameRun> {
  const { pieceBytesMax: bytesMax = PIECE_BYTES } = topic.log;
  const limits = { bytesMax, recordsMax: end - start, end: toOffset(end) };
  return repairing(topic, async () => {
    const run =
      (await topic.log.readRun(toOffset(start), limits)) ??
      decodeFrames(await topic.log.readFrames(toOffset(start), limits));
    if (run.resumeOffset > start) return run;
    throw storeCorrupt(`Cannot compact the records starting at offset ${start}: they are corrupt`, {
      offset: start,
    });
  });
}

/** Works again after a damaged record was repaired, as often as it then gets further. */
export async function repairing<T>(topic: StoredPartition, work: () => Promise<T>): Promise<T> {
  for (let reached = -1; ;) {
    try {
      return await work();
    } catch (error) {
      const offset = hasReason(error, "STORE_CORRUPT") ? Number(error.metadata["offset"]) : -1;
      if (!(offset > reached) || !(await topic.repair?.repair(offset))) throw error;
      reached = offset;
    }
  }
}
