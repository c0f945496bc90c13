/* Sends stored batches to consumers: as they are if the consumer can decompress them, and decompressed otherwise. */

import { viewOf } from "../../base/bytes.ts";
import { KIB } from "../../base/units.ts";
import type { CodecName } from "../../platform/codecs/decompress.ts";
import type { Fetched } from "../../service/kafka/fetch.ts";
import type { BatchFrame } from "../../storage/batches/batch-frame.ts";
import { BATCH, CODECS, UNCOMPRESSED, ZSTD } from "../../storage/batches/kafka-format.ts";
import { bodyOf, type StoredBatch } from "../../storage/batches/stored-batch.ts";
import { stampAppendTime, writeWithBody } from "../../storage/batches/to-kafka.ts";

/** The codecs that a consumer is known to have. */
export type Codecs = ReadonlySet<CodecName>;

const NO_CODECS: Codecs = new Set();
const ALL_CODECS: Codecs = new Set(["gzip", "snappy", "lz4", "zstd"]);
/** The others are options of its build, which Confluent's packages include. */
const LIBRDKAFKA_CODECS: Codecs = new Set(["snappy", "lz4"]);

/** Smaller batches cost less to copy than to write to the socket one by one. */
const VIEWED_BYTES_MIN = 128 * KIB;

/** The budget counts the size of a response, so its views may hold little more memory than a pooled copy would. */
const HELD_FACTOR_MAX = 1.3;

/** The first version of Fetch whose responses may contain zstd. */
const ZSTD_VERSION = 10;

/**
 * The protocol does not tell which codecs a client has. Libraries such as kafkajs and kafka-python need a package for each.
 * @param softwareName from ApiVersions
 */
export function codecsOfLibrary(softwareName: string): Codecs {
  if (/^(?:apache-kafka-java|kgo|sarama|confluent-kafka-[a-z]+)$/.test(softwareName))
    return ALL_CODECS;
  return softwareName === "librdkafka" ? LIBRDKAFKA_CODECS : NO_CODECS;
}

/** The client of a Fetch, and the version of its request. */
export interface Consumer {
  readonly codecs: Codecs;
  readonly version: number;
}

/**
 * As in Kafka, consumers get no codec that neither the producer nor the topic's `compression.type` has chosen.
 * @param isZstdTopic that config is `zstd`
 */
function isSentAsStored(
  { codec, isBuilt }: StoredBatch,
  consumer: Consumer,
  isZstdTopic: boolean,
): boolean {
  const name = CODECS[codec];
  if (name === undefined) return true;
  if (!consumer.codecs.has(name) || (codec === ZSTD && consumer.version < ZSTD_VERSION))
    return false;
  return !isBuilt || isZstdTopic;
}

export function sizeOfStored(batch: StoredBatch, consumer: Consumer, isZstdTopic: boolean): number {
  return isSentAsStored(batch, consumer, isZstdTopic)
    ? batch.kafka.length
    : BATCH.recordsAt + batch.bodyBytes;
}

/** Writes a batch to the start of `target`. @returns its size */
export function writeStored(
  target: Uint8Array,
  frame: BatchFrame,
  consumer: Consumer,
  { isZstdTopic, showsAppendTime }: Fetched,
): number {
  const { batch } = frame;
  const size = sizeOfStored(batch, consumer, isZstdTopic);
  if (isSentAsStored(batch, consumer, isZstdTopic)) target.set(batch.kafka);
  else writeWithBody(target.subarray(0, size), batch.kafka, bodyOf(batch), UNCOMPRESSED);
  completeHeader(target, frame, showsAppendTime);
  return size;
}

/**
 * Returns a new header and a view of the records for each batch that was read. They are valid until `fetched.giveBack`.
 * @returns undefined if the batches are better copied, or must be converted
 */
export function viewsOfStored(fetched: Fetched, consumer: Consumer): Uint8Array[] | undefined {
  const { byteLength, isZstdTopic, parts, showsAppendTime } = fetched;
  if (!parts.every((part) => part.kind === "batches")) return undefined;
  const frames = parts.flatMap((part) => part.frames);
  if (byteLength < frames.length * VIEWED_BYTES_MIN) return undefined;
  if (!frames.every(({ batch }) => isSentAsStored(batch, consumer, isZstdTopic))) return undefined;
  const buffers = [...new Set(frames.map(({ batch }) => batch.kafka.buffer))];
  const heldBytes = buffers.reduce((sum, buffer) => sum + buffer.byteLength, 0);
  if (heldBytes > HELD_FACTOR_MAX * byteLength) return undefined;
  return frames.flatMap((frame) => {
    const { kafka } = frame.batch;
    // Other readers, and the write to the segment, may use the same memory.
    const header = new Uint8Array(kafka.subarray(0, BATCH.recordsAt));
    completeHeader(header, frame, showsAppendTime);
    return [header, kafka.subarray(BATCH.recordsAt)];
  });
}

function completeHeader(header: Uint8Array, frame: BatchFrame, showsAppendTime: boolean): void {
  // The checksum does not cover the base offset.
  viewOf(header).setBigInt64(BATCH.baseOffsetAt, BigInt(frame.firstOffset));
  if (showsAppendTime) stampAppendTime(header, frame.appendTimeUs);
}
