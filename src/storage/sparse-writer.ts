// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { KIB, toOffset } from "../base/units.ts";
import { BatchBuilder } from "./batches/batch-builder.ts";
import {
  type BatchFrame,
  batchFrameOf,
  decodeBatchFrame,
  expandBatch,
} from "./batches/batch-frame.ts";
import { UNCOMPRESSED } from "./batches/kafka-format.ts";
import {
  encodeRun,
  type FrameBatch,
  newEnvelope,
  type RemovedRun,
  readHead,
  singleFrame,
} from "./frame.ts";
import { withoutPadding } from "./overwritten-frames.ts";
import { HEADER_BYTES } from "./scan.ts";
import type { Segment } from "./segment.ts";
import { eachFrame, type StoredRuns } from "./stored-runs.ts";

const STEP_BYTES = 256 * KIB;

export interface Selection {
  /** Whether the record at that offset is left out. It is asked with rising offsets. */
  readonly isRemoved: (offset: number) => boolean;
  /** Whether the record in [start, end) of `bytes` is left out too. */
  readonly isForeign?:
    | ((bytes: Uint8Array, start: number, end: number, offset: number) => boolean)
    | undefined;
  /** Nothing from this offset on is written. */
  readonly end: number;
  /** Called after each step, with the bytes that it has read, decoded and written. */
  readonly pace?: ((bytes: number) => Promise<void>) | undefined;
}

/** Shared by all calls, which are synchronous. */
const envelope = newEnvelope();

/** Writes a segment that replaces others. It joins removed records, and compresses if the segment takes batch frames. */
export class SparseWriter {
  readonly #segment: Segment;
  readonly #builder: BatchBuilder | undefined;
  readonly #stepBytesMax: number;
  /** The offset after all that was added. */
  nextOffset: number;
  #run: RemovedRun | undefined;
  #unwritten: FrameBatch[] = [];
  #stepBytes = 0;

  /** @param stepBytesMax after this many bytes of frames, other work can run */
  constructor(segment: Segment, stepBytesMax = STEP_BYTES) {
    this.#stepBytesMax = stepBytesMax;
    this.#segment = segment;
    this.nextOffset = segment.base;
    this.#builder =
      segment.written.batches && new BatchBuilder((frame) => this.#unwritten.push(frame));
  }

  /** Adds the offsets of `stored` from {@link nextOffset} on. */
  async write(stored: StoredRuns, selection: Selection): Promise<void> {
    await this.#addAll(stored, selection);
    await this.#endStep(selection.pace);
  }

  async end(): Promise<void> {
    this.#endRun();
    this.#builder?.flush();
    await this.#endStep(undefined);
  }

  async #addAll(stored: StoredRuns, selection: Selection): Promise<void> {
    for (let at = 0; at < stored.ends.length; at += 1) {
      const adding = this.#addFrame(stored, at, selection);
      if (adding !== undefined) await adding;
      if (this.#stepBytes >= this.#stepBytesMax) await this.#endStep(selection.pace);
    }
  }

  /** A compressed batch that loses nothing is copied. */
  async #addBatch(frame: BatchFrame, bytes: Uint8Array, selection: Selection): Promise<void> {
    const { batch, endOffset, firstOffset } = frame;
    const { end, isForeign } = selection;
    const removed = new Set<number>();
    for (let offset = this.nextOffset; offset < end; offset += 1)
      if (selection.isRemoved(offset)) removed.add(offset);
    const expand = () => expandBatch(decodeBatchFrame(frame), this.nextOffset, end);
    const tested = isForeign && expand();
    for (const one of tested ? eachFrame(tested) : []) {
      readHead(one.bytes, HEADER_BYTES, one.bytes.length, envelope);
      const { bodyAt, isRecord } = envelope;
      if (isRecord && isForeign?.(one.bytes, bodyAt, one.bytes.length, one.firstOffset))
        removed.add(one.firstOffset);
    }
    const isWhole = firstOffset === this.nextOffset && endOffset === end && removed.size === 0;
    if (isWhole && batch.codec !== UNCOMPRESSED && this.#builder !== undefined) {
      this.#stepBytes += bytes.length + (tested?.bytes.length ?? 0);
      this.#keep(singleFrame(withoutPadding(bytes, firstOffset), firstOffset));
    } else {
      const isRemoved = (offset: number) => removed.has(offset);
      await this.#addAll(tested ?? expand(), { ...selection, isRemoved, isForeign: undefined });
    }
    this.nextOffset = end;
  }

  /** Hot: after a split, each relative leaves out most frames, so those get no views. @returns a promise only for a batch */
  #addFrame({ bytes, ends, offsets }: StoredRuns, at: number, selection: Selection) {
    const end = Math.min(offsets[at + 1]!, selection.end);
    if (end <= this.nextOffset) return undefined;
    const start = at === 0 ? 0 : ends[at - 1]!;
    const frameEnd = ends[at]!;
    const offset = offsets[at]!;
    readHead(bytes, start + HEADER_BYTES, frameEnd, envelope);
    if (envelope.isBatch) {
      const frame = bytes.subarray(start, frameEnd);
      const batch = batchFrameOf(frame, offset);
      if (batch !== undefined) return this.#addBatch(batch, frame, { ...selection, end });
    }
    const { isForeign, isRemoved } = selection;
    const { appendTimeUs, bodyAt, isLastOfEntry: lastOfEntry, isRecord, raftIndex } = envelope;
    if (isRecord && !isRemoved(offset) && isForeign?.(bytes, bodyAt, frameEnd, offset) !== true) {
      this.#keep(singleFrame(bytes.subarray(start, frameEnd), offset));
    } else {
      const from = this.#run?.offset ?? toOffset(this.nextOffset);
      this.#run = { offset: from, count: end - from, raftIndex, appendTimeUs, lastOfEntry };
    }
    this.#stepBytes += frameEnd - start;
    this.nextOffset = end;
    return undefined;
  }

  #keep(frame: FrameBatch): void {
    this.#endRun();
    this.#push(frame);
  }

  #endRun(): void {
    if (this.#run !== undefined) this.#push(singleFrame(encodeRun(this.#run), this.#run.offset));
    this.#run = undefined;
  }

  #push(frame: FrameBatch): void {
    if (this.#builder === undefined) this.#unwritten.push(frame);
    else this.#builder.add(frame);
  }

  async #endStep(pace: Selection["pace"]): Promise<void> {
    const [frames, readBytes] = [this.#unwritten, this.#stepBytes];
    this.#unwritten = [];
    this.#stepBytes = 0;
    this.#builder?.copyFrames();
    const writtenBytes = frames.length === 0 ? 0 : await this.#segment.writeSparse(frames);
    if (this.#segment.isSyncDue) await this.#segment.sync();
    if (readBytes > 0) await pace?.(readBytes + writtenBytes);
  }
}
