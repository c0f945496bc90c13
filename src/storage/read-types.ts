import type { Offset, Position } from "../base/units.ts";

/** How much one read may return. */
export interface FrameLimits {
  /** A single frame is returned whatever its size. */
  readonly bytesMax: number;
  readonly recordsMax: number;
  /** Nothing at or beyond this offset. */
  readonly end?: Offset | undefined;
  /** The reader calls the run's `giveBack` when it has done with it. Not for `readFrames`. */
  readonly givesBack?: boolean | undefined;
  /** `readFrames` may return one frame for a run of removed records, instead of one for each offset. */
  readonly keepsRuns?: boolean | undefined;
}

/** How many batch frames one read may return. */
export interface BatchLimits extends Pick<FrameLimits, "givesBack"> {
  /** Their size as they are stored. */
  readonly bytesMax: number;
  /** The reader applies `bytesMax` to their decompressed size, so fewer need to be read. */
  readonly decompresses?: boolean;
  /** If fewer bytes of batch frames precede an ordinary frame in a file, none is returned. */
  readonly bytesMin?: number;
  /** None covers this offset or a later one. */
  readonly end: Offset;
}

/** How a segment reads a list of offsets. */
export interface ScatteredLimits {
  /** The memory for what is read from a file at once. A larger frame ends the read. */
  readonly pieceBytesMax: number;
  /** The read ends with the first batch that it decodes, so that the reader finds its other records in the cache. */
  readonly endsAtBatch?: boolean | undefined;
}

/** Whole frames, one after the other. */
export interface FrameRange {
  /** Not to be written to. */
  readonly bytes: Uint8Array;
  /** Offset of the first frame. */
  readonly first: Offset;
  /** Where each frame ends in `bytes`; its data begins 8 bytes after the end before. */
  readonly ends: readonly number[];
  /** Store and byte in it where the first frame begins; undefined when it is not written yet. */
  readonly file?: string | undefined;
  readonly position?: Position | undefined;
}

/** The offsets [first, end). */
export interface OffsetRange {
  readonly first: number;
  readonly end: number;
}
