/* Compares the records of two replicas of a topic, to find out whether one of them continues the other (ADR 66). */

import { bytesEqual } from "../../base/bytes.ts";
import { hasRecord } from "../../storage/frame.ts";
import type { StoredFrames } from "../../storage/frame-run.ts";
import { expandFrames } from "../../storage/peer-frames.ts";

/** The frames of a replica. */
export interface History {
  readonly firstOffset: number;
  readonly nextOffset: number;
  frames(firstOffset: number, endOffset: number): AsyncIterable<StoredFrames>;
}

export interface Comparison {
  /** The offset after the last record that both replicas have; undefined if none was found. */
  readonly commonEnd: number | undefined;
  /** The first offset at which they were found to have different records. */
  readonly differentOffset: number | undefined;
}

/** A routine check compares the last record. If compaction has removed it, it looks back over at most so many offsets. */
export const COMPARED_OFFSETS_MAX = 4_096;

/** Each step looks back over this many times the offsets of the one before. */
const STEP_FACTOR = 4;

/**
 * Searches backwards for the last record that is the same in both replicas. A frame has the record's Raft index and append
 * time, so all earlier records are then the same too, unless two wrong outcomes have canceled each other. Records that either replica has removed say nothing.
 *
 * @param offsetsMax how far it looks back
 * @throws what reading either replica throws
 */
export async function compareHistories(
  own: History,
  other: History,
  offsetsMax = Number.POSITIVE_INFINITY,
): Promise<Comparison> {
  let end = Math.min(own.nextOffset, other.nextOffset);
  const lowest = Math.max(own.firstOffset, other.firstOffset, end - offsetsMax);
  let differentOffset: number | undefined;
  for (let size = 1; end > lowest; size *= STEP_FACTOR) {
    const first = Math.max(lowest, end - size);
    const found = await compareRange(own, other, first, end);
    differentOffset = found.differentOffset ?? differentOffset;
    if (found.commonEnd !== undefined) return { commonEnd: found.commonEnd, differentOffset };
    end = first;
  }
  return { commonEnd: undefined, differentOffset };
}

/** Searches forwards, and stops at the first difference. Both replicas must have the offsets. */
export async function compareRange(
  own: History,
  other: History,
  first: number,
  end: number,
): Promise<Comparison> {
  let commonEnd: number | undefined;
  for await (const { firstOffset, frames } of expandFrames(other.frames(first, end))) {
    for await (const piece of expandFrames(own.frames(firstOffset, firstOffset + frames.length))) {
      for (const [at, frame] of piece.frames.entries()) {
        const offset = piece.firstOffset + at;
        const theirs = frames[offset - firstOffset];
        if (theirs === undefined || !hasRecord(theirs) || !hasRecord(frame)) continue;
        if (!bytesEqual(frame, theirs)) return { commonEnd, differentOffset: offset };
        commonEnd = offset + 1;
      }
    }
  }
  return { commonEnd, differentOffset: undefined };
}
