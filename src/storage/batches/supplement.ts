// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds
/*
 * The supplement of a stored batch has what Kafka's format cannot express, so that the batch decodes to exactly the frames
 * from which it was built. It is compressed with zstd, and its numbers are varints:
 *
 *     [span count]
 *     per span:   [offset count][flags u8][change of the Raft index][change of the append time]
 *     per record: [bytes to drop from its end][length][bytes to add]
 *
 * A record is first converted from Kafka's format, and then corrected at its end. That usually removes a timestamp that the
 * client had not set, or restores its microseconds. Any other difference only makes the correction longer.
 */
import type { Allocate } from "../../base/buffer-pool.ts";
import { ByteReader, ByteWriter, MalformedBytesError, type RecordSpans } from "../../base/bytes.ts";
import { decompress } from "../../platform/codecs/decompress.ts";
import { compressZstd } from "../../platform/codecs/zstd.ts";
import { copyBytes } from "../../platform/copy-bytes.ts";
import type { EntryMark } from "../frame.ts";
import { BATCH } from "./kafka-format.ts";
import { DECLARED_BYTES_MAX, encodeStoredBatch, type StoredBatch } from "./stored-batch.ts";

const IS_REMOVED = 1;
const IS_LAST_OF_ENTRY = 2;
const HAS_LOWER_INDEX = 4;
const HAS_EARLIER_TIME = 8;

/** A converted record ends with its time and its tombstone flag, which take at most this many bytes. */
const TRAILER_BYTES_MAX = 11;

/** Consecutive records of one entry, or a run of removed records. `lastOfEntry` describes the last one. */
export interface Span extends EntryMark {
  readonly count: number;
  readonly isRemoved: boolean;
}

/** @param converted what `originals` become when they are converted to Kafka's format and back */
export function encodeSupplement(
  spans: readonly Span[],
  originals: RecordSpans,
  converted: RecordSpans,
  level?: number,
): Uint8Array {
  const writer = writeSpans(spans);
  for (let at = 0; at < originals.count; at += 1) {
    const original = originals.bytes.subarray(originals.starts[at], originals.ends[at]);
    const result = converted.bytes.subarray(converted.starts[at], converted.ends[at]);
    const common = commonPrefixLength(original, result);
    writer.varint(result.length - common).sized(original.subarray(common));
  }
  return compressZstd(writer.bytes, level);
}

/**
 * Returns a producer's batch with a supplement that adds `field` to some records. The batch is not decompressed.
 * @param mark that of the frame which will hold it
 * @param positions of those records, rising
 */
export function withField(
  batch: StoredBatch,
  mark: EntryMark,
  positions: readonly { readonly index: number }[],
  field: Uint8Array,
): StoredBatch {
  const { count, bodyBytes, kafka } = batch;
  const writer = writeSpans([{ ...mark, count, isRemoved: false }]);
  for (let [at, next] = [0, 0]; at < count; at += 1) {
    writer.u8(0);
    if (positions[next]?.index !== at) writer.u8(0);
    else {
      writer.sized(field);
      next += 1;
    }
  }
  const recordBytes = batch.recordBytes + positions.length * field.length;
  const supplement = compressZstd(writer.bytes);
  const head = { count, recordBytes, bodyBytes, supplement, kafkaBytes: kafka.length };
  return encodeStoredBatch(head, (target) => {
    target.set(kafka);
    target.writeBigInt64BE(-1n, BATCH.baseOffsetAt);
  });
}

function writeSpans(spans: readonly Span[]): ByteWriter {
  const writer = new ByteWriter().varint(spans.length);
  let previous = { raftIndex: 0, appendTimeUs: 0 };
  for (const span of spans) {
    const indexChange = span.raftIndex - previous.raftIndex;
    const timeChange = span.appendTimeUs - previous.appendTimeUs;
    const flags =
      (span.isRemoved ? IS_REMOVED : 0) |
      (span.lastOfEntry ? IS_LAST_OF_ENTRY : 0) |
      (indexChange < 0 ? HAS_LOWER_INDEX : 0) |
      (timeChange < 0 ? HAS_EARLIER_TIME : 0);
    writer.varint(span.count).u8(flags).varint(Math.abs(indexChange)).varint(Math.abs(timeChange));
    previous = span;
  }
  return writer;
}

function commonPrefixLength(left: Uint8Array, right: Uint8Array): number {
  const end = Math.min(left.length, right.length);
  const likely = Math.max(0, end - TRAILER_BYTES_MAX);
  let length =
    Buffer.compare(left.subarray(0, likely), right.subarray(0, likely)) === 0 ? likely : 0;
  while (length < end && left[length] === right[length]) length += 1;
  return length;
}

/**
 * Restores the original records of a batch. The result takes over the lists of `converted`.
 * @throws {Error} if the supplement is malformed
 */
export function applySupplement(
  { recordBytes, supplement }: StoredBatch,
  converted: RecordSpans<Uint32Array>,
  allocate?: Allocate,
): { readonly spans: readonly Span[]; readonly records: RecordSpans<Uint32Array> } {
  const source = decompress("zstd", supplement, { bytesMax: DECLARED_BYTES_MAX })?.bytes;
  if (source === undefined) throw malformed();
  const reader = new ByteReader(source);
  const spans = readSpans(reader);
  const { count, ends, starts } = converted;
  const bytes = allocate?.(recordBytes) ?? new Uint8Array(recordBytes);
  let size = 0;
  for (let at = 0; at < count; at += 1) {
    const start = starts[at]!;
    const kept = ends[at]! - start - reader.varint();
    const added = reader.varint();
    reader.skip(added);
    if (kept < 0 || size + kept + added > recordBytes) throw malformed();
    copyBytes(converted.bytes, start, start + kept, bytes, size);
    if (added > 0) copyBytes(source, reader.at - added, reader.at, bytes, size + kept);
    starts[at] = size;
    size += kept + added;
    ends[at] = size;
  }
  if (size !== recordBytes || reader.remaining > 0) throw malformed();
  return { spans, records: { bytes, starts, ends, count } };
}

function readSpans(reader: ByteReader): Span[] {
  const spans: Span[] = [];
  let [raftIndex, appendTimeUs] = [0, 0];
  for (let left = reader.varint(); left > 0; left -= 1) {
    const [count, flags] = [reader.varint(), reader.u8()];
    raftIndex += (flags & HAS_LOWER_INDEX ? -1 : 1) * reader.varint();
    appendTimeUs += (flags & HAS_EARLIER_TIME ? -1 : 1) * reader.varint();
    const isSafe = Number.isSafeInteger(raftIndex) && Number.isSafeInteger(appendTimeUs);
    if (count === 0 || raftIndex < 0 || appendTimeUs < 0 || !isSafe) throw malformed();
    const isRemoved = (flags & IS_REMOVED) !== 0;
    spans.push({
      count,
      isRemoved,
      raftIndex,
      appendTimeUs,
      lastOfEntry: (flags & IS_LAST_OF_ENTRY) !== 0,
    });
  }
  return spans;
}

function malformed(): MalformedBytesError {
  return new MalformedBytesError("The supplement of a stored batch does not match its records");
}
