import type { ProglogError } from "../base/errors.ts";
import { elementAt } from "../base/errors.ts";
import { type Offset, toOffset, toPosition } from "../base/units.ts";
import { ifSound, storeCorrupt } from "./errors.ts";
import { checkFrame, type FrameBatch } from "./frame.ts";
import { type FileScan, HEADER_BYTES, type ScanResult } from "./scan.ts";
import type { SegmentIndex, StoreSize } from "./segment-index.ts";
import type { Store } from "./store.ts";

/** A segment as its reader and its repair see it. */
export interface SegmentParts {
  readonly base: Offset;
  readonly store: Store;
  readonly index: SegmentIndex;
}

export interface ClosedSize {
  readonly size: StoreSize;
  readonly doesIndexFit: boolean;
}

/**
 * Finds out how far a segment goes that holds `records` records, since the next one
 * begins after them. Looks at its last record only, unless the index does not fit.
 *
 * Zeros after the last record are allowed: proglog-rs extends its files with them, and leaves them there when it is killed.
 *
 * @throws STORE_CORRUPT when the store has fewer frames, or something else after them
 */
export async function measureClosed(segment: SegmentParts, records: number): Promise<ClosedSize> {
  const { store, base } = segment;
  const fileBytes = await store.size();
  const bytes = await endByIndex(segment, records, fileBytes);
  if (bytes !== undefined && (await store.isZeroFrom(bytes, fileBytes))) {
    return { size: { records, bytes }, doesIndexFit: true };
  }
  const found = await endOfScan(store.scan({ size: fileBytes, base, recordEnd: records }));
  const end = found.validBytes;
  if (found.recordCount === records && (await store.isZeroFrom(end, fileBytes))) {
    return { size: { records, bytes: end }, doesIndexFit: false };
  }
  const state =
    found.recordCount < records
      ? `only ${found.recordCount} complete records`
      : `${fileBytes - end} trailing bytes after its records`;
  throw storeCorrupt(
    `Cannot open "${store.path}": it has ${state}, expected exactly ${records} records before the next segment`,
    { file: store.path, offset: base + found.recordCount, position: end },
  );
}

/** Where the last of `records` ends as the index says, if that is before `fileBytes`. */
export async function endByIndex(
  segment: SegmentParts,
  records: number,
  fileBytes: number,
): Promise<number | undefined> {
  if (records === 0) return 0;
  const start = await segment.index.position(records - 1);
  if (start === undefined) return undefined;
  const frameBytes = await segment.store.frameBytes(start, fileBytes);
  return frameBytes === undefined ? undefined : start + frameBytes;
}

/** True when the first `size.bytes` bytes of the store can be read and are `size.records` whole frames. */
export async function isStoreSound(segment: SegmentParts, size: StoreSize): Promise<boolean> {
  const { store, base } = segment;
  const scan = store.scan({ size: size.bytes, base, recordEnd: size.records });
  const found = await ifSound(endOfScan(scan));
  return found?.validBytes === size.bytes && found.recordCount === size.records;
}

export async function endOfScan(scan: FileScan): Promise<ScanResult> {
  let step = await scan.next();
  while (step.done !== true) step = await scan.next();
  return step.value;
}

/** Writes the index anew, out of the first `size.bytes` bytes of the store. */
export async function rebuildIndex(segment: SegmentParts, size: StoreSize): Promise<void> {
  const scan = { size: size.bytes, base: segment.base, recordEnd: size.records };
  for await (const { starts, record } of segment.store.scan(scan)) {
    await segment.index.correct(starts, record);
  }
}

/**
 * Writes sound frames over damaged ones of the same offsets, then the entries of the index. Frames are the
 * same on all replicas, so they take exactly the place of those they replace: it is found from both
 * neighbours, which must be sound. Nothing else is written to, so what a crash leaves of it is damaged or
 * whole, and may be repaired again.
 *
 * @param size of what is written in the segment; the batch lies within
 * @throws STORE_CORRUPT when they do not fit between their neighbours: nothing is changed, and a
 *   wider range is wanted, which includes these
 */
export async function repairRange(
  segment: SegmentParts,
  size: StoreSize,
  batch: FrameBatch,
): Promise<void> {
  const { store, index, base } = segment;
  const record = batch.firstOffset - base;
  const start = await placeOf(segment, size, batch);
  if (start === undefined) {
    const last = batch.firstOffset + batch.count - 1;
    throw storeCorrupt(
      `Cannot repair "${store.path}": offsets ${batch.firstOffset} to ${last} do not fit between ` +
        "the adjacent records, so the corruption may extend further",
      { offset: batch.firstOffset, file: store.path },
    );
  }
  await store.write((file) => file.write([batch.bytes], toPosition(start)));
  const starts = Array.from({ length: batch.count }, (_, at) => {
    return at === 0 ? start : start + elementAt(batch.ends, at - 1);
  });
  await index.correct(starts, record);
}

/** Where the batch belongs; undefined when that is not certain. */
async function placeOf(
  segment: SegmentParts,
  size: StoreSize,
  batch: FrameBatch,
): Promise<number | undefined> {
  const { store, index, base } = segment;
  const { length: bytes } = batch.bytes;
  const record = batch.firstOffset - base;
  const end = record + batch.count;
  /** True when it ends there where the next frame begins, and begins where the one at `before` ends. */
  const fits = async (start: number | undefined, before: number | undefined): Promise<boolean> => {
    if (start === undefined || !(start >= 0 && start + bytes <= size.bytes)) return false;
    const isEndSound =
      end === size.records
        ? start + bytes === size.bytes
        : (await soundEnd(segment, size, start + bytes, base + end)) !== undefined;
    if (!isEndSound) return false;
    if (record === 0) return start === 0;
    return (
      before !== undefined && (await soundEnd(segment, size, before, base + record - 1)) === start
    );
  };
  const before = record === 0 ? undefined : await index.position(record - 1);
  const endAt = end === size.records ? size.bytes : await index.position(end);
  for (const start of [await index.position(record), (endAt ?? Number.NaN) - bytes]) {
    if (await fits(start, before)) return start;
  }
  // The index is damaged there. If all frames before are sound, the place is found by their lengths.
  const walkTo = async (recordEnd: number) => {
    const found = await ifSound(endOfScan(store.scan({ size: size.bytes, base, recordEnd })));
    return found?.recordCount === recordEnd ? found.validBytes : undefined;
  };
  const start = await walkTo(record);
  return (await fits(start, await walkTo(Math.max(0, record - 1)))) ? start : undefined;
}

/** Where the frame ends that begins at `at`; undefined when none of that offset does. */
async function soundEnd(
  { store }: SegmentParts,
  size: StoreSize,
  at: number,
  offset: number,
): Promise<number | undefined> {
  const frameBytes = at < 0 ? undefined : await ifSound(store.frameBytes(at, size.bytes));
  if (frameBytes === undefined) return undefined;
  const end = at + frameBytes;
  const data = await ifSound(store.readRange(at + HEADER_BYTES, end));
  const isSound = data !== undefined && checkFrame(data, toOffset(offset)) === "valid";
  return isSound ? end : undefined;
}

/** Damage that was found while a segment was compacted, or that cannot be repaired in its place. */
export function damagedAt(offset: number, file: string): ProglogError {
  return storeCorrupt(
    `Cannot use "${file}" without repair: the record at offset ${offset} is corrupt`,
    { offset, file },
  );
}
