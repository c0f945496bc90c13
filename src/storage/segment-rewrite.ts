// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds
import { ProglogError, platformCode } from "../base/errors.ts";
import { Serial } from "../base/serial.ts";
import { KIB, type Offset, toOffset } from "../base/units.ts";
import type { FileSystem } from "../platform/file-system.ts";
import { encodeRun, type FrameBatch, newEnvelope, type RemovedRun, readHead } from "./frame.ts";
import type { LogFiles } from "./log-files.ts";
import type { LogWriter } from "./log-writer.ts";
import { HEADER_BYTES } from "./scan.ts";
import { Segment } from "./segment.ts";
import { removeSegments } from "./segment-index.ts";
import type { SegmentList } from "./segment-list.ts";
import type { StoredRuns } from "./sparse-reader.ts";

/** What is read and written at once. */
const PIECE_BYTES = 256 * KIB;

/** What writing a segment anew needs to know of its owner. */
export interface Rewriting {
  /** Whether compaction removes the record at that offset. Asked with rising offsets. */
  readonly isRemoved: (offset: number) => boolean;
  /** Called after each piece, with the bytes that were read and written: the caller limits the load. Rejects to stop. */
  readonly pace: (bytes: number) => Promise<void>;
  /** Asked at the end: false when the old files must stay the log's. */
  readonly mayReplace: () => boolean;
}

/** Writes the records of closed segments that follow each other to a new one. @throws as `Log.rewrite` */
async function writeAnew(
  old: readonly Segment[],
  made: Segment,
  { isRemoved, pace }: Rewriting,
): Promise<void> {
  const writer = new SparseWriter(made);
  await made.create();
  for (const segment of old) {
    await copyFrames(segment, writer, segment.nextOffset, isRemoved, pace);
  }
  await writer.end();
}

/**
 * Writes the records of a closed segment to a new one, which has no files yet, with sound frames of a peer in the place
 * of damaged ones. Either replica may have removed some of the records: the other one has by now, or will.
 *
 * @throws STORE_CORRUPT when others are damaged too; errors of the platform
 */
async function writeRepaired(old: Segment, made: Segment, batch: FrameBatch): Promise<void> {
  const writer = new SparseWriter(made);
  const isRemoved = () => false;
  await made.create();
  await copyFrames(old, writer, batch.firstOffset, isRemoved);
  const offsets = Array.from({ length: batch.count + 1 }, (_, at) => batch.firstOffset + at);
  writer.add({ bytes: batch.bytes, offsets, ends: [...batch.ends] }, isRemoved);
  await copyFrames(old, writer, old.nextOffset, isRemoved);
  await writer.end();
}

async function copyFrames(
  old: Segment,
  writer: SparseWriter,
  end: number,
  isRemoved: Rewriting["isRemoved"],
  pace?: Rewriting["pace"],
): Promise<void> {
  while (writer.nextOffset < end) {
    const stored = await old.readStored(toOffset(writer.nextOffset), PIECE_BYTES);
    writer.add(stored, isRemoved, end);
    const writtenBytes = await writer.flush();
    await writer.syncIfDue();
    await pace?.((stored.ends.at(-1) ?? 0) + writtenBytes);
  }
}

/** Shared by all calls, which are synchronous. */
const envelope = newEnvelope();

/** Writes frames to a segment, and joins those of removed records. */
class SparseWriter {
  readonly #segment: Segment;
  /** Offset after all that was added. */
  nextOffset: number;
  #run: RemovedRun | undefined;
  #parts: Uint8Array[] = [];
  /** First offset and size of each part. */
  #places: { readonly offset: Offset; readonly bytes: number }[] = [];

  constructor(segment: Segment) {
    this.#segment = segment;
    this.nextOffset = segment.base;
  }

  /** Adds the frames from {@link nextOffset} up to `end`. */
  add(
    { bytes, offsets, ends }: StoredRuns,
    isRemoved: Rewriting["isRemoved"],
    end = Number.POSITIVE_INFINITY,
  ): void {
    let start = 0;
    for (const [at, frameEnd] of ends.entries()) {
      const first = Math.max(offsets[at]!, this.nextOffset);
      const last = Math.min(offsets[at + 1]!, end);
      if (first < last) {
        readHead(bytes, start + HEADER_BYTES, frameEnd, envelope);
        if (envelope.isRecord && !isRemoved(first)) this.#keep(bytes.subarray(start, frameEnd));
        else this.#remove(first, last - first);
        this.nextOffset = last;
      }
      start = frameEnd;
    }
  }

  #keep(frame: Uint8Array): void {
    this.#endRun();
    this.#push(frame, toOffset(this.nextOffset));
  }

  /** Of the records whose envelope was read last. */
  #remove(offset: number, count: number): void {
    const { raftIndex, appendTimeUs, isLastOfEntry } = envelope;
    const { offset: first, count: before } = this.#run ?? { offset: toOffset(offset), count: 0 };
    const lastOfEntry = isLastOfEntry;
    this.#run = { offset: first, count: before + count, raftIndex, appendTimeUs, lastOfEntry };
  }

  #endRun(): void {
    if (this.#run !== undefined) this.#push(encodeRun(this.#run), this.#run.offset);
    this.#run = undefined;
  }

  #push(part: Uint8Array, offset: Offset): void {
    this.#parts.push(part);
    this.#places.push({ offset, bytes: part.length });
  }

  /** @returns bytes that were written */
  async flush(): Promise<number> {
    const [parts, places] = [this.#parts, this.#places];
    this.#parts = [];
    this.#places = [];
    const runStart = this.#run?.offset ?? this.nextOffset;
    return parts.length === 0 ? 0 : await this.#segment.writeSparse(parts, places, runStart);
  }

  async syncIfDue(): Promise<void> {
    if (this.#segment.isSyncDue) await this.#segment.sync();
  }

  async end(): Promise<void> {
    this.#endRun();
    await this.flush();
  }
}

/** The error when a segment was trimmed, or the log closed, during a compaction. */
export function compactionStopped(): ProglogError {
  return new ProglogError("DRAINING", "Cannot continue compaction: the log was closed or changed");
}

/**
 * Puts new files in the place of closed segments, one time after the other. The old files stay: they are those of the
 * last checkpoint.
 */
export class SegmentReplacer {
  readonly #fs: FileSystem;
  readonly #dir: string;
  readonly #segments: SegmentList;
  readonly #writer: LogWriter;
  readonly #files: LogFiles;
  readonly #turns = new Serial();
  /** Segments whose files only the checkpoint before the next one needs, in the order in which they were replaced. */
  replaced: readonly Segment[] = [];

  constructor(
    fs: FileSystem,
    dir: string,
    segments: SegmentList,
    writer: LogWriter,
    files: LogFiles,
  ) {
    this.#fs = fs;
    this.#dir = dir;
    this.#segments = segments;
    this.#writer = writer;
    this.#files = files;
  }

  /** See `Log.rewrite`. @param refuse throws when the log may not change */
  rewrite(base: Offset, end: Offset, rewriting: Rewriting, refuse: () => void): Promise<number> {
    return this.#turns.run(async () => {
      const old = this.#segments.all().filter((one) => one.base >= base && one.base < end);
      const isThere = old[0]?.base === base && old.at(-1)?.nextOffset === end;
      if (!isThere) throw compactionStopped();
      return await this.#replace(old, refuse, async (made) => {
        await writeAnew(old, made, rewriting);
        if (!rewriting.mayReplace()) throw compactionStopped();
      });
    });
  }

  /**
   * Writes a segment anew with sound frames, which are all of that segment, in the place of damaged ones.
   * @param refuse as in {@link rewrite}
   */
  async repair(batch: FrameBatch, refuse: () => void): Promise<void> {
    await this.#turns.run(() => {
      const segment = this.#segments.find(batch.firstOffset);
      return this.#replace([segment], refuse, (made) => writeRepaired(segment, made, batch));
    });
  }

  /** Resolves when nothing is being replaced. */
  async idle(): Promise<void> {
    await this.#turns.idle();
  }

  async #replace(
    old: readonly Segment[],
    refuse: () => void,
    write: (made: Segment) => Promise<void>,
  ): Promise<number> {
    refuse();
    const { newest } = this.#segments;
    if (old.includes(newest)) throw compactionStopped();
    await this.#writer.writtenUpTo(old.at(-1)?.nextOffset ?? newest.base);
    const generation = 1 + Math.max(...old.map((segment) => segment.generation));
    const made = new Segment(this.#fs, this.#dir, old[0]?.base ?? newest.base, false, generation);
    for (const segment of old) segment.lease();
    try {
      // An attempt before this one may have left something.
      await removeSegments(this.#fs, this.#dir, [made]);
      await write(made);
      refuse();
      if (!this.#segments.replace(old, made)) throw compactionStopped();
    } catch (error) {
      await made.close();
      await removeSegments(this.#fs, this.#dir, [made]).catch(() => {}); // the next start does it
      if (platformCode(error) === undefined) throw error;
      throw this.#writer.failed(`write "${made.store.path}"`, error);
    } finally {
      for (const segment of old) {
        this.#files.touch(segment);
        segment.release();
      }
    }
    this.#files.folderChanged();
    this.replaced = [...this.replaced, ...old];
    this.#files.touch(made);
    // The new files may be larger: a run of one removed record takes a byte more than the frame that a copy has for it.
    const oldBytes = old.reduce((sum, segment) => sum + segment.diskBytes, 0);
    return Math.max(0, oldBytes - made.diskBytes);
  }
}
