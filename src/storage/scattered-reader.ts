// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each record, within known bounds
import { readU32 } from "../base/bytes.ts";
import { hasReason } from "../base/errors.ts";
import { firstNotBefore } from "../base/search.ts";
import { KIB } from "../base/units.ts";
import { copyBytes } from "../platform/copy-bytes.ts";
import type { BatchCache } from "./batches/batch-cache.ts";
import { batchFrameOf, type DecodedBatch } from "./batches/batch-frame.ts";
import { type BlockCache, CachedBlocks } from "./block-cache.ts";
import { newEnvelope, readEnvelope } from "./frame.ts";
import { ReadPlan } from "./read-plan.ts";
import type { ScatteredLimits } from "./read-types.ts";
import type { RunBuilder } from "./run-builder.ts";
import { HEADER_BYTES } from "./scan.ts";
import type { StoreSize } from "./segment-index.ts";
import type { SegmentParts } from "./segment-repair.ts";
import type { Stretch, StretchFinder } from "./stretches.ts";

/** Larger records are not cached: their read costs little beside their processing. */
export const CACHED_BYTES_MAX = 8 * KIB;

const MISSES_PER_RECORD = 2;

/** The offsets that are located together. */
const LOCATED_MAX = 256;

/** One round decompresses at most about this many times its limit, during which nothing else runs. */
const DECODED_FACTOR = 4;

/** In place of the number of a piece: the record is in a cache. */
const NO_PIECE = -2;

/** Shared by all calls, which are synchronous. */
const envelope = newEnvelope();
const frame = { start: 0, end: 0, offset: 0 };

interface CachedRecord {
  readonly body: Uint8Array;
  readonly appendTimeUs: number;
}

type Keep = (record: CachedRecord, bytes: number) => void;

interface ScatteredSegment extends SegmentParts {
  readonly written: StoreSize;
  readonly batchCache: BatchCache;
  readonly blockCache: BlockCache;
}

/** What one round knows of its offsets. */
interface Round {
  readonly plan: ReadPlan;
  /** For each offset that the round covers. */
  readonly pieces: number[];
  readonly keeps: (Keep | undefined)[];
}

/**
 * Reads the records of a segment at a list of offsets: see `Log.readScattered`.
 *
 * 1. Hot records whose reads need the thread pool come from the block cache.
 * 2. The index gives a stretch of the store for each of the others (`stretches.ts`).
 * 3. A round reads as many stretches as its memory allows, and near ones together (`read-plan.ts`).
 * 4. Each wanted frame is verified. Its checksum covers its offset, so a wrong index cannot yield another record.
 */
export class ScatteredReader {
  readonly #segment: ScatteredSegment;
  readonly #finder: StretchFinder;
  /** Only records whose checksums were verified. Decoded batches have a cache of their own. */
  readonly #records: CachedBlocks<CachedRecord>;

  constructor(segment: ScatteredSegment, finder: StretchFinder) {
    this.#segment = segment;
    this.#finder = finder;
    this.#records = new CachedBlocks(segment.blockCache, MISSES_PER_RECORD);
  }

  /** Forgets what it has read, because the files were cut, repaired or closed. */
  reset(): void {
    this.#records.clear();
  }

  /** @param offsets written ones @returns how many of the first ones are done */
  async read(offsets: readonly number[], into: RunBuilder, limits: ScatteredLimits) {
    const { base, batchCache } = this.#segment;
    let doneCount = 0;
    while (doneCount < offsets.length) {
      const some = offsets.slice(doneCount, doneCount + LOCATED_MAX);
      const cached = some.map((offset) => this.#records.use(offset - base));
      const missing = some.filter((_, at) => cached[at] === undefined);
      const finding = this.#finder.find(missing, limits.pieceBytesMax);
      const stretches = Array.isArray(finding) ? finding : await finding;
      let next = 0;
      const sources = cached.map((record) => record ?? stretches[next++]);
      for (let first = 0; first < some.length;) {
        const round = this.#plan(some, sources, first, limits);
        const reading = round.plan.read(batchCache);
        if (reading !== undefined) await reading;
        const count = this.#take(some, sources, first, round, into);
        round.plan.release();
        first += count;
        doneCount += count;
        if (count === 0 || into.isFull || (limits.endsAtBatch && into.decoded)) return doneCount;
        // Unless a batch has left its cache meanwhile, the frame is damaged.
        if (count < round.pieces.length && round.pieces[count] !== NO_PIECE) return doneCount;
        if (sources[first] === undefined && first < some.length) break;
      }
    }
    return doneCount;
  }

  #plan(
    offsets: readonly number[],
    sources: readonly (CachedRecord | Stretch | undefined)[],
    first: number,
    { pieceBytesMax, endsAtBatch }: ScatteredLimits,
  ): Round {
    const { base, batchCache, store, written } = this.#segment;
    const round: Round = { plan: new ReadPlan(store, pieceBytesMax), pieces: [], keeps: [] };
    const ratio = (written.batches?.decodedBytes ?? written.bytes) / written.bytes;
    let decodedBytesLeft = DECODED_FACTOR * pieceBytesMax;
    let previous: Stretch | undefined;
    let piece = NO_PIECE;
    for (let at = first; at < offsets.length; at += 1) {
      const source = sources[at];
      if (source === undefined) break;
      if ("body" in source) {
        round.pieces.push(NO_PIECE);
        round.keeps.push(undefined);
        continue;
      }
      if (source.start !== previous?.start) {
        if (decodedBytesLeft <= 0 || (endsAtBatch && previous?.mayBeBatch)) break;
        const isDecoded = written.batches && batchCache.find(this.#segment, source.offset);
        // The batches with which a round begins could leave their cache during a read.
        if (!isDecoded && previous !== undefined && round.plan.isEmpty) break;
        piece = isDecoded ? NO_PIECE : round.plan.add(source.start, source.end);
        if (piece === -1) break;
        if (!isDecoded) decodedBytesLeft -= ratio * (source.end - source.start);
      }
      // A record that is in the page cache, or is read together with its predecessor, costs less than its entry in the cache.
      const isAlone = piece !== NO_PIECE && piece !== round.pieces.at(-1) && !source.mayBeBatch;
      round.keeps.push(
        isAlone && !store.isCached ? this.#records.noteMiss(offsets[at]! - base) : undefined,
      );
      round.pieces.push(piece);
      previous = source;
    }
    return round;
  }

  /** Adds the records of a round. @returns how many of its offsets are done */
  #take(
    offsets: readonly number[],
    sources: readonly (CachedRecord | Stretch | undefined)[],
    first: number,
    { plan, pieces, keeps }: Round,
    into: RunBuilder,
  ): number {
    const { batchCache, written } = this.#segment;
    for (let at = 0; at < pieces.length; at += 1) {
      const [offset, source, piece] = [offsets[first + at]!, sources[first + at]!, pieces[at]!];
      let isDone: boolean;
      if ("body" in source) isDone = addCached(source, offset, into);
      else {
        const batch = written.batches && batchCache.find(this.#segment, source.offset);
        const place = piece === NO_PIECE ? -1 : plan.placeOf(piece, source.start, source.end);
        isDone = batch
          ? addOfBatch(batch, offset, into)
          : place >= 0 && this.#addStored(plan.bytes, place, source, offset, into, keeps[at]);
      }
      if (!isDone) return at;
    }
    return pieces.length;
  }

  /** @param place where the stretch begins in `bytes` @returns false if the frame is damaged, or its record does not fit */
  #addStored(
    bytes: Uint8Array,
    place: number,
    stretch: Stretch,
    offset: number,
    into: RunBuilder,
    keep: Keep | undefined,
  ): boolean {
    const end = place + stretch.end - stretch.start;
    frame.offset = stretch.isOneFrame ? stretch.offset : offset;
    frame.end = place;
    for (let skipped = stretch.offset; skipped <= frame.offset; skipped += 1) {
      const at = frame.end;
      frame.start = at + HEADER_BYTES;
      if (frame.start > end || readU32(bytes, at + 4) !== 0) return false;
      frame.end = frame.start + readU32(bytes, at);
    }
    if (frame.end > end || readEnvelope(bytes, frame, envelope) !== "valid") return false;
    if (offset >= frame.offset + envelope.count) return false;
    if (envelope.isBatch) {
      const batch = this.#decode(bytes.subarray(frame.start - HEADER_BYTES, frame.end));
      return batch !== undefined && addOfBatch(batch, offset, into);
    }
    if (!envelope.isRecord) return true;
    const { appendTimeUs, bodyAt } = envelope;
    if (keep !== undefined && frame.end - bodyAt <= CACHED_BYTES_MAX) {
      const body = new Uint8Array(frame.end - bodyAt);
      copyBytes(bytes, bodyAt, frame.end, body, 0);
      keep({ body, appendTimeUs }, body.length);
    }
    return into.add(bytes, bodyAt, frame.end, offset, appendTimeUs);
  }

  #decode(bytes: Uint8Array): DecodedBatch | undefined {
    try {
      const found = batchFrameOf(bytes, frame.offset);
      return found && this.#segment.batchCache.decode(this.#segment, found);
    } catch (error) {
      if (hasReason(error, "STORE_CORRUPT")) return undefined;
      throw error;
    }
  }
}

function addCached({ body, appendTimeUs }: CachedRecord, offset: number, into: RunBuilder) {
  return into.add(body, 0, body.length, offset, appendTimeUs);
}

function addOfBatch(batch: DecodedBatch, offset: number, into: RunBuilder): boolean {
  const { count, endOffset: end, firstOffset: first, offsets } = batch;
  if (offset >= end) return false;
  if (into.decoded?.first !== first) into.decoded = { first, end };
  const at = firstNotBefore(0, count, (place) => offsets[place]! < offset);
  return at === count || offsets[at] !== offset || into.addFrom(batch, at);
}
