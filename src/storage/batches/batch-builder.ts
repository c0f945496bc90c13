// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds

import { elementAt } from "../../base/errors.ts";
import { KIB } from "../../base/units.ts";
import { compressZstd } from "../../platform/codecs/zstd.ts";
import { copyBytes } from "../../platform/copy-bytes.ts";
import { encodeBatchFrame, type FrameBatch, newEnvelope, readHead, singleFrame } from "../frame.ts";
import { newRunArrays } from "../frame-run.ts";
import { HEADER_BYTES } from "../scan.ts";
import { allocateScratch } from "./batch-frame.ts";
import { convertRecords } from "./from-kafka.ts";
import { BATCH, ZSTD } from "./kafka-format.ts";
import { DECLARED_BYTES_MAX, encodeStoredBatch, KEPT_BYTES_MAX } from "./stored-batch.ts";
import { encodeSupplement, type Span } from "./supplement.ts";
import { RECORD_OVERHEAD_BYTES_MAX, writeBatch, writeWithBody } from "./to-kafka.ts";

/** The frames of one batch. Larger batches compress little better, and make reads by key slower. */
const BUILT_BYTES_MAX = 64 * KIB;

/** A batch is expanded to one frame for each offset in some cases, so it must not cover too many removed records. */
const OFFSETS_MAX = 65_536;

/** Shared by all calls, which are synchronous. */
const envelope = newEnvelope();
let workspace: Buffer | undefined;
const WORKSPACE_BYTES = 4 * BUILT_BYTES_MAX;

/** Replaces consecutive frames with compressed batch frames, where that saves space. It takes one frame at a time. */
export class BatchBuilder {
  readonly #emit: (frame: FrameBatch) => void;
  /** They begin with a record. */
  #frames: FrameBatch[] = [];
  #bytes = 0;
  /** The number of frames up to the last one that has a record. */
  #usedCount = 0;

  /** @param emit gets the resulting frames in order */
  constructor(emit: (frame: FrameBatch) => void) {
    this.#emit = emit;
  }

  /** The frame must not change until it has been emitted or replaced. */
  add(frame: FrameBatch): void {
    const { bytes, count, firstOffset } = frame;
    readHead(bytes, HEADER_BYTES, bytes.length, envelope);
    const { isBatch, isRecord } = envelope;
    const offsetCount = firstOffset + count - (this.#frames[0] ?? frame).firstOffset;
    if (isBatch || this.#bytes + bytes.length > BUILT_BYTES_MAX || offsetCount > OFFSETS_MAX)
      this.flush();
    if (this.#frames.length === 0 && (!isRecord || bytes.length > KEPT_BYTES_MAX)) {
      this.#emit(frame);
      return;
    }
    this.#frames.push(frame);
    this.#bytes += bytes.length;
    if (isRecord) this.#usedCount = this.#frames.length;
  }

  /** Copies the frames that it holds, so that a few small ones do not keep the large buffers in which they lie. */
  copyFrames(): void {
    this.#frames = this.#frames.map((frame) =>
      frame.bytes.length === frame.bytes.buffer.byteLength
        ? frame
        : { ...frame, bytes: new Uint8Array(frame.bytes) },
    );
  }

  /** Emits everything that has been added. */
  flush(): void {
    const frames = this.#frames;
    if (frames.length === 0) return;
    this.#frames = [];
    this.#bytes = 0;
    const removed = frames.splice(this.#usedCount);
    const frameBytes = frames.reduce((sum, { bytes }) => sum + bytes.length, 0);
    const built = buildBatchFrame(frames, frameBytes);
    for (const frame of built.bytes.length < frameBytes ? [built] : frames) this.#emit(frame);
    for (const frame of removed) this.#emit(frame);
  }
}

/**
 * @param frames at least one has a record
 * @param level of zstd
 */
export function buildBatchFrame(
  frames: readonly FrameBatch[],
  frameBytes: number,
  level?: number,
): FrameBatch {
  const neededBytes = 2 * frameBytes + BATCH.recordsAt + frames.length * RECORD_OVERHEAD_BYTES_MAX;
  workspace ??= Buffer.alloc(WORKSPACE_BYTES);
  const memory = neededBytes > workspace.length ? Buffer.alloc(neededBytes) : workspace;
  const { records, spans } = gather(frames, memory);
  const {
    count,
    bytes: { length: recordBytes },
  } = records;
  const { firstOffset } = elementAt(frames, 0);
  const last = elementAt(frames, frames.length - 1);
  const endOffset = last.firstOffset + last.count;

  const plain = memory.subarray(
    recordBytes,
    writeBatch(memory, recordBytes, records, count, endOffset, firstOffset),
  );
  const body = plain.subarray(BATCH.recordsAt);
  const header = { baseTimeMs: Number(plain.readBigInt64BE(BATCH.baseTimeAt)), count };
  const converted = convertRecords(header, body, DECLARED_BYTES_MAX, allocateScratch);
  const compressed = compressZstd(body, level);
  const head = {
    count: endOffset - firstOffset,
    recordBytes,
    bodyBytes: body.length,
    supplement: encodeSupplement(spans, records, converted.records, level),
    kafkaBytes: BATCH.recordsAt + compressed.length,
  };
  const batch = encodeStoredBatch(head, (kafka) => writeWithBody(kafka, plain, compressed, ZSTD));
  return encodeBatchFrame({ ...elementAt(spans, spans.length - 1), offset: firstOffset }, batch);
}

/** Copies the records of `frames` to the start of `target`, and describes their envelopes. */
function gather(frames: readonly FrameBatch[], target: Uint8Array) {
  const arrays = newRunArrays(frames.length);
  const spans: { -readonly [K in keyof Span]: Span[K] }[] = [];
  let [count, size] = [0, 0];
  for (const { bytes, firstOffset } of frames) {
    readHead(bytes, HEADER_BYTES, bytes.length, envelope);
    const { appendTimeUs, bodyAt, isLastOfEntry: lastOfEntry, isRecord, raftIndex } = envelope;
    const last = spans.at(-1);
    const isSameEntry =
      last?.raftIndex === raftIndex && last.appendTimeUs === appendTimeUs && !last.lastOfEntry;
    if (isSameEntry && last.isRemoved !== isRecord && (isRecord || !lastOfEntry)) {
      last.count += envelope.count;
      last.lastOfEntry = lastOfEntry;
    } else
      spans.push({
        count: envelope.count,
        isRemoved: !isRecord,
        raftIndex,
        appendTimeUs,
        lastOfEntry,
      });
    if (!isRecord) continue;
    copyBytes(bytes, bodyAt, bytes.length, target, size);
    arrays.starts[count] = size;
    size += bytes.length - bodyAt;
    arrays.ends[count] = size;
    arrays.offsets[count] = firstOffset;
    arrays.appendTimesUs[count] = appendTimeUs;
    count += 1;
  }
  return { records: { ...arrays, bytes: target.subarray(0, size), count }, spans };
}

/** The same offsets as `frames`, which has no batch frame, with the records compressed. */
export function compressFrames({ bytes, ends, firstOffset, offsets }: FrameBatch): FrameBatch[] {
  const result: FrameBatch[] = [];
  const builder = new BatchBuilder((frame) => result.push(frame));
  for (let at = 0; at < ends.length; at += 1)
    builder.add(
      singleFrame(
        bytes.subarray(at === 0 ? 0 : ends[at - 1]!, ends[at]),
        offsets?.[at] ?? firstOffset + at,
      ),
    );
  builder.flush();
  return result;
}
