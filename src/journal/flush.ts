import { assertShared, type ProglogError } from "../base/errors.ts";
import {
  BODY_AT,
  BODY_BYTES,
  ENTRY_HEAD_BYTES,
  encodeFlushHeader,
  FrameType,
  flushBytes,
  HEADER_BYTES,
  saltMask,
} from "./format.ts";
import { FrameBuffer } from "./frame-buffer.ts";
import type { JournalFile } from "./journal-file.ts";
import type { ReplicaSet } from "./replica-set.ts";
import type { AppendDone, NewEntry, RaftWrite } from "./types.ts";

/** One write that waits to be journalled. */
export interface PendingWrite {
  readonly write?: RaftWrite;
  /** Adds its other frames: at once, see {@link FrameBuffer}. */
  readonly encode?: (frames: FrameBuffer) => void;
  readonly done: AppendDone;
  /** May use the reserve, and is not refused while the disk is full. */
  readonly isUrgent: boolean;
  /** True: synced even with sync "none". */
  readonly isSynced: boolean;
  /** Entries to be copied forward, if they are still live when the flush is written. */
  readonly copies?: readonly Copy[];
}

/** An entry that is written again at the end of the journal. */
interface CopiedEntry extends NewEntry {
  readonly replicaId: number;
}

export interface Copy {
  readonly entry: CopiedEntry;
  /** Where it was read. */
  readonly file: number;
  readonly position: number;
}

/** True when there is nothing to write: it is done when the earlier writes are. */
export function isEmpty({ write }: PendingWrite): boolean {
  if (write === undefined) return false;
  const { snapshot, entries, hardState } = write;
  return entries.length === 0 && snapshot === undefined && hardState === undefined;
}

/** The writes of one flush. */
export class Batch {
  readonly items: PendingWrite[] = [];
  readonly frames: FrameBuffer;
  /** All of it may use the reserve. */
  isUrgent = true;
  isSynced = false;
  #copyBytes = 0;
  #toldCount = 0;

  constructor(frames: FrameBuffer) {
    this.frames = frames;
  }

  add(item: PendingWrite): void {
    const { frames } = this;
    if (item.write !== undefined) {
      const { replicaId, snapshot, entries, hardState } = item.write;
      if (snapshot) frames.addSnapshot(FrameType.snapshotInstalled, replicaId, snapshot);
      for (const entry of entries) frames.addEntry(replicaId, entry);
      if (hardState !== undefined) frames.addHardState(replicaId, hardState);
    }
    item.encode?.(frames);
    this.items.push(item);
    if (!item.isUrgent) this.isUrgent = false;
    if (item.isSynced) this.isSynced = true;
    for (const { entry } of item.copies ?? []) {
      this.#copyBytes += ENTRY_HEAD_BYTES;
      for (const part of entry.payload) this.#copyBytes += part.length;
    }
  }

  /** Adds a write without frames, which is done with the others. */
  piggyback(item: PendingWrite): void {
    this.items.push(item);
  }

  /** Most bytes of its frames; some copies may not be needed any more. */
  get frameBytesMax(): number {
    return this.frames.frameBytes + this.#copyBytes;
  }

  /** Copies of entries that are still where they were read. */
  liveCopies(replicas: ReplicaSet): CopiedEntry[] {
    const live: CopiedEntry[] = [];
    if (this.#copyBytes === 0) return live;
    for (const item of this.items) {
      for (const { entry, file, position } of item.copies ?? []) {
        const place = replicas.get(entry.replicaId)?.entries.at(entry.index);
        if (place?.file === file && place.position === position) live.push(entry);
      }
    }
    return live;
  }

  /**
   * Calls the `done` of the writes, in order, at most `countMax` of them.
   * @returns true when all were called
   */
  tell(error?: ProglogError, countMax = Number.POSITIVE_INFINITY): boolean {
    const end = this.#toldCount + countMax;
    // More writes may be added during these calls.
    while (this.#toldCount < Math.min(this.items.length, end)) {
      const item = this.items[this.#toldCount];
      // Counted first, since the callback may call this method again.
      this.#toldCount += 1;
      item?.done(error);
    }
    return this.#toldCount === this.items.length;
  }
}

/** Batches that wait, in order. Their buffers are reused. */
export class BatchQueue {
  readonly #flushBytesMax: number;
  readonly #batches: Batch[] = [];
  readonly #spare: FrameBuffer[] = [];

  /** @param flushBytesMax size from which a batch takes nothing more */
  constructor(flushBytesMax: number) {
    this.#flushBytesMax = flushBytesMax;
  }

  get first(): Batch | undefined {
    return this.#batches[0];
  }

  get last(): Batch | undefined {
    return this.#batches.at(-1);
  }

  add(item: PendingWrite): void {
    let last = this.#batches.at(-1);
    if (last === undefined || last.frameBytesMax >= this.#flushBytesMax) {
      last = new Batch(this.buffer());
      this.#batches.push(last);
    }
    last.add(item);
  }

  takeFirst(): Batch | undefined {
    return this.#batches.shift();
  }

  /** Takes everything that is not `kept`; what is kept waits on in the same order. */
  filter(kept: (item: PendingWrite) => boolean): PendingWrite[] {
    const items = this.#batches.flatMap((batch) => batch.items);
    for (const batch of this.#batches) this.recycle(batch.frames);
    this.#batches.length = 0;
    const dropped: PendingWrite[] = [];
    for (const item of items) {
      if (kept(item)) this.add(item);
      else dropped.push(item);
    }
    return dropped;
  }

  /** Everything that waits, in order. */
  *items(): Generator<PendingWrite> {
    for (const batch of this.#batches) yield* batch.items;
  }

  buffer(): FrameBuffer {
    return this.#spare.pop() ?? new FrameBuffer();
  }

  /** Takes a buffer back whose content is not needed any more. */
  recycle(frames: FrameBuffer): void {
    frames.clear();
    if (this.#spare.length < 2) this.#spare.push(frames);
  }
}

const LISTED_BYTES = BODY_AT + BODY_BYTES[FrameType.replicaListed];
const MARK_BYTES = BODY_AT + BODY_BYTES[FrameType.snapshotMark];
/** Most flushes have a few marks before their batch, or nothing. */
const PRELUDE_START_BYTES = 1024;

/** The end of the journal, which the next flush follows. */
export interface FlushChain {
  /** The number of the last flush; 0 if there was none. */
  readonly number: number;
  readonly headerCrc: number;
  readonly syncedThrough: number;
}

/** A checkpoint that was made, but is not durable in the journal yet. */
export interface PendingMark {
  readonly index: number;
  readonly term: number;
}

interface FlushInput {
  readonly batch: Batch;
  readonly replicas: ReplicaSet;
  /** By replica id. */
  readonly marks: ReadonlyMap<number, PendingMark>;
  readonly file: JournalFile;
}

/** A flush that is ready to be written. */
export interface Flush {
  readonly batch: Batch;
  /** List, marks and copies that come before the batch. */
  readonly prelude: FrameBuffer | undefined;
  readonly file: JournalFile;
  readonly position: number;
  readonly parts: readonly Uint8Array[];
  readonly bytes: number;
  readonly number: number;
  readonly headerCrc: number;
}

/** Bytes in the file of the flush that {@link buildFlush} would make, at most. */
export function flushBytesMax(
  { replicas, marks, file }: Omit<FlushInput, "batch">,
  batch: Batch | undefined,
): number {
  const listBytes = file.isUnused ? replicas.count * LISTED_BYTES : 0;
  const marksBytes = marks.size * MARK_BYTES;
  return flushBytes(listBytes + marksBytes + (batch?.frameBytesMax ?? 0));
}

/** Builds a flush, without copying payloads again. */
export function buildFlush(input: FlushInput, chain: FlushChain): Flush {
  const { batch, file } = input;
  const prelude = preludeOf(input);
  const frameBytes = (prelude?.frameBytes ?? 0) + batch.frames.frameBytes;
  const bytes = flushBytes(frameBytes);
  const paddingBytes = bytes - HEADER_BYTES - frameBytes;
  const headsCrc = batch.frames.seal(file.salt, prelude?.seal(file.salt, 0) ?? 0);
  const first = prelude ?? batch.frames;
  const number = chain.number + 1;
  const headerCrc = encodeFlushHeader(first.header, {
    sequence: file.sequence,
    salt: file.salt,
    number,
    syncedThrough: chain.syncedThrough,
    frameBytes,
    frameCount: (prelude?.frameCount ?? 0) + batch.frames.frameCount,
    framesCrc: (headsCrc ^ saltMask(file.salt)) >>> 0,
    previousCrc: chain.headerCrc,
  });
  const parts: Uint8Array[] = [];
  prelude?.collect(parts, 0, 0);
  batch.frames.collect(parts, prelude === undefined ? 0 : HEADER_BYTES, paddingBytes);
  const position = file.endPosition;
  return { batch, prelude, file, position, parts, bytes, number, headerCrc };
}

/** Updates the replicas after a flush that is durable (or, with sync "none", written). */
export function applyFlush({ batch, prelude, file, position }: Flush, replicas: ReplicaSet): void {
  let start = position + HEADER_BYTES;
  for (const frames of [prelude, batch.frames]) {
    if (frames === undefined) continue;
    frames.visit((view, at, place) => {
      const fault = replicas.apply(view, at, { file: file.sequence, position: start + place });
      assertShared(fault === undefined, "An invalid frame was journalled: %s", fault);
    });
    start += frames.frameBytes;
  }
}

/**
 * A file begins with all live replicas, so that older files are needed only for their entries. Other flushes begin
 * with the checkpoints since the last one.
 */
function preludeOf({ batch, replicas, marks, file }: FlushInput): FrameBuffer | undefined {
  const copies = batch.liveCopies(replicas);
  if (!file.isUnused && marks.size === 0 && copies.length === 0) return undefined;
  const frames = new FrameBuffer(PRELUDE_START_BYTES);
  if (file.isUnused) {
    for (const { record } of replicas.all()) {
      const mark = marks.get(record.replicaId);
      const snapshot =
        mark === undefined ? {} : { snapshotIndex: mark.index, snapshotTerm: mark.term };
      frames.addReplica(FrameType.replicaListed, { ...record, ...snapshot });
    }
  } else {
    for (const [replicaId, mark] of marks) {
      if (replicas.get(replicaId) !== undefined) {
        frames.addSnapshot(FrameType.snapshotMark, replicaId, mark);
      }
    }
  }
  for (const entry of copies) {
    if (entry.index > (marks.get(entry.replicaId)?.index ?? 0)) {
      frames.addEntry(entry.replicaId, entry, FrameType.copiedEntry);
    }
  }
  return frames;
}
