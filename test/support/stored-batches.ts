import assert from "node:assert/strict";
import { readBatch } from "../../src/kafka/records/decode-batch.ts";
import { compressZstd } from "../../src/platform/codecs/zstd.ts";
import { convertRecords } from "../../src/storage/batches/from-kafka.ts";
import { ZSTD } from "../../src/storage/batches/kafka-format.ts";
import { keepBatch } from "../../src/storage/batches/kept-batch.ts";
import { KEPT_BYTES_MAX } from "../../src/storage/batches/stored-batch.ts";
import { batchOf } from "../kafka/support/batches.ts";

/** What the Kafka front end passes to a topic for a producer's batch, whose records must have 4 KiB or more. */
export function keptBatch(given: Parameters<typeof batchOf>[0], isCompressed = true) {
  const plain = readBatch(batchOf(given));
  const converted = convertRecords(plain, plain.body, KEPT_BYTES_MAX);
  const sent = isCompressed
    ? readBatch(batchOf(given, { attributes: ZSTD, compress: compressZstd }))
    : plain;
  const records = keepBatch({ ...sent, bodyBytes: plain.body.length }, converted);
  assert.ok(records !== undefined, "The batch was not kept");
  return { records, stored: records.stored };
}
