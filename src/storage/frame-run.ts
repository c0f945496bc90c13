import type { RecordSpans } from "../base/bytes.ts";
import { viewOf } from "../base/bytes.ts";
import { ProglogError } from "../base/errors.ts";
import { type Offset, toOffset } from "../base/units.ts";
import { crc32 } from "../platform/crc32.ts";
import {
  CRC_BYTES,
  crcAfterFrame,
  type FrameBatch,
  newEnvelope,
  readEnvelope,
  readHead,
} from "./frame.ts";
import type { OffsetRange } from "./read-types.ts";
import { HEADER_BYTES, RECORD_BYTES_MAX } from "./scan.ts";

/** What frames that lie together hold, with nothing made for each of them. */
export interface FrameRun extends RecordSpans<Uint32Array>, RunArrays {
  /** Offset after the last frame that is sound, also when it holds no record any more. */
  readonly resumeOffset: number;
  /** Where that frame ends in `bytes`. */
  readonly endAt: number;
  /** The offsets that were decoded together with the first record, if the read has met a batch. */
  readonly decoded?: OffsetRange | undefined;
  /** Lets others use the memory of the run, which must not be used afterwards. */
  readonly giveBack?: (() => void) | undefined;
}

/** An entry for each record; there may be more. */
export interface RunArrays {
  /** Record `i` is from `starts[i]` to `ends[i]`. */
  readonly starts: Uint32Array;
  readonly ends: Uint32Array;
  /** Offset and append time of each record, in microseconds since 1970. */
  readonly offsets: Float64Array;
  readonly appendTimesUs: Float64Array;
}

interface FramesToDecode {
  readonly bytes: Uint8Array;
  /** Offset of the first frame. */
  readonly first: Offset;
  /** Frames to decode at most; default: all. */
  readonly framesMax?: number | undefined;
  /** Filled, and used by the run: then that many frames at most. Default: made for the run. */
  readonly arrays?: RunArrays | undefined;
}

/** The words of an envelope that are compared with the one before, and how long it is if these are all of it. */
const WORD_BYTES = 4;
const HEAD_1 = CRC_BYTES;
const HEAD_2 = HEAD_1 + WORD_BYTES;
const HEAD_3 = HEAD_2 + WORD_BYTES;
const COMPARED_BYTES_MIN = HEAD_3 + WORD_BYTES;
const COMPARED_BYTES_MAX = COMPARED_BYTES_MIN + WORD_BYTES;

/** Shared by all calls, which are synchronous. */
const envelope = newEnvelope();
const place = { start: 0, end: 0, offset: 0 };

/**
 * Takes apart frames that follow each other: each is checked, and the first that is not sound
 * or not whole ends the run. So does a batch frame.
 *
 * Hot: every read comes by here. Nothing is allocated for a record.
 */
export function decodeFrames(frames: FramesToDecode): FrameRun {
  const { framesMax = Number.POSITIVE_INFINITY, arrays = arraysFor(frames) } = frames;
  const bounded = { ...frames, arrays, framesMax: Math.min(framesMax, arrays.starts.length) };
  const { run, isSound } = takeApart(bounded);
  return isSound ? run : takeApart({ ...bounded, framesMax: countSound(bounded) }).run;
}

interface BoundedFrames extends FramesToDecode {
  readonly framesMax: number;
  readonly arrays: RunArrays;
}

/**
 * Checks all frames by one CRC: the run is of no use when that is wrong.
 *
 * What is compared is read as signed words: on Bun 1.4 that costs half of what unsigned ones
 * do, and a quarter of single bytes on Node 24.
 */
function takeApart({ bytes, first, framesMax, arrays }: BoundedFrames): {
  readonly run: FrameRun;
  readonly isSound: boolean;
} {
  const { starts, ends, offsets, appendTimesUs } = arrays;
  const view = viewOf(bytes);
  // The envelope that was read last: nearly all are as the one before, of the same entry.
  let headBytes = 0;
  let head1 = 0;
  let head2 = 0;
  let head3 = 0;
  let headLast = 0;
  let count = 0;
  let at = 0;
  let crc = 0;
  let offset: number = first;
  for (let left = framesMax; left > 0; left -= 1) {
    const length = wholeFrame(view, at);
    if (length <= CRC_BYTES) break;
    const start = at + HEADER_BYTES;
    const end = start + length;
    const isSame =
      headBytes !== 0 &&
      headBytes <= length &&
      view.getInt32(start + HEAD_1, true) === head1 &&
      view.getInt32(start + HEAD_2, true) === head2 &&
      view.getInt32(start + HEAD_3, true) === head3 &&
      view.getInt32(start + headBytes - WORD_BYTES, true) === headLast;
    if (!isSame) {
      if (readHead(bytes, start, end, envelope) !== "valid" || envelope.isBatch) break;
      headBytes = envelope.bodyAt - start;
      if (headBytes >= COMPARED_BYTES_MIN && headBytes <= COMPARED_BYTES_MAX) {
        head1 = view.getInt32(start + HEAD_1, true);
        head2 = view.getInt32(start + HEAD_2, true);
        head3 = view.getInt32(start + HEAD_3, true);
        headLast = view.getInt32(start + headBytes - WORD_BYTES, true);
      }
    }
    crc = crcAfterFrame(length, view.getInt32(start, true), offset, crc);
    if (envelope.isRecord) {
      starts[count] = start + headBytes;
      ends[count] = end;
      offsets[count] = offset;
      appendTimesUs[count] = envelope.appendTimeUs;
      count += 1;
    } else {
      offset += envelope.count - 1;
      headBytes = 0;
    }
    if (headBytes < COMPARED_BYTES_MIN || headBytes > COMPARED_BYTES_MAX) headBytes = 0;
    offset += 1;
    at = end;
  }
  const run = { ...arrays, count, bytes, resumeOffset: offset, endAt: at };
  return { run, isSound: crc32(bytes.subarray(0, at)) === crc >>> 0 };
}

/** Frames before the first damaged one: each is checked by itself. */
function countSound({ bytes, first, framesMax }: BoundedFrames): number {
  const view = viewOf(bytes);
  let at = 0;
  let offset: number = first;
  for (let frames = 0; frames < framesMax; frames += 1) {
    const length = wholeFrame(view, at);
    if (length < 0) return frames;
    place.start = at + HEADER_BYTES;
    place.end = place.start + length;
    place.offset = offset;
    if (readEnvelope(bytes, place, envelope) !== "valid") return frames;
    offset += envelope.count;
    at = place.end;
  }
  return framesMax;
}

/** Length of the data of the frame at `at`; below 0 when it is not whole. */
function wholeFrame(view: DataView, at: number): number {
  if (at + HEADER_BYTES > view.byteLength) return -1;
  const length = view.getInt32(at, true);
  const isInRange = length <= RECORD_BYTES_MAX && view.getInt32(at + WORD_BYTES, true) === 0;
  return isInRange && at + HEADER_BYTES + length <= view.byteLength ? length : -1;
}

export function newRunArrays(capacity: number): RunArrays {
  return {
    starts: new Uint32Array(capacity),
    ends: new Uint32Array(capacity),
    offsets: new Float64Array(capacity),
    appendTimesUs: new Float64Array(capacity),
  };
}

/** Room for all whole frames at the front, as their lengths say. */
function arraysFor({ bytes, framesMax = Number.POSITIVE_INFINITY }: FramesToDecode): RunArrays {
  const view = viewOf(bytes);
  let frames = 0;
  for (let at = 0; frames < framesMax; frames += 1) {
    const length = wholeFrame(view, at);
    if (length < 0) break;
    at += HEADER_BYTES + length;
  }
  return newRunArrays(frames);
}

/** Most bytes of frames that are taken together. */
const BATCH_BYTES_MAX = 2 ** 31;

/** Frames of a log as peers send them to each other: see `peer-frames.ts`. */
export interface StoredFrames {
  readonly firstOffset: number;
  /** Envelope and record, without the length before them. Views, not to be written to. */
  readonly frames: readonly Uint8Array[];
  /** What the sender had removed from its files: see `topics/erasure/sent-progress.ts`. */
  readonly progress?: Uint8Array;
}

/**
 * Puts frames that came from a peer together as they stand in a store, after a look at each
 * checksum: it covers length and offset, so what passes is what the peer has at that offset.
 *
 * @param wantedFirst offset that they must begin at; default: any
 * @throws MESSAGE_INVALID (metadata `offset`) when they do not, or one is not sound, or of a newer format
 */
export function copiedBatch(piece: StoredFrames, wantedFirst = piece.firstOffset): FrameBatch {
  const { firstOffset, frames } = piece;
  if (firstOffset !== wantedFirst) {
    throw notSound(firstOffset, `expected offset ${wantedFirst}`);
  }
  const { bytes, ends } = withHeaders(piece);
  const first = toOffset(firstOffset);
  const soundEnd = soundUpTo({ bytes, first, count: frames.length });
  if (soundEnd < first + frames.length) throw notSound(soundEnd, "checksum mismatch");
  return { bytes, ends, count: frames.length, firstOffset: first };
}

/** Joins the frames of a peer, without checking their checksums. @throws MESSAGE_INVALID */
export function withHeaders({
  firstOffset,
  frames,
}: StoredFrames): Pick<FrameBatch, "bytes" | "ends"> {
  if (!Number.isSafeInteger(firstOffset + frames.length) || firstOffset < 0) {
    throw notSound(firstOffset, "the offset is out of range");
  }
  let size = 0;
  for (const [at, frame] of frames.entries()) {
    if (frame.length > RECORD_BYTES_MAX) throw notSound(firstOffset + at, "the frame is too large");
    size += HEADER_BYTES + frame.length;
  }
  if (size > BATCH_BYTES_MAX) throw notSound(firstOffset, "the batch is too large");
  const bytes = new Uint8Array(size);
  const view = new DataView(bytes.buffer);
  const ends = new Uint32Array(frames.length);
  let end = 0;
  for (const [at, frame] of frames.entries()) {
    // The upper half of the length is 0.
    view.setUint32(end, frame.length, true);
    bytes.set(frame, end + HEADER_BYTES);
    end += HEADER_BYTES + frame.length;
    ends[at] = end;
  }
  return { bytes, ends };
}

/** Offset after the last of `count` frames, or of the first that is not sound. */
export function soundUpTo(stretch: {
  readonly bytes: Uint8Array;
  readonly first: Offset;
  readonly count: number;
}): number {
  const { bytes, first, count } = stretch;
  return decodeFrames({ bytes, first, framesMax: count }).resumeOffset;
}

export function notSound(offset: number, state: string): ProglogError {
  return new ProglogError(
    "MESSAGE_INVALID",
    `Cannot accept the frame at offset ${offset} from a peer: ${state}`,
    { metadata: { offset } },
  );
}
