/*
 * A producer's batch that is stored as it was sent stays in the buffer into which it was received (ADR 50). The layers write
 * their heads into the headroom before it:
 *
 *     [unused][head of the Raft entry][head of the stored batch][Kafka's header, replaced][Kafka's records]
 */
import type { BufferPool, PooledBuffer } from "../../base/buffer-pool.ts";
import type { RecordSpans } from "../../base/bytes.ts";
import { convertStored } from "./batch-frame.ts";
import type { CheckedRecords } from "./from-kafka.ts";
import { BATCH } from "./kafka-format.ts";
import {
  decodedBytesOf,
  encodeStoredHead,
  KEPT_BYTES_MAX,
  KEPT_BYTES_MIN,
  readStoredBatch,
  type StoredBatch,
} from "./stored-batch.ts";
import { replaceHeader } from "./to-kafka.ts";

/** The free bytes before a received batch. An entry with a longer head is encoded into another buffer. */
export const HEADROOM_BYTES = 512;

/** The batch of a producer. Every decoder of its codec must yield the same records from it. */
interface ProducedBatch {
  /** The whole batch, with a correct checksum. */
  readonly bytes: Uint8Array;
  /** If it is set, it consists of the headroom and `bytes`. Its holder keeps it until the batch is acknowledged. */
  readonly buffer?: PooledBuffer | undefined;
  readonly codec: number;
  readonly baseTimeMs: number;
  /** The size of its records when they are decompressed. */
  readonly bodyBytes: number;
}

/**
 * Replaces the header of a producer's batch, so that consumers see no field that the server has not checked.
 * @returns undefined if the batch is not suited for being stored as it is
 */
export function keepBatch(
  { baseTimeMs, bodyBytes, buffer, bytes, codec }: ProducedBatch,
  { hasNullValue, isStandard, maxTimeMs, recordBytes, records, tombstones }: CheckedRecords,
  pool?: BufferPool,
): KeptBatch | undefined {
  const { count } = records;
  const decodedBytes = decodedBytesOf({ recordBytes, recordCount: count });
  // Padding in the compressed form could make it exceed the size by which budgets count it.
  const isPadded = bytes.length - BATCH.recordsAt > decodedBytes + decodedBytes / 16;
  if (!isStandard || isPadded || bodyBytes < KEPT_BYTES_MIN || decodedBytes > KEPT_BYTES_MAX)
    return undefined;
  const head = encodeStoredHead({ count, recordBytes, bodyBytes });
  const stored =
    buffer?.bytes.subarray(HEADROOM_BYTES - head.length) ??
    new Uint8Array(head.length + bytes.length);
  stored.set(head);
  if (buffer === undefined) stored.set(bytes, head.length);
  const kafka = Buffer.from(stored.buffer, stored.byteOffset + head.length, bytes.length);
  replaceHeader(kafka, { baseOffset: 0, endOffset: count, count, baseTimeMs, maxTimeMs }, codec);
  return new KeptBatch(
    readStoredBatch(stored),
    { ...records, hasNullValue, tombstones },
    buffer,
    pool,
  );
}

/** Valid records in the form in which they can be stored. They are converted only if a feature reads {@link bytes}. */
export class KeptBatch implements RecordSpans<Uint32Array> {
  readonly stored: StoredBatch;
  readonly starts: Uint32Array;
  readonly ends: Uint32Array;
  readonly count: number;
  readonly hasNullValue: boolean;
  /** See `CheckedRecords`. */
  readonly tombstones: readonly number[];
  /** The buffer that ends with {@link stored}, while its headroom is unused. */
  #received: PooledBuffer | undefined;
  #pool: BufferPool | undefined;
  #converted: PooledBuffer | undefined;
  #bytes: Uint8Array | undefined;

  constructor(
    stored: StoredBatch,
    {
      starts,
      ends,
      count,
      hasNullValue,
      tombstones,
    }: CheckedRecords["records"] & Pick<CheckedRecords, "hasNullValue" | "tombstones">,
    received?: PooledBuffer,
    pool?: BufferPool,
  ) {
    this.stored = stored;
    this.starts = starts;
    this.ends = ends;
    this.count = count;
    this.hasNullValue = hasNullValue;
    this.tombstones = tombstones;
    this.#received = received;
    this.#pool = pool;
  }

  get bytes(): Uint8Array {
    return this.#bytes ?? this.convert();
  }

  /** Computes {@link bytes}. @param body the decompressed records, without which the batch is decompressed again */
  convert(body?: Uint8Array): Uint8Array {
    const allocate = (byteCount: number) => {
      this.#converted = this.#pool?.take(byteCount);
      return this.#converted?.bytes;
    };
    this.#bytes ??= convertStored(this.stored, allocate, body).bytes;
    return this.#bytes;
  }

  /** No earlier result of {@link bytes} may be used afterwards. Later results are not pooled. */
  dropRecords(): void {
    this.#converted?.release();
    this.#converted = undefined;
    this.#bytes = undefined;
    this.#pool = undefined;
  }

  /**
   * Returns the buffer that ends with the stored batch, if it has room for an entry of this size. It does so only once,
   * because an entry that was replaced may still be on its way to a disk or a peer.
   */
  claimHeadroom(entryBytes: number): PooledBuffer | undefined {
    const buffer = this.#received;
    this.#received = undefined;
    return buffer !== undefined && entryBytes <= buffer.bytes.length ? buffer : undefined;
  }
}
