/* The sizes by which retention judges a topic. They are part of its replicated state and of its archive (ADR 76). */
import { ByteReader, ByteWriter, MalformedBytesError } from "../../base/bytes.ts";
import { type Codec, INTEGER, listOf, struct } from "../../base/codec.ts";

/** The records at the offsets [first, end) count as this many bytes. */
export interface SizedRange {
  readonly first: number;
  readonly end: number;
  readonly bytes: number;
}

/** Ranges that are not empty and follow each other without gaps. They may cover only a part of the topic. */
export type RecordSizes = readonly SizedRange[];

/**
 * Adjacent ranges are merged if together they have at most this share of the bytes that follow them. Retention is then
 * this precise for any limit, and the number of ranges grows only with the logarithm of the topic's size.
 */
export const SIZE_PRECISION = 1 / 64;

/** {@link mergeRanges} leaves fewer, even of 2^53 bytes. */
const RANGES_MAX = 8_192;

const STORED = struct({
  firstOffset: INTEGER,
  ranges: listOf(struct({ count: INTEGER, bytes: INTEGER })),
});

export const RECORD_SIZES: Codec<RecordSizes> = {
  write(writer, sizes) {
    const ranges = sizes.map(({ first, end, bytes }) => ({ count: end - first, bytes }));
    STORED.write(writer, { firstOffset: sizes[0]?.first ?? 0, ranges });
  },
  read(reader) {
    const { firstOffset, ranges } = STORED.read(reader);
    let end = firstOffset;
    return ranges.map(({ count, bytes }) => {
      end += count;
      if (count === 0 || !Number.isSafeInteger(end))
        throw new MalformedBytesError(`A range of record sizes has ${count} offsets`);
      return { first: end - count, end, bytes };
    });
  },
};

/** Encodes sizes for a backup. */
export function encodeSizes(sizes: RecordSizes): Uint8Array {
  const writer = new ByteWriter();
  RECORD_SIZES.write(writer, sizes);
  return writer.finish();
}

/** @param bytes empty if the backup has no sizes @throws MalformedBytesError */
export function decodeSizes(bytes: Uint8Array): RecordSizes {
  if (bytes.length === 0) return [];
  const head = new ByteReader(bytes);
  const [, count] = [head.varint(), head.varint()];
  if (count > RANGES_MAX)
    throw new MalformedBytesError(`Record sizes may have ${RANGES_MAX} ranges, got ${count}`);
  const reader = new ByteReader(bytes);
  const sizes = RECORD_SIZES.read(reader);
  if (reader.remaining === 0) return sizes;
  throw new MalformedBytesError(`Record sizes have ${reader.remaining} trailing bytes`);
}

export function totalBytesOf(sizes: RecordSizes): number {
  return sizes.reduce((sum, { bytes }) => sum + bytes, 0);
}

/** The ranges within [first, end). One that is cut keeps its bytes, which are then an upper bound. */
export function sizesWithin(sizes: RecordSizes, first: number, end: number): RecordSizes {
  return sizes
    .map((one) => ({ ...one, first: Math.max(one.first, first), end: Math.min(one.end, end) }))
    .filter((one) => one.first < one.end);
}

/** The bytes of [first, end), assuming that all offsets of a range have the same size. */
export function estimateBytes(sizes: RecordSizes, first: number, end: number): number {
  let bytes = 0;
  for (const range of sizes) {
    const count = Math.min(end, range.end) - Math.max(first, range.first);
    if (count > 0) bytes += (range.bytes * count) / (range.end - range.first);
  }
  return Math.round(bytes);
}

/** Merges ranges as far as {@link SIZE_PRECISION} allows, and those that `isIndivisible` selects. */
export function mergeRanges(
  sizes: RecordSizes,
  isIndivisible: (merged: SizedRange) => boolean,
): RecordSizes {
  const newestFirst: SizedRange[] = [];
  let laterBytes = 0;
  for (const range of sizes.toReversed()) {
    const next = newestFirst.at(-1);
    const merged = next && { first: range.first, end: next.end, bytes: range.bytes + next.bytes };
    if (merged && (merged.bytes <= laterBytes * SIZE_PRECISION || isIndivisible(merged))) {
      newestFirst[newestFirst.length - 1] = merged;
    } else {
      laterBytes += next?.bytes ?? 0;
      newestFirst.push(range);
    }
  }
  return newestFirst.reverse();
}

/** Whether a measurement is worth a Raft entry. The growth of the last range alone is not, until it matters for the limit. */
export function differsMuch(recorded: RecordSizes, measured: RecordSizes, limit: number): boolean {
  const first = measured[0]?.first ?? 0;
  const kept = recorded.filter(({ end }) => end > first);
  return measured.some(({ end, bytes }, at) => {
    const old = kept[at];
    if (old === undefined) return true;
    if (at < measured.length - 1) return old.end !== end || old.bytes !== bytes;
    return Math.abs(bytes - old.bytes) > limit * SIZE_PRECISION;
  });
}
