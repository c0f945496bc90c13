/* Sends stored batches to consumers: as they are if the consumer can decompress them, and decompressed otherwise. */
import { viewOf } from "../../base/bytes.ts";
import type { BatchFrame } from "../../storage/batches/batch-frame.ts";
import { BATCH, UNCOMPRESSED, ZSTD } from "../../storage/batches/kafka-format.ts";
import { bodyOf, type StoredBatch } from "../../storage/batches/stored-batch.ts";
import { writeWithBody } from "../../storage/batches/to-kafka.ts";

/**
 * The names in ApiVersions of the libraries that include every codec. Others, such as kafkajs and kafka-python, need an
 * additional package for each, and the protocol does not tell whether they have it.
 */
const HAS_ALL_CODECS = /^(?:apache-kafka-java|kgo|sarama|librdkafka|confluent-kafka-[a-z]+)$/;

/** The first version of Fetch whose responses may contain zstd. */
const ZSTD_VERSION = 10;

export function hasAllCodecs(softwareName: string): boolean {
  return HAS_ALL_CODECS.test(softwareName);
}

/** The client of a Fetch, and the version of its request. */
export interface Consumer {
  readonly hasAllCodecs: boolean;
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
  if (codec === UNCOMPRESSED) return true;
  if (!consumer.hasAllCodecs || (codec === ZSTD && consumer.version < ZSTD_VERSION)) return false;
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
