import { ProglogError, platformCode } from "../base/errors.ts";
import { Serial } from "../base/serial.ts";
import { KIB, type Offset, toOffset } from "../base/units.ts";
import type { FrameBatch } from "./frame.ts";
import type { LogFiles } from "./log-files.ts";
import type { LogWriter } from "./log-writer.ts";
import { Segment, type SegmentHome } from "./segment.ts";
import { removeSegments } from "./segment-index.ts";
import type { SegmentList } from "./segment-list.ts";
import { SparseWriter } from "./sparse-writer.ts";

/** What is read and written at once. */
const PIECE_BYTES = 256 * KIB;

/** What writing a segment anew needs to know of its owner. */
export interface Rewriting {
  /** Whether compaction removes the record at that offset. Asked with rising offsets. */
  readonly isRemoved: (offset: number) => boolean;
  /** The new files are compressed. They are in any case if the old ones may have batch frames. */
  readonly compresses?: boolean;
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
  await writer.write(
    { bytes: batch.bytes, offsets, ends: [...batch.ends] },
    { isRemoved, end: old.nextOffset },
  );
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
    await writer.write(stored, { isRemoved, end, pace });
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
  readonly #home: SegmentHome;
  readonly #segments: SegmentList;
  readonly #writer: LogWriter;
  readonly #files: LogFiles;
  readonly #turns = new Serial();
  /** Segments whose files only the checkpoint before the next one needs, in the order in which they were replaced. */
  replaced: readonly Segment[] = [];

  constructor(home: SegmentHome, segments: SegmentList, writer: LogWriter, files: LogFiles) {
    this.#home = home;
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
      const write = async (made: Segment) => {
        await writeAnew(old, made, rewriting);
        if (!rewriting.mayReplace()) throw compactionStopped();
      };
      return await this.#replace(old, refuse, write, rewriting.compresses);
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
    compresses = false,
  ): Promise<number> {
    refuse();
    const { newest } = this.#segments;
    if (old.includes(newest)) throw compactionStopped();
    await this.#writer.writtenUpTo(old.at(-1)?.nextOffset ?? newest.base);
    const generation = 1 + Math.max(...old.map((segment) => segment.generation));
    const { fs, dir } = this.#home;
    const { base } = old[0] ?? newest;
    const hasBatches = compresses || old.some(({ appended }) => appended.batches !== undefined);
    const made = hasBatches
      ? Segment.withBatches(this.#home, base, generation)
      : new Segment(this.#home, base, generation);
    for (const segment of old) segment.lease();
    try {
      // An attempt before this one may have left something.
      await removeSegments(fs, dir, [made]);
      await write(made);
      refuse();
      if (!this.#segments.replace(old, made)) throw compactionStopped();
    } catch (error) {
      await made.close();
      await removeSegments(fs, dir, [made]).catch(() => {}); // the next start does it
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
