/* Reads a segment from front to back, without relying on its index. */
import { hasReason } from "../base/errors.ts";
import { MIB } from "../base/units.ts";
import { type FrameBatch, hasChecksum, singleFrame } from "./frame.ts";
import { HEADER_BYTES, type OnRead, RECORD_BYTES_MAX } from "./scan.ts";
import { ENTRY_BYTES, type StoreSize } from "./segment-index.ts";
import type { SegmentParts } from "./segment-repair.ts";
import { EMPTY_WITH_BATCHES, grownBy } from "./segment-size.ts";
import { eachFrame, type Place, type PlacedRuns, splitFrames } from "./stored-runs.ts";

const WINDOW_BYTES = MIB;

/** A corrupt length must not decide how much memory is taken, so a longer frame is verified in windows first. */
export const UNVERIFIED_BYTES_MAX = 8 * MIB;

/**
 * The size of the frame at a place, if it may be read as a whole.
 * @throws STORE_CORRUPT when the disk cannot read it
 */
export async function readableFrameBytes(
  store: SegmentParts["store"],
  { offset, position }: Place,
  sizeBytes: number,
  onRead?: OnRead,
): Promise<number | undefined> {
  const frameBytes = await store.frameBytes(position, sizeBytes);
  onRead?.(HEADER_BYTES);
  if (frameBytes === undefined || frameBytes <= UNVERIFIED_BYTES_MAX) return frameBytes;
  const length = frameBytes - HEADER_BYTES;
  if (length > RECORD_BYTES_MAX) return undefined;
  async function* parts() {
    const buffer = new Uint8Array(WINDOW_BYTES);
    for (let at = 0; at < length; at += WINDOW_BYTES) {
      const part = buffer.subarray(0, Math.min(WINDOW_BYTES, length - at));
      await store.readInto(part, position + HEADER_BYTES + at);
      onRead?.(part.length);
      yield part;
    }
  }
  return (await hasChecksum(parts(), { length, offset })) ? frameBytes : undefined;
}

/** Walks the frames from a place on, up to the first that is damaged or cannot be read. */
export async function* walkStored(
  { base, store }: Pick<SegmentParts, "base" | "store">,
  sizeBytes: number,
  from: Place = { offset: base, position: 0 },
  onRead?: OnRead,
): AsyncGenerator<PlacedRuns, void, void> {
  let { offset, position } = from;
  while (position < sizeBytes) {
    try {
      const frameBytes = await readableFrameBytes(store, { offset, position }, sizeBytes, onRead);
      if (frameBytes === undefined) return;
      const end = Math.min(sizeBytes, position + Math.max(WINDOW_BYTES, frameBytes));
      onRead?.(end - position);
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

/** The size of the frames that begin below the offset `end`, up to the first damaged one. */
export async function measureStored(
  segment: SegmentParts,
  end = Number.POSITIVE_INFINITY,
): Promise<StoreSize> {
  let size = EMPTY_WITH_BATCHES;
  let hasBatches = false;
  for await (const stored of walkStored(segment, await segment.store.size())) {
    for (const frame of eachFrame(stored)) {
      if (frame.firstOffset >= end) break;
      size = grownBy(size, frame);
      hasBatches ||= frame.isBatch === true;
    }
  }
  return hasBatches ? size : { records: size.records, bytes: size.bytes };
}

/** The frame to which the last entry of the index points, and its position; undefined if it is damaged. */
export async function lastIndexedFrame(
  segment: SegmentParts,
): Promise<(FrameBatch & { readonly position: number }) | undefined> {
  const { index, store } = segment;
  const count = Math.floor((await index.sizeIfThere()) / ENTRY_BYTES);
  const place = count === 0 ? undefined : await index.place(count - 1);
  if (place === undefined) return undefined;
  for await (const { bytes, ends, position } of walkStored(segment, await store.size(), place))
    return { ...singleFrame(bytes.subarray(0, ends[0]), place.offset), position };
  return undefined;
}
