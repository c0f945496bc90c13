/*
 * A stored batch holds many records as one batch of Kafka's format (ADR 69). Raft entries and frames contain the same bytes:
 *
 *     [offset count][bytes of the records in our format][bytes of Kafka's records when decompressed]
 *     [length of the supplement][supplement: see `supplement.ts`][Kafka's batch: see `kafka-format.ts`]
 *
 * The numbers are varints. Kafka's batch has no producer. Its offset deltas count from the first offset. A batch that the server
 * has built has a supplement. A producer's has one only if it adds marks, and then has the base offset -1. Other base offsets
 * have no meaning.
 */
import {
  ByteReader,
  ByteWriter,
  EMPTY_BYTES,
  MalformedBytesError,
  viewOf,
} from "../../base/bytes.ts";
import { KIB, MIB } from "../../base/units.ts";
import { decompress } from "../../platform/codecs/decompress.ts";
import { BATCH, CODEC_MASK, CODECS } from "./kafka-format.ts";

/** What a decoded record counts beside its bytes. It is about the head of its frame. */
export const DECODED_RECORD_BYTES = 32;

/** A producer's smaller batch would be slow to read. Its records compress better together with their neighbours. */
export const KEPT_BYTES_MIN = 4 * KIB;

/** A batch is decoded in one turn of the event loop, and all of it for any one of its records. */
export const KEPT_BYTES_MAX = 4 * MIB;

/** A batch that declares a larger size of any kind is malformed. */
export const DECLARED_BYTES_MAX = 2 * KEPT_BYTES_MAX;

interface BatchSizes {
  /** The offsets that it covers, including those of removed records. */
  readonly count: number;
  readonly recordBytes: number;
  readonly bodyBytes: number;
}

export interface StoredBatch extends BatchSizes {
  /** The whole encoding, of which the next two are views. */
  readonly bytes: Uint8Array;
  readonly supplement: Uint8Array;
  readonly kafka: Uint8Array;
  /** The rest is from the header of Kafka's batch. */
  readonly codec: number;
  /** False if a producer has sent Kafka's batch. */
  readonly isBuilt: boolean;
  readonly recordCount: number;
  readonly baseTimeMs: number;
}

/** The size by which limits and budgets count a batch. */
export function decodedBytesOf(batch: Pick<StoredBatch, "recordBytes" | "recordCount">): number {
  return batch.recordBytes + batch.recordCount * DECODED_RECORD_BYTES;
}

/**
 * Locates the parts of a batch, without decompressing it.
 * @param isPadded other bytes may follow it
 * @throws MalformedBytesError
 */
export function readStoredBatch(bytes: Uint8Array, isPadded = false): StoredBatch {
  const reader = new ByteReader(bytes);
  const [count, recordBytes, bodyBytes] = [reader.varint(), reader.varint(), reader.varint()];
  const supplement = reader.sized();
  const rest = reader.raw(reader.remaining);
  if (rest.length < BATCH.recordsAt) throw new MalformedBytesError("A stored batch is truncated");
  const view = viewOf(rest);
  if (isPadded) {
    const paddingBytes = rest.length - BATCH.leaderEpochAt - view.getUint32(BATCH.lengthAt);
    if (paddingBytes < 0) throw new MalformedBytesError("A stored batch is truncated");
    return readStoredBatch(bytes.subarray(0, bytes.length - paddingBytes));
  }
  const codec = view.getInt16(BATCH.attributesAt) & CODEC_MASK;
  const recordCount = view.getInt32(BATCH.countAt);
  const isCountValid =
    recordCount > 0 && (supplement.length > 0 ? recordCount <= count : recordCount === count);
  const largest = Math.max(count, bodyBytes, decodedBytesOf({ recordBytes, recordCount }));
  if (!isCountValid || largest > DECLARED_BYTES_MAX || codec >= CODECS.length)
    throw new MalformedBytesError("A stored batch has an impossible header");
  const baseTimeMs = Number(view.getBigInt64(BATCH.baseTimeAt));
  return {
    bytes,
    count,
    recordBytes,
    bodyBytes,
    supplement,
    kafka: rest,
    codec,
    isBuilt: supplement.length > 0 && view.getInt32(BATCH.baseOffsetAt) >= 0,
    recordCount,
    baseTimeMs,
  };
}

/** Encodes what precedes Kafka's batch. */
export function encodeStoredHead(
  { count, recordBytes, bodyBytes }: BatchSizes,
  supplement: Uint8Array = EMPTY_BYTES,
): Uint8Array {
  return new ByteWriter().varint(count).varint(recordBytes).varint(bodyBytes).sized(supplement)
    .bytes;
}

/** @param write fills the `kafkaBytes` bytes of Kafka's batch */
export function encodeStoredBatch(
  head: BatchSizes & { readonly supplement: Uint8Array; readonly kafkaBytes: number },
  write: (kafka: Buffer) => void,
): StoredBatch {
  const before = encodeStoredHead(head, head.supplement);
  const bytes = new Uint8Array(before.length + head.kafkaBytes);
  bytes.set(before);
  write(Buffer.from(bytes.buffer, before.length));
  return readStoredBatch(bytes);
}

/** Kafka's records of a batch, decompressed. They are valid until the next use of a codec. @throws {Error} */
export function bodyOf({ bodyBytes, codec, kafka }: StoredBatch): Uint8Array {
  const name = CODECS[codec];
  const stored = kafka.subarray(BATCH.recordsAt);
  const limits = { bytesMax: bodyBytes, expectedBytes: bodyBytes };
  const body = name === undefined ? stored : decompress(name, stored, limits)?.bytes;
  if (body?.length === bodyBytes) return body;
  throw new MalformedBytesError("A stored batch does not have the size that it declares");
}
