// biome-ignore-all lint/style/noNonNullAssertion: the loop runs for each record, and its indexes are below the count of records

import type { Allocate } from "../../base/buffer-pool.ts";
import type { AcquiredRecords } from "../../service/kafka/shares/records.ts";
import { BATCH } from "../../storage/batches/kafka-format.ts";
import {
  OFFSET_DELTA_MAX,
  RECORD_OVERHEAD_BYTES_MAX,
  writeSelected,
} from "../../storage/batches/to-kafka.ts";

/** The fields of a ShareFetch response that hold the records of one delivery. */
export function encodeAcquired(
  { attempts, parts, showsAppendTime }: AcquiredRecords,
  allocate: Allocate,
) {
  const acquiredRecords: { firstOffset: number; lastOffset: number; deliveryCount: number }[] = [];
  let range = { firstOffset: -1, lastOffset: -1, deliveryCount: 0 };
  let [size, count] = [0, 0];
  for (const { run, first, end } of parts) {
    for (let at = first; at < end; at += 1, count += 1) {
      const offset = run.offsets[at]!;
      const deliveryCount = attempts[count]!;
      if (offset !== range.lastOffset + 1 || deliveryCount !== range.deliveryCount) {
        range = { firstOffset: offset, lastOffset: offset, deliveryCount };
        acquiredRecords.push(range);
      }
      range.lastOffset = offset;
      size += run.ends[at]! - run.starts[at]! + RECORD_OVERHEAD_BYTES_MAX;
    }
  }
  const batchesMax = showsAppendTime ? count : 1 + Math.floor(range.lastOffset / OFFSET_DELTA_MAX);
  size += BATCH.recordsAt * Math.min(count, batchesMax);
  const { buffer, byteOffset } = allocate(size) ?? Buffer.allocUnsafe(size);
  const target = Buffer.from(buffer, byteOffset, size);
  return {
    records: target.subarray(0, writeSelected(target, parts, showsAppendTime)),
    acquiredRecords,
  };
}
