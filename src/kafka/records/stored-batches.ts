/* Sends stored batches to consumers: as they are if the consumer can decompress them, and decompressed otherwise. */

import { viewOf } from "../../base/bytes.ts";
import type { CodecName } from "../../platform/codecs/decompress.ts";
import type { BatchFrame } from "../../storage/batches/batch-frame.ts";
import { BATCH, CODECS, UNCOMPRESSED, ZSTD } from "../../storage/batches/kafka-format.ts";
import { bodyOf, type StoredBatch } from "../../storage/batches/stored-batch.ts";
import { writeWithBody } from "../../storage/batches/to-kafka.ts";

/** The codecs that a consumer is known to have. */
export type Codecs = ReadonlySet<CodecName>;

const NO_CODECS: Codecs = new Set();
const ALL_CODECS: Codecs = new Set(["gzip", "snappy", "lz4", "zstd"]);
/** The others are options of its build, which Confluent's packages include. */
const LIBRDKAFKA_CODECS: Codecs = new Set(["snappy", "lz4"]);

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
  { codec, supplement }: StoredBatch,
  consumer: Consumer,
  isZstdTopic: boolean,
): boolean {
  const name = CODECS[codec];
  if (name === undefined) return true;
  if (!consumer.codecs.has(name) || (codec === ZSTD && consumer.version < ZSTD_VERSION))
    return false;
  return supplement.length === 0 || isZstdTopic;
}

export function sizeOfStored(batch: StoredBatch, consumer: Consumer, isZstdTopic: boolean): number {
  return isSentAsStored(batch, consumer, isZstdTopic)
    ? batch.kafka.length
    : BATCH.recordsAt + batch.bodyBytes;
}

/** Writes a batch to the start of `target`. @returns its size */
export function writeStored(
  target: Uint8Array,
  { batch, firstOffset }: BatchFrame,
  consumer: Consumer,
  isZstdTopic: boolean,
): number {
  const size = sizeOfStored(batch, consumer, isZstdTopic);
  if (isSentAsStored(batch, consumer, isZstdTopic)) target.set(batch.kafka);
  else writeWithBody(target.subarray(0, size), batch.kafka, bodyOf(batch), UNCOMPRESSED);
  // The checksum does not cover the base offset.
  viewOf(target).setBigInt64(BATCH.baseOffsetAt, BigInt(firstOffset));
  return size;
}
