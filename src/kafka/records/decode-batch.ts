import { KafkaError } from "../../base/kafka-errors.ts";
import { crc32c } from "../../platform/crc32c.ts";
import { invalidBatch } from "../../storage/batches/from-kafka.ts";
import {
  BATCH,
  CODEC_MASK,
  IS_CONTROL,
  IS_TRANSACTIONAL,
  MAGIC,
  TRANSACTIONAL_SUFFIX,
} from "../../storage/batches/kafka-format.ts";
import type { KafkaProducerBatch } from "../../topics/records/appends.ts";

/** A batch whose header and checksum are valid. */
export interface Batch {
  readonly bytes: Uint8Array;
  /** 0 if `body` is not compressed. */
  readonly codec: number;
  readonly count: number;
  readonly baseTimeMs: number;
  /** The records are stored without their timestamps. */
  readonly dropsTimes?: boolean;
  /** Undefined unless the producer is idempotent. */
  readonly producer: Omit<KafkaProducerBatch, "mayResume"> | undefined;
  readonly isTransactional: boolean;
  readonly body: Uint8Array;
}

/** Checks the records of one partition in a Produce request, which are exactly one batch. @throws KafkaError */
export function readBatch(records: Uint8Array | null): Batch {
  if (records === null) throw invalidBatch("it is null");
  const bytes = Buffer.from(records.buffer, records.byteOffset, records.length);
  const magic = bytes[BATCH.magicAt];
  if (magic !== undefined && magic !== MAGIC)
    throw invalidBatch(`it has the message format ${magic}, and only format ${MAGIC} is supported`);
  const isWhole = bytes.length >= BATCH.recordsAt;
  if (!isWhole || BATCH.leaderEpochAt + bytes.readInt32BE(BATCH.lengthAt) !== bytes.length)
    throw invalidBatch("the records of a partition must be exactly one batch");
  if (crc32c(bytes, BATCH.attributesAt, bytes.length) !== bytes.readUInt32BE(BATCH.crcAt)) {
    const message = "Cannot append the batch: its checksum does not match";
    throw new KafkaError("CORRUPT_MESSAGE", "RECORD_INVALID", message);
  }
  const attributes = bytes.readInt16BE(BATCH.attributesAt);
  if ((attributes & IS_CONTROL) !== 0) throw invalidBatch("clients cannot write control records");
  const count = bytes.readInt32BE(BATCH.countAt);
  if (count < 1) throw invalidBatch("it has no records");
  if (bytes.readInt32BE(BATCH.lastOffsetDeltaAt) !== count - 1)
    throw invalidBatch("its last offset does not match its record count");
  const isTransactional = (attributes & IS_TRANSACTIONAL) !== 0;
  return {
    bytes,
    codec: attributes & CODEC_MASK,
    count,
    baseTimeMs: Number(bytes.readBigInt64BE(BATCH.baseTimeAt)),
    producer: producerOf(bytes, isTransactional),
    isTransactional,
    body: bytes.subarray(BATCH.recordsAt),
  };
}

function producerOf(bytes: Buffer, isTransactional: boolean): Batch["producer"] {
  if (bytes.readInt8(BATCH.producerIdAt) < 0) return undefined;
  const epoch = bytes.readInt16BE(BATCH.producerEpochAt);
  const sequence = bytes.readInt32BE(BATCH.sequenceAt);
  // Some clients that are not idempotent leave the producer ID at 0.
  if (epoch < 0 || sequence < 0) return undefined;
  const id = bytes.toString("hex", BATCH.producerIdAt, BATCH.producerEpochAt);
  return { id: isTransactional ? id + TRANSACTIONAL_SUFFIX : id, epoch, sequence };
}
