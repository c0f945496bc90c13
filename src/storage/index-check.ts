// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds
/* Compares a segment's index with its store one window at a time, so that memory does not grow with the segment. */
import { bytesEqual, EMPTY_BYTES } from "../base/bytes.ts";
import type { OnRead } from "./scan.ts";
import { ENTRY_BYTES, encodeEntries } from "./segment-index.ts";
import type { SegmentParts } from "./segment-repair.ts";
import type { Correction } from "./sparse-index.ts";
import { walkStored } from "./sparse-walk.ts";
import { batchOfRuns, type Place, type PlacedRuns } from "./stored-runs.ts";

/** The entries of a correction. */
const CORRECTED_ENTRIES_MAX = 256;

/** Verified frames that follow each other, and what the index should say about them. */
export interface ComparedWindow {
  readonly stored: PlacedRuns;
  /** The number of frames before them. */
  readonly firstFrame: number;
  readonly entries: Uint8Array;
  readonly isRight: boolean;
  /** The byte after them. */
  readonly endPosition: number;
}

/** A step of a segment's scrub. */
export interface ScrubStep {
  /** They continue the frames of the previous step. Absent after a damaged frame. */
  readonly stored?: PlacedRuns;
  readonly isIndexCorrected: boolean;
}

/** Walks the frames before the first damaged one. It changes nothing. */
export async function* compareIndex(
  segment: SegmentParts,
  sizeBytes: number,
  onRead?: OnRead,
): AsyncGenerator<ComparedWindow, void, void> {
  let firstFrame = 0;
  for await (const stored of walkStored(segment, sizeBytes, undefined, onRead)) {
    const entries = entriesOf(stored);
    const present = await segment.index.readEntries(firstFrame, stored.ends.length);
    onRead?.(present.length);
    const endPosition = stored.position + stored.ends.at(-1)!;
    yield { stored, firstFrame, entries, isRight: bytesEqual(entries, present), endPosition };
    firstFrame += stored.ends.length;
  }
}

function entriesOf(stored: PlacedRuns): Uint8Array {
  return encodeEntries(batchOfRuns(stored), stored.position);
}

/**
 * Stands in for the entries of a window that cannot be written. The entries of small frames would take nearly as much
 * memory as the store, so they are derived from it again when they are needed.
 */
export function correctionsOf(segment: SegmentParts, window: ComparedWindow): Correction[] {
  const { stored, firstFrame, entries } = window;
  const { ends, offsets, position } = stored;
  if (ends.length <= CORRECTED_ENTRIES_MAX) return [new KeptEntries(firstFrame, entries)];
  const corrections: Correction[] = [];
  for (let at = 0; at < ends.length; at += CORRECTED_ENTRIES_MAX) {
    const end = Math.min(ends.length, at + CORRECTED_ENTRIES_MAX);
    const from = { offset: offsets[at]!, position: position + (ends[at - 1] ?? 0) };
    const frames = { first: firstFrame + at, end: firstFrame + end };
    corrections.push(new DerivedEntries(segment, frames, from, position + ends[end - 1]!));
  }
  return corrections;
}

class KeptEntries implements Correction {
  readonly first: number;
  readonly end: number;
  readonly #entries: Uint8Array;

  constructor(first: number, entries: Uint8Array) {
    this.first = first;
    this.end = first + entries.length / ENTRY_BYTES;
    this.#entries = entries;
  }

  async read(): Promise<Uint8Array> {
    return this.#entries;
  }
}

class DerivedEntries implements Correction {
  readonly first: number;
  readonly end: number;
  readonly #segment: SegmentParts;
  readonly #from: Place;
  readonly #endPosition: number;

  constructor(
    segment: SegmentParts,
    { first, end }: Pick<Correction, "first" | "end">,
    from: Place,
    endPosition: number,
  ) {
    this.first = first;
    this.end = end;
    this.#segment = segment;
    this.#from = from;
    this.#endPosition = endPosition;
  }

  async read(): Promise<Uint8Array> {
    for await (const stored of walkStored(this.#segment, this.#endPosition, this.#from))
      return entriesOf(stored);
    return EMPTY_BYTES;
  }
}
