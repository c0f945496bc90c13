// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds
/* Reads a sparse segment from front to back, without relying on its index. */
import { concat } from "../base/bytes.ts";
import { hasReason } from "../base/errors.ts";
import { MIB } from "../base/units.ts";
import { type FrameBatch, singleFrame } from "./frame.ts";
import { ENTRY_BYTES, encodePlaces, type StoreSize } from "./segment-index.ts";
import type { SegmentParts } from "./segment-repair.ts";
import { EMPTY_WITH_BATCHES, grownBy } from "./segment-size.ts";
import { eachFrame, type Place, type PlacedRuns, splitFrames } from "./stored-runs.ts";

const WINDOW_BYTES = MIB;

/** Walks the frames from a place on, up to the first that is damaged or cannot be read. */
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

/** The index entries of the frames before the first damaged one, and the place at which those frames end. */
export async function indexOfStore(
  segment: SegmentParts,
  sizeBytes: number,
): Promise<{ readonly entries: Uint8Array; readonly end: Place }> {
  const parts: Uint8Array[] = [];
  let end: Place = { offset: segment.base, position: 0 };
  for await (const stored of walkStored(segment, sizeBytes)) {
    parts.push(encodePlaces(eachFrame(stored), stored.position));
    end = { offset: stored.offsets.at(-1)!, position: stored.position + stored.ends.at(-1)! };
  }
  return { entries: concat(parts), end };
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
