// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds
import { EMPTY_BYTES, readU64, viewOf } from "../base/bytes.ts";
import { hasReason, platformCode } from "../base/errors.ts";
import { firstNotBefore } from "../base/search.ts";
import { type Offset, toPosition } from "../base/units.ts";
import { damagedRecord } from "./errors.ts";
import { compareIndex, type ScrubStep } from "./index-check.ts";
import type { FrameLimits, FrameRange } from "./read-types.ts";
import { HEADER_BYTES, type OnRead } from "./scan.ts";
import { ENTRY_BYTES, type StoreSize } from "./segment-index.ts";
import { isStoreSound, rebuildIndex, type SegmentParts } from "./segment-repair.ts";

export type Work = () => Promise<void>;

/** Records that one read looks up at most: 128 KiB of index. */
const READ_RECORDS_MAX = 8192;

/** Runs `work`, which writes to the index, while nothing else does. */
export type WriteIndex = (work: Work) => Promise<void>;

/** Frames that were found sound. */
interface Found {
  readonly bytes: Uint8Array;
  /** Where they begin in the store, and where the last one ends; fewer than two: none. */
  readonly positions: Float64Array;
  /** Something did not fit after the last of them, or the disk could not read it. */
  readonly stopped: { readonly cause: unknown } | undefined;
}

/** Reads a segment's frames, and rebuilds its index when that does not fit. */
export class SegmentReader {
  readonly #segment: SegmentParts;
  readonly #writeIndex: WriteIndex | undefined;
  /** The index was compared with the store: looking again is of no use. */
  #isChecked = false;
  #checking: Promise<void> | undefined;
  /** The index is wrong and may not be rebuilt: positions are found in the store. */
  #doesWalk = false;
  /** Where the last walk ended: a reader that goes on there need not begin at the front. */
  #walkFrom = { record: 0, position: 0 };

  /** @param writeIndex undefined when nothing may be written: then positions are found by walking the store */
  constructor(segment: SegmentParts, writeIndex: WriteIndex | undefined) {
    this.#segment = segment;
    this.#writeIndex = writeIndex;
  }

  /**
   * Reads frames from offset `from` on, which must be within `size`. Each frame's length
   * is compared with the index. Ends before a damaged one.
   *
   * @throws STORE_CORRUPT when the frame at `from` is damaged
   */
  async read(from: Offset, limits: FrameLimits, size: StoreSize): Promise<FrameRange> {
    const record = from - this.#segment.base;
    const wanted = { record, count: recordsWanted(record, limits, size), limits, size };
    let found = await this.#find(wanted);
    if (found.stopped !== undefined && !this.#isChecked) {
      this.#checking ??= this.#checkIndex(size);
      await this.#checking;
      found = await this.#find(wanted);
    }
    const { bytes, positions, stopped } = found;
    const start = positions[0];
    const file = this.#segment.store.path;
    if (start === undefined || positions.length < 2) {
      throw damagedRecord(
        { offset: from, file, position: start },
        "a complete frame",
        stopped?.cause,
      );
    }
    const ends: number[] = [];
    for (let at = 1; at < positions.length; at += 1) ends.push(positions[at]! - start);
    return { bytes, first: from, ends, file, position: toPosition(start) };
  }

  /** Something was repaired: if the index does not fit, it is compared with the store again. */
  lookAgain(): void {
    this.#isChecked = false;
    this.#checking = undefined;
  }

  /**
   * Verifies the frames of `size` and compares all entries of the index with them, one window in each step. It corrects
   * wrong entries.
   *
   * @throws the platform's error after the last step, if an entry could not be written
   */
  async *scrub(size: StoreSize, onRead: OnRead): AsyncGenerator<ScrubStep, void, void> {
    const { index } = this.#segment;
    this.lookAgain();
    let from = { record: 0, position: 0 };
    let failure: unknown;
    for await (const window of compareIndex(this.#segment, size.bytes, onRead)) {
      const { stored, firstFrame, entries, isRight } = window;
      if (!isRight && failure === undefined) {
        await this.#writeIndex?.(() => index.writeEntries(firstFrame, entries)).catch((error) => {
          if (platformCode(error) === undefined) throw error;
          failure = error;
        });
      }
      from = { record: firstFrame + stored.ends.length, position: window.endPosition };
      yield { stored, isIndexCorrected: !isRight && failure === undefined };
    }
    if (failure !== undefined) throw failure;
    if (from.record < size.records) yield* this.#scrubAfterDamage(size, from, onRead);
  }

  /** Without checksums, the lengths of the frames count only if they lead exactly to the end of the store. */
  async *#scrubAfterDamage(
    size: StoreSize,
    from: { readonly record: number; readonly position: number },
    onRead: OnRead,
  ): AsyncGenerator<ScrubStep, void, void> {
    const { base, index, store } = this.#segment;
    const scan = () =>
      store.scan({ size: size.bytes, base, from, recordEnd: size.records, onRead });
    let [isRight, isWhole] = [true, false];
    try {
      for await (const { starts, record, end } of scan()) {
        isRight = (await index.matches(starts, record)) && isRight;
        isWhole = end === size.bytes && record + starts.length === size.records;
        onRead(starts.length * ENTRY_BYTES);
        yield { isIndexCorrected: false };
      }
    } catch (error) {
      if (!hasReason(error, "STORE_CORRUPT")) throw error;
    }
    // The read of the damaged frame need not repeat the comparison.
    this.#isChecked ||= !isWhole;
    if (isRight || !isWhole) return;
    for await (const { starts, record } of scan()) {
      await this.#writeIndex?.(async () => void (await index.correct(starts, record)));
      onRead(starts.length * ENTRY_BYTES);
      yield { isIndexCorrected: true };
    }
  }

  async #find(wanted: Wanted): Promise<Found> {
    const { count, limits } = wanted;
    const positions = await this.#positions(wanted);
    let fitting = recordsThatFit(positions, limits.bytesMax);
    let stopped: Found["stopped"] =
      fitting >= positions.length - 1 && fitting < count ? { cause: undefined } : undefined;
    while (fitting > 0) {
      try {
        const start = positions[0] ?? 0;
        const bytes = await this.#segment.store.readRange(start, positions[fitting]!);
        const sound = soundFrames(bytes, positions.subarray(0, fitting + 1));
        if (sound < fitting) stopped = { cause: undefined };
        const kept = positions.subarray(0, sound + 1);
        return { bytes: bytes.subarray(0, kept[sound]! - start), positions: kept, stopped };
      } catch (error) {
        if (!hasReason(error, "STORE_CORRUPT")) throw error;
        // Tries the frames before the damaged place.
        stopped = { cause: error };
        fitting = Math.floor(fitting / 2);
      }
    }
    return { bytes: EMPTY_BYTES, positions: positions.subarray(0, 1), stopped };
  }

  async #positions({ record, count, size }: Wanted): Promise<Float64Array> {
    if (this.#doesWalk) return await this.#walk(record, count, size);
    const positions = await this.#segment.index.positions(record, count, size);
    if (positions.length >= 2 || this.#writeIndex !== undefined || !this.#isChecked)
      return positions;
    // Index and store are both damaged, and nothing may be repaired: finds the frames before the damage.
    return await this.#walk(record, count, size);
  }

  /** Called when index and store do not fit: if the store is sound, the index is wrong. */
  async #checkIndex(size: StoreSize): Promise<void> {
    try {
      const isSound = await isStoreSound(this.#segment, size);
      if (!isSound) return;
      if (this.#writeIndex === undefined) this.#doesWalk = true;
      else await this.#writeIndex(() => rebuildIndex(this.#segment, size));
    } finally {
      this.#isChecked = true;
    }
  }

  /** As `SegmentIndex.positions`, but found by reading the store. */
  async #walk(record: number, count: number, size: StoreSize): Promise<Float64Array> {
    const from = this.#walkFrom.record <= record ? this.#walkFrom : { record: 0, position: 0 };
    const positions = new Float64Array(count + 1);
    let found = 0;
    const options = { size: size.bytes, base: this.#segment.base, from, recordEnd: record + count };
    for await (const run of this.#segment.store.scan(options)) {
      for (const start of run.starts.slice(Math.max(0, record - run.record))) {
        positions[found] = start;
        found += 1;
      }
      positions[found] = run.end;
      this.#walkFrom = { record: run.record + run.starts.length, position: run.end };
    }
    return positions.subarray(0, found === 0 ? 0 : found + 1);
  }
}

interface Wanted {
  readonly record: number;
  readonly count: number;
  readonly limits: FrameLimits;
  readonly size: StoreSize;
}

/** How many records are worth looking up: about as many as fit, judged by the segment's average. */
function recordsWanted(record: number, limits: FrameLimits, size: StoreSize): number {
  const bytesAverage = size.bytes / size.records;
  const guess = Math.ceil((limits.bytesMax / bytesAverage) * 1.25) + 1;
  return Math.min(guess, limits.recordsMax, READ_RECORDS_MAX, size.records - record);
}

/** Of the records between `positions`, how many take at most `bytesMax`; at least one if there is one. */
function recordsThatFit(positions: Float64Array, bytesMax: number): number {
  if (positions.length < 2) return 0;
  const end = positions[0]! + bytesMax;
  return firstNotBefore(2, positions.length, (at) => positions[at]! <= end) - 1;
}

/** How many of the frames, from the first on, are as long as `positions` says. */
function soundFrames(bytes: Uint8Array, positions: Float64Array): number {
  const view = viewOf(bytes);
  const first = positions[0] ?? 0;
  let start = first;
  for (let at = 1; at < positions.length; at += 1) {
    const end = positions[at]!;
    if (readU64(view, start - first) !== end - start - HEADER_BYTES) return at - 1;
    start = end;
  }
  return positions.length - 1;
}
