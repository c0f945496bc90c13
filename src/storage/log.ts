import { assert, ProglogError } from "../base/errors.ts";
import { Serial } from "../base/serial.ts";
import { MIB, type Offset, toOffset } from "../base/units.ts";
import { BatchCache } from "./batches/batch-cache.ts";
import { ordinaryFramesFrom } from "./batches/batch-reads.ts";
import { namingPlatformErrors, offsetOutOfRange } from "./errors.ts";
import { type FrameBatch, singleFrame } from "./frame.ts";
import { copiedBatch, type FrameRun, type StoredFrames } from "./frame-run.ts";
import { LogFiles } from "./log-files.ts";
import { LogQuarantine } from "./log-quarantine.ts";
import { LogReader, readWritten, withPending } from "./log-reader.ts";
import type {
  CompactedExtent,
  LogExtent,
  LogOptions,
  LogRecord,
  LogRecovery,
  ScrubbedFiles,
  ScrubVisitor,
  SegmentDamage,
  SegmentExtent,
  SegmentInfo,
  SegmentLimits,
} from "./log-types.ts";
import { NOT_COMPACTED } from "./log-types.ts";
import { LogWriter } from "./log-writer.ts";
import { OpenCopies } from "./open-copies.ts";
import { deadBytesIn } from "./overwritten-frames.ts";
import { copiedBatches, endOfFrames, toPeerFrames } from "./peer-frames.ts";
import type { BatchLimits, FrameLimits, FrameRange, OffsetRange } from "./read-types.ts";
import {
  type LoadedLog,
  loadExtent,
  loadReadOnly,
  NOTHING_FOUND,
  READ_ONLY_DEFAULTS,
  type ReadOnlyOptions,
} from "./recovery.ts";
import type { RunBuilder } from "./run-builder.ts";
import { leased, Segment, type SegmentHome } from "./segment.ts";
import { SegmentList } from "./segment-list.ts";
import type { Removal, RemovalPlan } from "./segment-overwrite.ts";
import {
  type Repairing,
  type Rewriting,
  rewriteStopped,
  SegmentReplacer,
} from "./segment-rewrite.ts";
import type { BatchFrames } from "./sparse-reader.ts";
import { measureStored } from "./sparse-walk.ts";
import { batchOfRuns, framePerOffset, framesBetween, runsOf } from "./stored-runs.ts";

/**
 * A totally ordered sequence of opaque records in a directory, in the format of proglog-rs:
 * segments, each a store and an index. Offsets begin at 0 and have no gaps.
 *
 * Records may also be stored many to a frame, compressed (`batches/`). Reads return the same for both forms.
 *
 * Appends are put in order and readable at once, and written later; only
 * {@link Log.sync} makes them durable. Any number of callers may call anything at any time.
 */
export class Log {
  readonly recovery: LogRecovery;
  readonly quarantine: LogQuarantine;
  /** How far compaction has come; part of the extent. The owner sets it. */
  compacted: CompactedExtent | undefined;
  /** First offset that was repaired from a peer since the owner has set this. */
  repairedFrom = Number.POSITIVE_INFINITY;
  /** See `LogOptions.pieceBytesMax`. */
  readonly pieceBytesMax: number | undefined;
  readonly #home: SegmentHome;
  readonly #segments: SegmentList;
  readonly #writer: LogWriter;
  readonly #files: LogFiles;
  readonly #reader: LogReader;
  readonly #replacer: SegmentReplacer;
  readonly #syncs = new Serial();
  readonly #copies = new OpenCopies();
  readonly #isReadOnly: boolean;
  #isClosed = false;
  #isCutting = false;

  private constructor(options: LogOptions, loaded: LoadedLog, isReadOnly = false) {
    const { check } = options;
    this.#home = options;
    this.pieceBytesMax = options.pieceBytesMax;
    this.recovery = loaded.recovery;
    this.#isReadOnly = isReadOnly;
    this.#segments = new SegmentList(
      loaded.segments,
      (base) => new Segment(options, base),
      options,
    );
    this.quarantine = new LogQuarantine(options, this.#segments);
    this.#writer = new LogWriter(options, (segment, batches) =>
      this.#files.write(segment, batches),
    );
    this.#files = new LogFiles(options, this.#writer, loaded.isNew);
    this.#reader = new LogReader(this.#segments, this.#writer.pending, this.#files, check);
    this.#replacer = new SegmentReplacer(options, this.#segments, this.#writer, this.#files);
    for (const segment of loaded.segments) if (segment.isOpen) this.#files.touch(segment);
  }

  /**
   * Opens a log at an extent that {@link Log.sync} gave, without a scan; what came after
   * it is dropped. An extent without segments is that of a new log. See {@link loadExtent}; trimmed segments are to be
   * left out (`extentFrom`).
   * @param beforeGap what there was when {@link Log.beginAt} began further on
   * @throws STORE_CORRUPT (files are kept); DISK_FAILED, DISK_FULL
   */
  static async openAt(given: LogOptions, extent: LogExtent, beforeGap?: LogExtent): Promise<Log> {
    const options = withCache(given);
    const loaded = await naming(options, () => loadExtent(options, extent, beforeGap));
    const log = new Log(options, loaded);
    log.compacted = extent.compacted;
    return log;
  }

  /** Begins a log in a directory that is there and has no files of one. */
  static begin(given: LogOptions): Log {
    const options = withCache(given);
    const segments = [new Segment(options, toOffset(0))];
    return new Log(options, { segments, recovery: NOTHING_FOUND, isNew: true });
  }

  /**
   * Opens a log to read only, for tools: nothing is written, cut or refused, `recovery` reports.
   * @throws DATA_DIR_INVALID when there is no such directory
   */
  static async openReadOnly(options: ReadOnlyOptions): Promise<Log> {
    const loaded = await naming(options, () => loadReadOnly(withCache(options)));
    return new Log({ ...READ_ONLY_DEFAULTS, ...options }, loaded, true);
  }

  /** Of the first record that is there; equal to {@link nextOffset} when there is none. */
  get firstOffset(): Offset {
    return this.#segments.firstOffset;
  }

  /** What the next appended record gets. */
  get nextOffset(): Offset {
    return this.#segments.nextOffset;
  }

  /** Bytes of stores and indexes, including what is not written yet, without files that a trim is deleting. */
  get diskBytes(): number {
    return this.#segments.diskBytes;
  }

  /** About what {@link diskBytes} would be without compression. */
  get decodedBytes(): number {
    return this.#segments.decodedBytes;
  }

  /** About how many bytes of decoded records there are from `offset` on. */
  bytesFrom(offset: Offset): number {
    return this.#segments.bytesFrom(offset);
  }

  /** The bytes of stores and indexes that each range takes, dead ones included. @param ranges rising, without overlaps @throws DRAINING */
  async diskBytesOf(ranges: readonly OffsetRange[]): Promise<number[]> {
    this.#refuseClosed();
    return await this.#reader.diskBytesOf(ranges);
  }

  segments(): readonly SegmentInfo[] {
    return this.#segments.infos();
  }

  /** All of the log as it is now, with what is not synced. */
  extent(): LogExtent {
    const extent = this.#segments.extent();
    return this.compacted === undefined ? extent : { ...extent, compacted: this.compacted };
  }

  /** False when more is pending than is allowed; `append` works nevertheless. */
  hasRoom(): boolean {
    return this.#writer.hasRoom();
  }

  /** Resolves when {@link hasRoom}. @throws DISK_FAILED; DRAINING, DISK_FULL when closed meanwhile */
  whenRoom(): Promise<void> {
    return this.#writer.whenRoom();
  }

  /** A write found no space and is tried again, at the same position, until there is some. */
  get isDiskFull(): boolean {
    return this.#writer.isDiskFull;
  }

  /** Name of the file that takes the appends if another program has deleted it; else undefined. */
  async lostFile(): Promise<string | undefined> {
    const segment = this.#segments.newest;
    const { path } = segment.store;
    if (!segment.isCreated || (await this.#home.fs.exists(path))) return undefined;
    const isWanted = segment === this.#segments.newest && !this.#isCutting && !this.#isClosed;
    return isWanted ? path : undefined;
  }

  /**
   * Checks the files of the segment of `offset` in one pass: that the store still has its name, its frames up to the first
   * damaged or quarantined one, and its index. A wrong index is corrected. The segment may be deleted or replaced while
   * `visit` pauses, which ends the check. What is written by now must not be cut back meanwhile.
   */
  async scrubFiles(offset: Offset, visit: ScrubVisitor): Promise<ScrubbedFiles> {
    this.#refuseClosed();
    const segment = this.#segments.find(offset);
    const { base, index, store, written } = segment;
    let soundEnd: number = base;
    if (written.records === 0) return { soundEnd, isComplete: true, damage: undefined };
    if (!(await leased([segment], () => this.#home.fs.exists(store.path)))) {
      this.#refuseClosed();
      return { soundEnd, isComplete: false, damage: { kind: "storeLost", file: store.path } };
    }
    let damage: SegmentDamage | undefined;
    let [readBytes, deadBytes, isDone] = [0, 0, false];
    const steps = segment.scrub(written, (bytes) => {
      readBytes += bytes;
    });
    while (!isDone && this.#segments.find(base) === segment) {
      this.#refuseClosed();
      readBytes = 0;
      const step = await leased([segment], () => this.#files.read(segment, () => steps.next()));
      isDone = step.done === true;
      const { stored, isIndexCorrected = false } = step.value ?? {};
      if (stored !== undefined) deadBytes += deadBytesIn(stored);
      segment.foundDead(deadBytes);
      if (isIndexCorrected) damage = { kind: "indexRebuilt", file: index.path };
      const end = stored?.offsets.at(-1) ?? soundEnd;
      const isSound =
        stored?.offsets[0] === soundEnd &&
        segment.quarantine.ranges.every(({ first }) => first >= end);
      const verified = isSound ? toPeerFrames({ ...stored, first: toOffset(soundEnd) }) : undefined;
      if (isSound) soundEnd = end;
      if (readBytes > 0) await visit(readBytes, verified);
    }
    return { soundEnd, isComplete: soundEnd >= base + written.records, damage };
  }

  /** Sets when segments are closed, from the next append on. */
  configure(limits: SegmentLimits): void {
    this.#segments.limits = limits;
  }

  /**
   * Appends frames. They are readable on return, and written soon.
   *
   * @param batch at least one frame, made for `nextOffset`; not to be changed afterwards
   * @returns the offset of its first record
   * @throws DISK_FAILED after a failure, DRAINING after `close`: nothing was appended
   */
  append(batch: FrameBatch): Offset {
    this.#refuseChange();
    assert(!this.#isCutting, "Cannot append to a log that is being cut back");
    assert(batch.count > 0, "Cannot append a batch without frames");
    const offset = this.nextOffset;
    assert(batch.firstOffset === offset, "Cannot append %s at %s", batch.firstOffset, offset);
    if (this.#segments.isFull) this.roll();
    const runs = runsOf(batch);
    if ((batch.isBatch !== true && runs === undefined) || this.#allowBatches()) this.#push(batch);
    else if (runs === undefined) this.#push(ordinaryFramesFrom(batch, offset));
    else {
      // With one frame, the segment can be closed.
      const { bytes } = framePerOffset(runs, offset, { bytesMax: 1, recordsMax: 1 });
      this.#push(singleFrame(bytes, offset));
      if (batch.count > 1) this.append(batchOfRuns(framesBetween(runs, this.nextOffset)));
    }
    return offset;
  }

  /**
   * Makes the newest segment one that takes batch frames and runs. Files in the format of proglog-rs never get one.
   * @returns false if the newest segment is empty but may have files. It can be closed when it has a record
   */
  #allowBatches(): boolean {
    if (this.#segments.newest.appended.batches !== undefined) return true;
    this.roll();
    const empty = this.#segments.newest;
    if (empty.isCreated || empty.isNamed) return false;
    return this.#segments.replace([empty], Segment.withBatches(this.#home, empty.base));
  }

  #push(batch: FrameBatch): void {
    const segment = this.#segments.newest;
    segment.isNamed = true;
    segment.reserve(batch);
    this.#writer.push({ segment, batch });
  }

  /**
   * Appends frames that a peer has stored, byte for byte, after checking every checksum. They are readable on return:
   * the owner decides who may see them.
   *
   * @throws MESSAGE_INVALID when they are damaged, or do not begin at `nextOffset`: nothing was appended; else as
   *   {@link append}
   */
  appendCopied(copied: StoredFrames): Offset {
    const { nextOffset } = this;
    for (const batch of copiedBatches(copied, nextOffset)) this.append(batch);
    return nextOffset;
  }

  /**
   * Continues at `offset`, above `nextOffset`, for a copy of a log of which all records up to here were trimmed. The
   * offsets between do not exist, and must not be read. The records before them stay until they are trimmed: only a
   * checkpoint with the new extent does without them.
   */
  beginAt(offset: Offset): void {
    this.#refuseChange();
    assert(offset > this.nextOffset, `Cannot begin at ${offset}: the log is at ${this.nextOffset}`);
    this.#segments.begin(offset);
  }

  /**
   * Drops everything that was appended after {@link extent} returned `extent`, written or not, also while the disk is
   * full. Nobody may have read it, and nothing may be appended until this resolves. It is durable with the next
   * checkpoint; opening the log at an older one drops the same records again.
   *
   * @throws DISK_FAILED; DRAINING, DISK_FULL when closed meanwhile
   */
  async cutBack(extent: LogExtent): Promise<void> {
    this.#refuseChange();
    const last = extent.segments.at(-1);
    assert(last !== undefined, "Cannot cut the log back: the extent has no segment");
    this.#isCutting = true;
    try {
      // First: a sync may be waiting for this write.
      await this.#writer.dropFrom(toOffset(last.base + last.records));
      await this.#syncs.run(async () => {
        const gone = this.#segments.takeAfter(last);
        await this.#files.cut(gone, this.#segments.newest, last);
      });
    } finally {
      this.#isCutting = false;
    }
  }

  /** Closes the newest segment unless it is empty or is being cut back, and begins a new one. */
  roll(): void {
    this.#refuseChange();
    if (!this.#isCutting) this.#segments.roll();
  }

  /**
   * Splits the newest segment at `offset`: the records from there on are written again to a segment of their own, so
   * that the old files can be deleted after a trim. Not while an extent is captured or synced: the old files must stay
   * until the next one is durable.
   *
   * @returns false when nothing has changed: the records are more than `bytesMax`, or are being read
   * @throws STORE_CORRUPT when one of them is damaged; DISK_FAILED, DRAINING
   */
  async splitAt(offset: Offset, bytesMax: number): Promise<boolean> {
    this.#refuseChange();
    const segment = this.#segments.newest;
    const { overwriteCount } = this.#replacer;
    const written = await readWritten(this, offset, {
      end: () => this.#writer.pending.firstOffset ?? this.nextOffset,
      bytesMax,
    });
    if (written === undefined) return false;
    return await this.#writer.between(() => {
      const { pending } = this.#writer;
      const isSame = segment === this.#segments.newest && !segment.isLeased && !this.#isCutting;
      const isAllRead = written.nextOffset >= (pending.firstOffset ?? this.nextOffset);
      if (!isSame || !isAllRead || this.#isClosed || segment.base >= offset) return false;
      if (overwriteCount !== this.#replacer.overwriteCount) return false;
      const kept = withPending(written, pending, { end: this.nextOffset, bytesMax });
      if (kept === undefined) return false;
      const bytes = segment.appended.bytes - kept.bytes.length;
      pending.dropOf(segment);
      segment.endAfter({ records: offset - segment.base, bytes });
      this.roll();
      if (kept.count > 0) this.#push(kept);
      return true;
    });
  }

  /** Keeps later appends out of the files until {@link releaseWrites} is called with at least this index. */
  holdWrites(index: number): void {
    this.#writer.hold(index, this.nextOffset);
  }

  releaseWrites(index: number): void {
    this.#writer.release(index);
  }

  /** Resolves when all that was appended before the call is in the files. @throws as {@link whenRoom} */
  written(): Promise<void> {
    return this.#writer.writtenUpTo(this.nextOffset);
  }

  /** As {@link written}, but it neither hastens nor waits for batches that wait in the write buffer. */
  buffered(): Promise<void> {
    return this.#writer.buffered();
  }

  /** Data of one record, checked by the owner. @throws OFFSET_OUT_OF_RANGE, STORE_CORRUPT, DRAINING */
  async read(offset: Offset): Promise<Uint8Array> {
    this.#refuseClosed();
    return await this.#reader.read(offset);
  }

  /**
   * Reads frames that follow each other from `from` on: of one segment, or of what is not
   * written yet. At least one, unless `from` is the next offset; damaged ones end it.
   * Nothing is copied: `bytes` is what was read. The owner's check is not applied.
   *
   * @throws OFFSET_OUT_OF_RANGE; STORE_CORRUPT when the frame at `from` is damaged; DRAINING
   */
  async readFrames(from: Offset, limits: FrameLimits): Promise<FrameRange> {
    this.#refuseClosed();
    return await this.#reader.readFrames(from, limits);
  }

  /**
   * Reads the frames of [firstOffset, endOffset) as they are stored, for a peer: in order, about `bytesMax` with one read,
   * every checksum verified. From the first piece on, the rest can be read as it was then, also if it is trimmed or
   * rewritten meanwhile, and {@link overwrite} waits for it.
   *
   * @throws OFFSET_OUT_OF_RANGE when some of it is not there; STORE_CORRUPT at a damaged one, after those
   *   before it; DRAINING when the log is closed
   */
  async *stored({
    firstOffset,
    endOffset,
    bytesMax = this.pieceBytesMax ?? MIB,
  }: {
    readonly firstOffset: number;
    readonly endOffset: number;
    readonly bytesMax?: number;
  }): AsyncGenerator<StoredFrames, void, void> {
    if (firstOffset >= endOffset) return;
    const isThere = firstOffset >= this.firstOffset && endOffset <= this.nextOffset;
    if (!isThere) throw offsetOutOfRange(firstOffset, this);
    this.#refuseClosed();
    const segments = this.#segments.from(toOffset(firstOffset));
    const release = this.#copies.open(
      { first: firstOffset, end: endOffset },
      segments.all().filter(({ base }) => base < endOffset),
    );
    const reader = new LogReader(segments, this.#writer.pending, this.#files);
    const limits = { bytesMax, end: toOffset(endOffset) };
    try {
      for (let next = firstOffset; next < endOffset;) {
        this.#refuseClosed();
        const piece = await reader.readForPeer(toOffset(next), limits);
        next = endOfFrames(piece);
        release(next);
        yield piece;
      }
    } finally {
      release();
    }
  }

  /** True if files with offsets in [first, end) were trimmed or replaced, or are to be overwritten, and are kept only for a reader. */
  isRemovalWaiting(first: number, end: number): boolean {
    if (this.#copies.isAwaited(first, end)) return true;
    return this.#files.leaving.some(
      ({ base, nextOffset, isLeased }) => isLeased && base < end && nextOffset > first,
    );
  }

  /** The first offset of the segment whose files are deleted next; undefined if none is being deleted. */
  get leavingOffset(): number | undefined {
    return this.#files.leaving[0]?.base;
  }

  /**
   * Writes frames that a peer has stored over damaged ones of the same offsets, which are written; durable
   * when it resolves. Their neighbours in the segment must be sound, see `repairRange`.
   *
   * @throws MESSAGE_INVALID, OFFSET_OUT_OF_RANGE, STORE_CORRUPT (a wider range is wanted), DISK_FULL;
   *   DISK_FAILED: the log takes no more writes
   */
  async repair(copied: StoredFrames): Promise<void> {
    this.#refuseChange();
    const { firstOffset, frames } = copied;
    const writtenEnd = this.#writer.pending.firstOffset ?? this.nextOffset;
    if (!(firstOffset >= this.firstOffset && firstOffset + frames.length <= writtenEnd)) {
      const { firstOffset: logStart } = this;
      throw offsetOutOfRange(firstOffset, { firstOffset: logStart, nextOffset: writtenEnd });
    }
    const pieces = piecesOf(this.#segments, copied);
    const segments = pieces.map(({ segment }) => segment);
    await leased(segments, async () => {
      for (const { segment, batch } of pieces) await this.#files.repair(segment, batch);
      this.#compactAgain(firstOffset);
    });
  }

  /**
   * Writes closed segments to the files of a single new one, without some records. Readers that are at the old ones finish
   * there. The old files stay until {@link deleteReplaced}: they are those of the last checkpoint.
   *
   * @param base offset of the first segment's first record
   * @param end offset after the last segment's last record
   * @returns the bytes that this has freed; 0 when the new files are larger
   * @throws STORE_CORRUPT (metadata `offset`) at a damaged record; DISK_FULL; DRAINING when a segment was trimmed or
   *   the log closed meanwhile: nothing has changed
   */
  rewrite(base: Offset, end: Offset, rewriting: Rewriting): Promise<number> {
    return this.#replacer.rewrite(base, end, rewriting, this.#refuseReplacing);
  }

  /**
   * Compares the two ways to remove records among the offsets [first, end) of one segment. It reads only their frames.
   * @throws as {@link rewrite}
   */
  planRemoval(first: number, end: number, removal: Removal): Promise<RemovalPlan> {
    return this.#replacer.planRemoval({ first, end }, removal, this.#refuseReplacing);
  }

  /**
   * Removes records among the offsets [first, end) of one segment in place; durable when it resolves. It needs feature
   * level 26. No old files remain, so the state of the last durable checkpoint must not need these records.
   *
   * @returns false if the segment must be rewritten instead. Some of the records may be gone then, as after a rejection
   * @throws as {@link rewrite}
   */
  async overwrite(first: number, end: number, removal: Removal): Promise<boolean> {
    await this.#copies.passed(
      (from, before) => removal.removed.nextFrom(Math.max(first, from)) < Math.min(end, before),
    );
    return await this.#replacer.overwrite({ first, end }, removal, this.#refuseReplacing);
  }

  /**
   * Closes the segment of `offset`, and writes it to new files without any damage. This is needed where a peer's frames
   * do not take exactly the place of the damaged ones, because either replica has compacted or compressed them.
   *
   * @throws what `repairing` throws; MESSAGE_INVALID, DISK_FULL, DRAINING
   */
  async repairSegment(offset: Offset, repairing: Repairing): Promise<void> {
    this.#refuseChange();
    if (!repairing.mayReplace()) throw rewriteStopped();
    if (this.#segments.find(offset) === this.#segments.newest) this.roll();
    this.#compactAgain(await this.#replacer.repair(offset, repairing, this.#refuseReplacing));
    if (!repairing.hasErasedKeys) return;
    const { tombstonesMark: _, ...done } = this.compacted ?? NOT_COMPACTED;
    this.compacted = { ...done, keysErasedOffset: 0 };
  }

  readonly #refuseReplacing = (): void => {
    this.#refuseChange();
    if (this.#isCutting) throw rewriteStopped();
  };

  /** The frames from `offset` on came from a peer, which may still have records that compaction had removed here. */
  #compactAgain(offset: number): void {
    this.repairedFrom = Math.min(this.repairedFrom, offset);
    const { compacted } = this;
    if (compacted === undefined || compacted.cleanOffset <= offset) return;
    const removedTombstonesEnd = Math.min(compacted.removedTombstonesEnd, offset);
    const { orphanErasureId: _, ...rest } = compacted;
    this.compacted = { ...rest, cleanOffset: offset, removedTombstonesEnd };
  }

  /** Resolves when no frame is being written over another. The owner must prevent further such writes. */
  async whenFramesStay(): Promise<void> {
    await this.#files.changesInPlace.idle();
  }

  /** Segments whose files only the checkpoint before the next one needs. */
  get replaced(): readonly Segment[] {
    return this.#replacer.replaced;
  }

  /**
   * Deletes the files of `segments`, which {@link replaced} gave before the extent of the last durable checkpoint was
   * taken. Readers of them finish first.
   *
   * @throws DISK_FAILED; DISK_FULL or DRAINING when the log was closed before
   */
  async deleteReplaced(segments: readonly Segment[]): Promise<void> {
    const { replaced } = this.#replacer;
    const gone = segments.filter((segment) => replaced.includes(segment));
    this.#replacer.replaced = replaced.filter((segment) => !gone.includes(segment));
    await this.#files.removeReplaced(gone);
  }

  /**
   * Reads records from `from` on, of one segment, about as many as `limits` allow: one read, every
   * frame checked. For owners whose frames are envelopes.
   * @returns undefined when {@link readFrames} must be asked. @throws OFFSET_OUT_OF_RANGE; DRAINING
   */
  async readRun(from: Offset, limits: FrameLimits): Promise<FrameRun | undefined> {
    this.#refuseClosed();
    return await this.#reader.readRun(from, limits);
  }

  /**
   * Adds the records at the first of `offsets`, which rise or fall, to `into`. Every frame is checked, and a removed record
   * adds nothing. It may stop anywhere, and always does before a frame that is damaged, large, trimmed or not written yet.
   *
   * @param endsAtBatch see `ScatteredLimits`
   * @returns how many offsets are done. If none is although `into` has room, {@link readRun} must be asked for the first
   * @throws DRAINING
   */
  readScattered(
    offsets: readonly number[],
    into: RunBuilder,
    endsAtBatch = false,
  ): Promise<number> {
    this.#refuseClosed();
    return this.#reader.readScattered(offsets, into, endsAtBatch);
  }

  /**
   * Reads whole batch frames that follow each other, if one begins at `from`. It is for readers that pass them on without
   * decoding them. It returns none where one is damaged; the other reads report that.
   */
  async readBatches(from: Offset, limits: BatchLimits): Promise<BatchFrames> {
    this.#refuseClosed();
    return await this.#reader.readBatches(from, limits);
  }

  /** The offsets that share a frame with `offset`, which is in the log. Damage affects all of them. */
  frameAt(offset: Offset): Promise<{ readonly first: number; readonly end: number }> {
    return this.#reader.frameAt(offset);
  }

  /** Reads the first `records` offsets of a sparse segment, to describe them when the checkpoint is lost. */
  async measure(base: Offset, records: number): Promise<SegmentExtent> {
    const segment = this.#segments.find(base);
    return segment.extentOf({ ...(await measureStored(segment, base + records)), records });
  }

  /**
   * Reads all records from `from` to the end as it is at the first step, checked as in {@link read}.
   * @throws as {@link read}; OFFSET_OUT_OF_RANGE also when they are trimmed meanwhile
   */
  async *scan(from: Offset): AsyncGenerator<LogRecord, void, void> {
    this.#refuseClosed();
    yield* this.#reader.scan(from);
  }

  /**
   * Drops the closed segments whose records all lie below `offset`: at once for readers that
   * come, on the disk when those that are there have ended. Resolves when the files are
   * durably gone.
   *
   * @throws DISK_FAILED; DRAINING, DISK_FULL when closed meanwhile
   */
  async trimBefore(offset: Offset): Promise<void> {
    this.#refuseChange();
    const gone = this.#segments.takeBefore(offset);
    await this.#files.remove(gone, this.#segments.find(this.firstOffset));
  }

  /**
   * Waits until what was appended before the call is written, then makes all that is
   * written durable.
   *
   * @returns what is synced, at least what was appended before the call
   * @throws DISK_FAILED: the log takes no more writes; DRAINING, DISK_FULL when closed meanwhile
   */
  async sync(): Promise<LogExtent> {
    this.#refuseChange();
    const end = this.nextOffset;
    return await this.#syncs.run(async () => {
      // Trimmed records count as appended. Otherwise their offsets could be given again after a crash.
      do await this.#writer.writtenUpTo(toOffset(Math.max(end, this.firstOffset)));
      while ((this.#writer.pending.firstOffset ?? this.nextOffset) < this.firstOffset);
      return await this.#files.sync(this.#segments.all(), this.replaced);
    });
  }

  /**
   * Writes what is pending, ends what is under way and closes the files; does not sync.
   * @param options.discardPending leave what is not written unwritten: the directory is about to go
   * @throws DISK_FULL when there was no space for what is pending; the files are closed then too
   */
  async close(options: { readonly discardPending?: boolean } = {}): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#copies.endAll();
    try {
      await this.#writer.close(options.discardPending === true);
    } finally {
      await this.#replacer.idle();
      await this.#syncs.idle();
      await this.#files.close([...this.replaced, ...this.#segments.all()]);
    }
  }

  #refuseClosed(): void {
    if (this.#isClosed) throw new ProglogError("DRAINING", "Cannot use the log: it is closed");
  }

  #refuseChange(): void {
    assert(!this.#isReadOnly, "Cannot change a log that was opened to read only");
    this.#writer.refuse();
    this.#refuseClosed();
  }
}

function withCache<T extends ReadOnlyOptions>(options: T): T {
  return { ...options, batchCache: options.batchCache ?? new BatchCache(0) };
}

function naming<T>({ dir }: ReadOnlyOptions, open: () => Promise<T>): Promise<T> {
  return namingPlatformErrors(`open the log in "${dir}"`, open);
}

/** The repaired frames of each segment. All are checked before the first is written. */
function piecesOf(segments: SegmentList, { firstOffset, frames }: StoredFrames) {
  const pieces = [];
  const end = firstOffset + frames.length;
  for (let next = firstOffset; next < end;) {
    const segment = segments.find(toOffset(next));
    const until = Math.min(end, segment.nextOffset);
    const part = frames.slice(next - firstOffset, until - firstOffset);
    pieces.push({ segment, batch: copiedBatch({ firstOffset: next, frames: part }) });
    next = until;
  }
  return pieces;
}
