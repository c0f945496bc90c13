// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds
/* A batch frame holds one stored batch. It is equivalent to the ordinary frames to which this file expands it. */
import type { Allocate } from "../../base/buffer-pool.ts";
import {
  concat,
  MalformedBytesError,
  type RecordSpans,
  VARINT_BYTES_MAX,
} from "../../base/bytes.ts";
import { messageOf, type ProglogError } from "../../base/errors.ts";
import { firstNotBefore } from "../../base/search.ts";
import { KIB, toOffset } from "../../base/units.ts";
import { storeCorrupt } from "../errors.ts";
import {
  type EntryMark,
  encodeBatch,
  encodeRun,
  isOverwritten,
  newEnvelope,
  readHead,
} from "../frame.ts";
import type { FrameLimits } from "../read-types.ts";
import type { PlacedRecords } from "../record-layout.ts";
import { HEADER_BYTES } from "../scan.ts";
import type { StoredRuns } from "../stored-runs.ts";
import { convertRecords } from "./from-kafka.ts";
import {
  bodyOf,
  DECLARED_BYTES_MAX,
  DECODED_RECORD_BYTES,
  readStoredBatch,
  type StoredBatch,
} from "./stored-batch.ts";
import { applySupplement, type Span } from "./supplement.ts";

/** The mark is that of its last record. */
export interface BatchFrame extends EntryMark {
  readonly firstOffset: number;
  readonly endOffset: number;
  /** The whole frame with its header, in one or two parts. */
  readonly parts: readonly Uint8Array[];
  readonly batch: StoredBatch;
}

/** All records of a range of offsets. */
export interface RecordRange extends PlacedRecords {
  readonly firstOffset: number;
  readonly endOffset: number;
}

export interface DecodedBatch extends RecordRange {
  readonly spans: readonly Span[];
}

/** Shared by all calls, which are synchronous. */
const envelope = newEnvelope();
let scratch: Uint8Array | undefined;

/** It is enough for the batches that the server builds, unless one has a large record. */
const SCRATCH_BYTES = 160 * KIB;

/** Memory for converted records that are no longer needed when the next batch is converted. */
export const allocateScratch: Allocate = (byteCount) => {
  scratch ??= new Uint8Array(SCRATCH_BYTES);
  return byteCount > scratch.length ? undefined : scratch.subarray(0, byteCount);
};

/**
 * @param bytes one frame whose checksum is correct
 * @param body see `FrameBatch.body`
 * @returns undefined if it is of another kind
 * @throws STORE_CORRUPT
 */
export function batchFrameOf(
  bytes: Uint8Array,
  firstOffset: number,
  body?: Uint8Array,
): BatchFrame | undefined {
  // The envelope includes the first number of the body.
  const head = body === undefined ? bytes : concat([bytes, body.subarray(0, VARINT_BYTES_MAX)]);
  if (readHead(head, HEADER_BYTES, head.length, envelope) !== "valid" || !envelope.isBatch)
    return undefined;
  const { appendTimeUs, bodyAt, count, isLastOfEntry: lastOfEntry, raftIndex } = envelope;
  try {
    const batch = readStoredBatch(
      body ?? bytes.subarray(bodyAt),
      isOverwritten(bytes, HEADER_BYTES),
    );
    return {
      firstOffset,
      endOffset: firstOffset + count,
      parts: body === undefined ? [bytes] : [bytes, body],
      batch,
      raftIndex,
      appendTimeUs,
      lastOfEntry,
    };
  } catch (cause) {
    throw undecodable(firstOffset, cause);
  }
}

/** The batch frames with which `stored` begins. */
export function leadingBatchFrames({ bytes, ends, offsets }: StoredRuns): BatchFrame[] {
  const frames: BatchFrame[] = [];
  let start = 0;
  for (const [at, end] of ends.entries()) {
    const frame = batchFrameOf(bytes.subarray(start, end), offsets[at]!);
    if (frame === undefined) break;
    frames.push(frame);
    start = end;
  }
  return frames;
}

/**
 * The records of a batch, before its supplement is applied.
 * @param body its decompressed records, if the caller has them
 * @throws {Error} if it is malformed
 */
export function convertStored(
  batch: StoredBatch,
  allocate?: Allocate,
  body = bodyOf(batch),
): RecordSpans<Uint32Array> {
  const header = { baseTimeMs: batch.baseTimeMs, count: batch.recordCount };
  return convertRecords(header, body, DECLARED_BYTES_MAX, allocate).records;
}

/** @param allocate is called once, for the records @throws STORE_CORRUPT */
export function decodeBatchFrame(frame: BatchFrame, allocate?: Allocate): DecodedBatch {
  const { appendTimeUs, batch, endOffset, firstOffset, lastOfEntry, raftIndex } = frame;
  try {
    const whole = { count: batch.count, isRemoved: false, raftIndex, appendTimeUs, lastOfEntry };
    const { records, spans } =
      batch.supplement.length === 0
        ? { records: convertStored(batch, allocate), spans: [whole] }
        : applySupplement(batch, convertStored(batch, allocateScratch), allocate);
    if (records.bytes.length !== batch.recordBytes)
      throw new MalformedBytesError("Its records do not have the declared size");
    return { ...records, ...placesOf(frame, spans), firstOffset, endOffset, spans };
  } catch (cause) {
    throw undecodable(firstOffset, cause);
  }
}

function placesOf({ batch, endOffset, firstOffset }: BatchFrame, spans: readonly Span[]) {
  const offsets = new Float64Array(batch.recordCount);
  const appendTimesUs = new Float64Array(batch.recordCount);
  let [at, offset] = [0, firstOffset];
  for (const { appendTimeUs, count, isRemoved } of spans) {
    if (!isRemoved) {
      const fitting = Math.min(count, offsets.length - at);
      for (let next = 0; next < fitting; next += 1) offsets[at + next] = offset + next;
      appendTimesUs.fill(appendTimeUs, at, at + count);
      at += count;
    }
    offset += count;
  }
  if (at === offsets.length && offset === endOffset) return { offsets, appendTimesUs };
  throw new MalformedBytesError("Its spans do not match its records");
}

/** A part of a decoded batch: the records with the indexes [first, after), and the offset at which a reader continues. */
export interface BatchPart {
  readonly first: number;
  readonly after: number;
  readonly resumeOffset: number;
}

/** The records from the offset `from` on that fit into `limits`. The first one fits whatever its size. */
export function partOfBatch(batch: RecordRange, from: number, limits: FrameLimits): BatchPart {
  const { count, ends, offsets, starts } = batch;
  const end = Math.min(batch.endOffset, limits.end ?? Number.POSITIVE_INFINITY);
  const first = firstNotBefore(0, count, (at) => offsets[at]! < from);
  const bytesUpTo = (at: number) =>
    ends[at]! - starts[first]! + (at + 1 - first) * DECODED_RECORD_BYTES;
  const fits = (at: number) =>
    offsets[at]! < end && (at === first || bytesUpTo(at) <= limits.bytesMax);
  const after = firstNotBefore(first, Math.min(count, first + limits.recordsMax), fits);
  return { first, after, resumeOffset: after < count ? Math.min(end, offsets[after]!) : end };
}

/** The ordinary frames of the offsets [from, end) of a batch. A run of removed records has one frame. */
export function expandBatch(
  batch: DecodedBatch,
  from = batch.firstOffset,
  end = batch.endOffset,
): StoredRuns {
  const parts: Uint8Array[] = [];
  const [offsets, ends]: [number[], number[]] = [[from], []];
  let [spanStart, index] = [batch.firstOffset, 0];
  for (const span of batch.spans) {
    const spanEnd = spanStart + span.count;
    const first = toOffset(Math.max(spanStart, from));
    const count = Math.min(spanEnd, end) - first;
    const size = ends.at(-1) ?? 0;
    if (count > 0 && span.isRemoved) {
      const frame = encodeRun({ ...span, offset: first, count });
      parts.push(frame);
      ends.push(size + frame.length);
      offsets.push(first + count);
    } else if (count > 0) {
      const at = index + first - spanStart;
      const records = {
        bytes: batch.bytes,
        starts: batch.starts.subarray(at),
        ends: batch.ends.subarray(at),
        count,
      };
      const isContinued = !span.lastOfEntry || end < spanEnd;
      const frames = encodeBatch({ ...span, firstOffset: first, records, isContinued });
      parts.push(frames.bytes);
      for (let next = 0; next < count; next += 1) {
        ends.push(size + frames.ends[next]!);
        offsets.push(first + next + 1);
      }
    }
    spanStart = spanEnd;
    if (!span.isRemoved) index += span.count;
  }
  return { bytes: parts.length === 1 ? parts[0]! : concat(parts), offsets, ends };
}

function undecodable(offset: number, cause: unknown): ProglogError {
  return storeCorrupt(
    `Cannot decode the batch at offset ${offset}. ${messageOf(cause)}`,
    { offset },
    cause,
  );
}
