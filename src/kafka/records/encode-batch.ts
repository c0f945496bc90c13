// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each record, and their indexes are below the count of records

import type { Allocate } from "../../base/buffer-pool.ts";
import type { Fetched } from "../../service/kafka/fetch.ts";
import type { Measure, RecordSlice } from "../../service/log/slices.ts";
import { BATCH, IS_CONTROL, IS_TRANSACTIONAL } from "../../storage/batches/kafka-format.ts";
import {
  appendTimeMsOf,
  OFFSET_DELTA_MAX,
  RECORD_OVERHEAD_BYTES_MAX,
  writeBatch,
  writeHeader,
  writeSelected,
} from "../../storage/batches/to-kafka.ts";
import type { RecordRun } from "../../topics/records/reads.ts";
import { type Consumer, writeStored } from "./stored-batches.ts";

/** What a record usually takes in a batch beyond its stored bytes. */
const RECORD_OVERHEAD_BYTES = 8;

/** The one record of a batch that marks a committed transaction: its key is version 0 and type 1. */
const COMMIT_MARKER = Uint8Array.of(32, 0, 0, 0, 8, 0, 0, 0, 1, 12, 0, 0, 0, 0, 0, 0, 0);

/** The first version of Fetch whose known clients all hide transaction markers. It came with Kafka 2.3. */
const HIDES_MARKERS_VERSION = 11;

const MARKERS_MAX = 1_024;

/** Estimates how many records of `run` fit into a batch of `bytesMax` bytes. The first one always counts. */
export function measureBatch(run: RecordRun, bytesMax: number, showsAppendTime = false): Measure {
  const { ends, offsets, starts } = run;
  const offsetMax = (offsets[0] ?? 0) + OFFSET_DELTA_MAX;
  let byteLength = run.count === 0 ? 0 : BATCH.recordsAt;
  let count = 0;
  for (; count < run.count; count += 1) {
    let next = byteLength + ends[count]! - starts[count]! + RECORD_OVERHEAD_BYTES;
    if (
      showsAppendTime &&
      count > 0 &&
      appendTimeMsOf(run, count) !== appendTimeMsOf(run, count - 1)
    )
      next += BATCH.recordsAt;
    if (count > 0 && (next > bytesMax || offsets[count]! > offsetMax)) break;
    byteLength = next;
  }
  return { count, byteLength, shiftMax: 0 };
}

/**
 * Encodes records that {@link measureBatch} has measured as uncompressed batches without a producer, one for each run,
 * or for each of its append times.
 * A batch spans the gap after it, but for a gap at the end of the partition, which is left to {@link encodeGap}.
 */
export function encodeBatches(
  slice: RecordSlice,
  allocate?: Allocate,
  showsAppendTime = false,
): Uint8Array {
  const { byteLength, highWatermark, resumeOffset, runs } = slice;
  const size = byteLength + slackOf(slice);
  const { buffer, byteOffset } = allocate?.(size) ?? Buffer.allocUnsafe(size);
  const target = Buffer.from(buffer, byteOffset, size);
  let at = 0;
  for (const [index, { measure, run }] of runs.entries()) {
    const nextOffset = runs[index + 1]?.run.offsets[0] ?? resumeOffset;
    const endOffset =
      nextOffset < highWatermark ? nextOffset : (run.offsets[measure.count - 1] ?? 0) + 1;
    if (showsAppendTime)
      at += writeSelected(
        target.subarray(at),
        [{ run, first: 0, end: measure.count }],
        true,
        endOffset,
      );
    else at = writeBatch(target, at, run, measure.count, endOffset);
  }
  return target.subarray(0, at);
}

/** The bytes by which the batches of a slice may exceed its measure. */
function slackOf({ recordCount }: RecordSlice): number {
  return recordCount * (RECORD_OVERHEAD_BYTES_MAX - RECORD_OVERHEAD_BYTES);
}

/** The batches of everything that was read from a partition. */
export function encodeFetched(
  fetched: Fetched,
  consumer: Consumer,
  allocate?: Allocate,
): Uint8Array {
  const { byteLength, parts, showsAppendTime } = fetched;
  const size = parts.reduce(
    (sum, part) => sum + (part.kind === "records" ? slackOf(part.slice) : 0),
    byteLength,
  );
  const target = allocate?.(size) ?? Buffer.allocUnsafe(size);
  let at = 0;
  for (const part of parts) {
    if (part.kind === "records") {
      const inTarget = (byteCount: number) => target.subarray(at, at + byteCount);
      at += encodeBatches(part.slice, inTarget, showsAppendTime).length;
      continue;
    }
    for (const frame of part.frames)
      at += writeStored(target.subarray(at), frame, consumer, fetched);
  }
  return target.subarray(0, at);
}

/** Offsets without records, up to the end of a partition. */
export interface Gap {
  readonly offset: number;
  readonly endOffset: number;
  /** The version of the Fetch request. */
  readonly version: number;
  /** Whether the response has no other batch for this partition yet, so that `offset` is the one in the request. */
  readonly isFirst: boolean;
  /** One marker is returned even if it is larger. */
  readonly bytesMax: number;
}

/**
 * Encodes batches that only move a consumer's position over a gap, so that it reaches the end of the partition. They are
 * transaction markers, because an empty batch makes kafkajs repeat its Fetch for ever and kafka-go go back to offset 1.
 *
 * Clients that send a recent version hide markers. Their marker has the last offset of the gap, which is what kafkajs
 * needs to pass the gap at once, and librdkafka to commit the end.
 *
 * Some clients that send an older version, such as kafka-go, deliver a marker as a record. But all clients drop records
 * below the offset that they asked for. So their marker lies just below that offset, in a batch that spans the gap.
 */
export function encodeGap({ bytesMax, endOffset, isFirst, offset, version }: Gap): Uint8Array {
  if (version >= HIDES_MARKERS_VERSION) return encodeMarker(endOffset - 1, endOffset);
  // After other records, such a marker would move kafka-go's position back. The next Fetch begins at the gap.
  if (!isFirst) return new Uint8Array();
  const marker = encodeMarker(offset - 1, endOffset);
  // sarama ignores the span, and advances by one offset for each batch.
  const count = Math.min(endOffset - offset, Math.floor(bytesMax / marker.length), MARKERS_MAX);
  return Buffer.alloc(Math.max(1, count) * marker.length, marker);
}

function encodeMarker(baseOffset: number, endOffset: number): Buffer {
  const target = Buffer.alloc(BATCH.recordsAt + COMMIT_MARKER.length);
  target.set(COMMIT_MARKER, BATCH.recordsAt);
  writeHeader(
    target,
    { baseTimeMs: -1, maxTimeMs: -1, baseOffset, endOffset, count: 1 },
    IS_CONTROL | IS_TRANSACTIONAL,
  );
  return target;
}
