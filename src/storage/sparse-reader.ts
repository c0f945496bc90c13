// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds
import { concat, readU64, viewOf } from "../base/bytes.ts";
import { hasReason } from "../base/errors.ts";
import { type Offset, toOffset, toPosition } from "../base/units.ts";
import { damagedRecord } from "./errors.ts";
import { encodeRemoved, newEnvelope, readEnvelope } from "./frame.ts";
import { decodeFrames, type FrameRun, newRunArrays, type RunArrays } from "./frame-run.ts";
import type { FrameLimits, FrameRange } from "./log-types.ts";
import { HEADER_BYTES, RECORD_BYTES_MAX } from "./scan.ts";
import { ENTRY_BYTES, type StoreSize } from "./segment-index.ts";
import type { SegmentParts } from "./segment-repair.ts";
import type { Store } from "./store.ts";

/**
 * Reads frames of a store at once, and decodes them.
 * @param place.first offset of the frame at `position`
 */
export async function readFrameRun(
  store: Store,
  place: { readonly first: Offset; readonly position: number; readonly sizeBytes: number },
  limits: FrameLimits,
): Promise<FrameRun> {
  const { first, position, sizeBytes } = place;
  const buffer = limits.givesBack === true ? takeReadBuffer(sizeBytes) : undefined;
  const bytes = buffer?.bytes.subarray(0, sizeBytes) ?? new Uint8Array(sizeBytes);
  await store.readInto(bytes, position);
  const framesMax = limits.recordsMax;
  const run = decodeFrames({ bytes, first, framesMax, arrays: buffer?.arrays });
  return buffer === undefined ? run : { ...run, giveBack: () => giveBackReadBuffer(buffer) };
}

/** The largest read whose memory is used again. */
export const READ_BUFFER_BYTES = 256 * 1024;
/** Smaller reads are not worth a whole buffer. */
const READ_BUFFER_BYTES_MIN = 64 * 1024;
/** Frames of one such read at most: of 64 bytes each they fill it. */
const FRAMES_MAX = READ_BUFFER_BYTES / 64;
/** Kept for later, 350 KiB each; more are in use while that many readers are busy. */
const FREE_MAX = 16;

/** Memory for one read: the bytes, and where the records are in them. */
interface ReadBuffer {
  readonly bytes: Uint8Array;
  readonly arrays: RunArrays;
}

const free: ReadBuffer[] = [];

/**
 * Memory for a read of `sizeBytes` that is given back by {@link giveBackReadBuffer}; undefined
 * when it is not worth it. Memory that is not given back is left to the garbage collector.
 *
 * New memory costs a read of 256 KiB 10 us on Bun 1.4, 60 on Node 24, where it also makes the
 * collector take a third of the processor's time.
 */
export function takeReadBuffer(sizeBytes: number): ReadBuffer | undefined {
  if (sizeBytes < READ_BUFFER_BYTES_MIN || sizeBytes > READ_BUFFER_BYTES) return undefined;
  return (
    free.pop() ?? { bytes: new Uint8Array(READ_BUFFER_BYTES), arrays: newRunArrays(FRAMES_MAX) }
  );
}

/** Call it once for each buffer, when it is not read any more. */
export function giveBackReadBuffer(buffer: ReadBuffer): void {
  if (free.length < FREE_MAX) free.push(buffer);
}

/** Read at once while a store is walked. */
const WINDOW_BYTES = 1024 * 1024;

/** Whole frames as they stand in a store; one may stand for a run of removed records. */
export interface StoredRuns {
  readonly bytes: Uint8Array;
  /** Of each frame: the first offset that it stands for. One more at the end: the offset after the last. */
  readonly offsets: readonly number[];
  /** Where each frame ends in `bytes`. */
  readonly ends: readonly number[];
}

/** The same with the byte in the store where the first one begins. */
interface PlacedRuns extends StoredRuns {
  readonly position: number;
}

/** Where a frame begins, and the first offset that it stands for. */
export interface Place {
  readonly offset: number;
  readonly position: number;
}

/** Shared by all calls, which are synchronous. */
const envelope = newEnvelope();
const frame = { start: 0, end: 0, offset: 0 };

/** The sound frames at the front of `bytes`, of which the first stands for `first`. */
export function splitFrames(bytes: Uint8Array, first: number): StoredRuns {
  const view = viewOf(bytes);
  const offsets = [first];
  const ends: number[] = [];
  for (let at = 0, offset = first; at + HEADER_BYTES <= bytes.length; at = frame.end) {
    const length = readU64(view, at);
    frame.start = at + HEADER_BYTES;
    frame.end = frame.start + length;
    frame.offset = offset;
    if (length > RECORD_BYTES_MAX || frame.end > bytes.length) break;
    if (readEnvelope(bytes, frame, envelope) !== "valid") break;
    offset += envelope.count;
    offsets.push(offset);
    ends.push(frame.end);
  }
  return { bytes, offsets, ends };
}

/**
 * Reads a segment that compaction has written: a run of removed records has one frame, and the index has an entry for
 * each frame. Reads return a frame for each offset, as of any other segment.
 */
export class SparseReader {
  readonly #segment: SegmentParts;
  /** Where the last reads ended: others begin there. */
  readonly #places = new Map<number, number>();
  /** The index, made from the store since the file does not fit to it. */
  #rebuilt: readonly Place[] | undefined;

  constructor(segment: SegmentParts) {
    this.#segment = segment;
  }

  /** Frames from the one on that stands for `from`; at least one. @throws STORE_CORRUPT */
  async readStored(from: number, bytesMax: number, size: StoreSize): Promise<PlacedRuns> {
    const { store } = this.#segment;
    for (;;) {
      const { offset, position } = await this.#find(from, size);
      const end = Math.min(size.bytes, position + bytesMax);
      let found = splitFrames(await store.readRange(position, end), offset);
      if (found.ends.length === 0) {
        // The frame may be longer than what was read.
        const frameBytes = (await store.frameBytes(position, size.bytes)) ?? 0;
        found = splitFrames(await store.readRange(position, position + frameBytes), offset);
      }
      const next = found.offsets.at(-1) ?? 0;
      if (next > from) {
        this.#note(next, position + (found.ends.at(-1) ?? 0));
        return { ...found, position };
      }
      if (this.#rebuilt !== undefined) {
        throw damagedRecord({ offset: from, file: store.path, position }, "a complete frame");
      }
      this.#places.clear();
      this.#rebuilt = await this.#walk(size);
    }
  }

  /** See `SegmentReader.read`. */
  async read(from: Offset, limits: FrameLimits, size: StoreSize): Promise<FrameRange> {
    const stored = await this.readStored(from, limits.bytesMax, size);
    const end = Math.min(from + limits.recordsMax, limits.end ?? Number.POSITIVE_INFINITY);
    const parts: Uint8Array[] = [];
    const ends: number[] = [];
    let bytes = 0;
    let start = 0;
    for (const [at, frameEnd] of stored.ends.entries()) {
      const first = stored.offsets[at]!;
      const last = Math.min(stored.offsets[at + 1]!, end);
      frame.start = start + HEADER_BYTES;
      frame.end = frameEnd;
      frame.offset = first;
      readEnvelope(stored.bytes, frame, envelope);
      const { count, raftIndex, appendTimeUs, isLastOfEntry: lastOfEntry, isRun } = envelope;
      for (let offset = Math.max(first, from); offset < last; offset += 1) {
        const part = isRun
          ? encodeRemoved({ offset: toOffset(offset), raftIndex, appendTimeUs, lastOfEntry })
          : stored.bytes.subarray(start, frameEnd);
        if (part === undefined || (ends.length > 0 && bytes + part.length > limits.bytesMax)) break;
        parts.push(part);
        bytes += part.length;
        ends.push(bytes);
      }
      if (first + count > from + ends.length) break;
      start = frameEnd;
    }
    const place = { file: this.#segment.store.path, position: toPosition(stored.position) };
    return { bytes: concat(parts), first: from, ends, ...place };
  }

  /** See `Segment.readRun`. Removed records cost nothing here. */
  async readRun(from: Offset, limits: FrameLimits, size: StoreSize): Promise<FrameRun | undefined> {
    const { offset, position } = await this.#find(from, size);
    const sizeBytes = Math.min(limits.bytesMax, size.bytes - position);
    const place = { first: toOffset(offset), position, sizeBytes };
    const run = await readFrameRun(this.#segment.store, place, limits);
    if (run.resumeOffset <= from) return undefined;
    this.#note(run.resumeOffset, position + run.endAt);
    const end = limits.end ?? Number.POSITIVE_INFINITY;
    let { count } = run;
    while (count > 0 && run.offsets[count - 1]! >= end) count -= 1;
    return { ...run, count, resumeOffset: Math.min(run.resumeOffset, end) };
  }

  #note(offset: number, position: number): void {
    if (this.#places.size >= PLACES_MAX) this.#places.clear();
    this.#places.set(offset, position);
  }

  /** The frame that stands for `offset`, as the index says. */
  async #find(offset: number, size: StoreSize): Promise<Place> {
    const known = this.#places.get(offset);
    if (known !== undefined && known < size.bytes) return { offset, position: known };
    const { index } = this.#segment;
    const entries = this.#rebuilt?.length ?? Math.floor((await index.sizeIfThere()) / ENTRY_BYTES);
    let found: Place = { offset: this.#segment.base, position: 0 };
    for (let low = 0, high = entries - 1; low <= high; ) {
      const middle = Math.floor((low + high) / 2);
      const place = this.#rebuilt?.[middle] ?? (await index.place(middle));
      if (place !== undefined && place.offset <= offset && place.position < size.bytes) {
        found = place;
        low = middle + 1;
      } else high = middle - 1;
    }
    return found;
  }

  /** Every frame up to the first that is damaged. */
  async #walk(size: StoreSize): Promise<readonly Place[]> {
    const places: Place[] = [];
    for await (const { offsets, ends, position } of walkStored(this.#segment, size.bytes)) {
      for (const at of ends.keys()) {
        const start = at === 0 ? 0 : ends[at - 1]!;
        places.push({ offset: offsets[at]!, position: position + start });
      }
    }
    return places;
  }
}

const PLACES_MAX = 64;

/** Walks the frames of such a segment from a place on, up to the first that is damaged or cannot be read. */
export async function* walkStored(
  { base, store }: Pick<SegmentParts, "base" | "store">,
  sizeBytes: number,
  from: Place = { offset: base, position: 0 },
): AsyncGenerator<PlacedRuns, void, void> {
  let { offset, position } = from;
  while (position < sizeBytes) {
    try {
      const frameBytes = (await store.frameBytes(position, sizeBytes)) ?? 0;
      const end = Math.min(sizeBytes, position + Math.max(WINDOW_BYTES, frameBytes));
      const found = splitFrames(await store.readRange(position, end), offset);
      if (found.ends.length === 0) return;
      yield { ...found, position };
      offset = found.offsets.at(-1) ?? offset;
      position += found.ends.at(-1) ?? 0;
    } catch (error) {
      if (hasReason(error, "STORE_CORRUPT")) return;
      throw error;
    }
  }
}

/** How far such a segment goes, up to the first damaged frame. */
export async function measureStored({ base, store }: SegmentParts): Promise<StoreSize> {
  let end: Place = { offset: base, position: 0 };
  for await (const { offsets, ends, position } of walkStored({ base, store }, await store.size())) {
    end = { offset: offsets.at(-1) ?? base, position: position + (ends.at(-1) ?? 0) };
  }
  return { records: end.offset - base, bytes: end.position };
}
