import { ProglogError, platformCode } from "../base/errors.ts";
import { Serial } from "../base/serial.ts";
import { KIB, type Offset, toOffset } from "../base/units.ts";
import { ifSound } from "./errors.ts";
import { encodeRun } from "./frame.ts";
import type { StoredFrames } from "./frame-run.ts";
import type { LogFiles } from "./log-files.ts";
import type { LogWriter } from "./log-writer.ts";
import { copiedBatches } from "./peer-frames.ts";
import type { OffsetRange } from "./read-types.ts";
import { leased, Segment, type SegmentHome } from "./segment.ts";
import { removeSegments } from "./segment-index.ts";
import type { SegmentList } from "./segment-list.ts";
import { type Removal, type RemovalPlan, SegmentRemoval } from "./segment-overwrite.ts";
import { damagedAt } from "./segment-repair.ts";
import { hasBatchFrames } from "./segment-size.ts";
import { type Selection, SparseWriter } from "./sparse-writer.ts";
import { splitFrames } from "./stored-runs.ts";

/** What is read and written at once. */
const PIECE_BYTES = 256 * KIB;

/** What writing a segment anew needs to know of its owner. */
export interface Rewriting {
  /** Whether compaction removes the record at that offset. Asked with rising offsets. */
  readonly isRemoved: (offset: number) => boolean;
  readonly isForeign?: Selection["isForeign"];
  /** The new files are compressed. They are in any case if the old ones have batch frames. */
  readonly compresses?: boolean;
  /** What is read and written at once, if not the default. */
  readonly pieceBytes?: number | undefined;
  /** Called after each piece, with the bytes that were read and written: the caller limits the load. Rejects to stop. */
  readonly pace: (bytes: number) => Promise<void>;
  /** Asked at the end: false when the old files must stay the log's. */
  readonly mayReplace: () => boolean;
}

/** What a repair by rewriting needs of the log's owner. */
export interface Repairing extends Pick<Rewriting, "mayReplace"> {
  /** Damaged records below this offset are not needed, and become removed ones. Peers may not have them. */
  readonly neededFrom: number;
  /** Selects records that are not written, although this replica or the peer has them. */
  readonly isRemoved?: Rewriting["isRemoved"];
  /** The peer may have sent records of deleted keys that were erased here. It is read when the files have been replaced. */
  readonly hasErasedKeys?: boolean;
  /** A peer's frames of [first, end), without batch frames. It may end early, but not before the first. */
  copy(first: number, end: number): AsyncIterable<StoredFrames>;
}

/** The offsets that a repair requests at least, since it cannot tell where the damage ends. */
const COPIED_OFFSETS_MIN = 256;

/** Writes the records of closed segments that follow each other to a new one. @throws as `Log.rewrite` */
async function writeAnew(
  old: readonly Segment[],
  made: Segment,
  rewriting: Rewriting,
  pieceBytes = rewriting.pieceBytes ?? PIECE_BYTES,
): Promise<void> {
  const writer = new SparseWriter(made, rewriting.pieceBytes);
  const { isForeign, isRemoved, pace } = rewriting;
  for (const segment of old) {
    while (writer.nextOffset < segment.nextOffset) {
      const stored = await segment.readStored(toOffset(writer.nextOffset), pieceBytes);
      await writer.write(stored, { isForeign, isRemoved, pace, end: segment.nextOffset });
    }
  }
  await writer.end();
}

/**
 * Writes the records of a closed segment to a new one, with the frames of a peer wherever it meets damage. Either replica
 * may have removed some of the records: the other one has by now, or will.
 *
 * @returns the first offset that was damaged; infinity if none was
 */
async function writeRepaired(
  old: Segment,
  made: Segment,
  repairing: Repairing,
  pieceBytes = PIECE_BYTES,
): Promise<number> {
  const writer = new SparseWriter(made);
  const selection = { isRemoved: repairing.isRemoved ?? (() => false), end: old.nextOffset };
  let damagedFrom = Number.POSITIVE_INFINITY;
  while (writer.nextOffset < old.nextOffset) {
    const offset = toOffset(writer.nextOffset);
    const stored = await ifSound(old.readStored(offset, pieceBytes));
    if (stored !== undefined) {
      await writer.write(stored, selection);
      continue;
    }
    damagedFrom = Math.min(damagedFrom, offset);
    if (offset < repairing.neededFrom) {
      // Only a replica that has never had a peer relies on the Raft indexes of its frames, if it loses its checkpoint.
      const run = {
        offset,
        count: repairing.neededFrom - offset,
        raftIndex: 0,
        appendTimeUs: 0,
        lastOfEntry: true,
      };
      await writer.write(splitFrames(encodeRun(run), offset), selection);
      continue;
    }
    const end = Math.max((await old.frameAt(offset)).end, offset + COPIED_OFFSETS_MIN);
    for await (const piece of repairing.copy(offset, Math.min(end, old.nextOffset))) {
      for (const { bytes, firstOffset } of copiedBatches(piece, writer.nextOffset))
        await writer.write(splitFrames(bytes, firstOffset), selection);
    }
    if (writer.nextOffset === offset) throw damagedAt(offset, old.store.path);
  }
  await writer.end();
  return damagedFrom;
}

/** The error when a segment was trimmed, or the log closed, while it was rewritten. */
export function rewriteStopped(): ProglogError {
  return new ProglogError("DRAINING", "Cannot rewrite a segment: the log was closed or changed");
}

/**
 * Changes written segments, one time after the other. Where it puts new files in their place, the old files stay: they are
 * those of the last checkpoint.
 */
export class SegmentReplacer {
  readonly #home: SegmentHome;
  readonly #segments: SegmentList;
  readonly #writer: LogWriter;
  readonly #files: LogFiles;
  readonly #turns = new Serial();
  /** Segments whose files only the checkpoint before the next one needs, in the order in which they were replaced. */
  replaced: readonly Segment[] = [];
  /** Rises whenever records are overwritten. */
  overwriteCount = 0;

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
      if (!isThere) throw rewriteStopped();
      const write = async (made: Segment) => {
        await writeAnew(old, made, rewriting, this.#home.pieceBytesMax);
        if (!rewriting.mayReplace()) throw rewriteStopped();
      };
      return await this.#replace(old, refuse, write, rewriting.compresses);
    });
  }

  /** See `Log.planRemoval`. @param refuse as in {@link rewrite} */
  planRemoval(range: OffsetRange, removal: Removal, refuse: () => void): Promise<RemovalPlan> {
    return this.#inSegment(range, removal, refuse, (work) => work.plan());
  }

  /** See `Log.overwrite`. @param refuse as in {@link rewrite} */
  overwrite(range: OffsetRange, removal: Removal, refuse: () => void): Promise<boolean> {
    return this.#inSegment(range, removal, refuse, (work, segment) =>
      work.overwrite(async (patches) => {
        const isKept = () => this.#segments.find(segment.base) === segment;
        refuse();
        if (!isKept() || !removal.mayReplace()) throw rewriteStopped();
        await this.#files.overwrite(segment, patches, isKept);
        this.overwriteCount += 1;
      }),
    );
  }

  #inSegment<T>(
    range: OffsetRange,
    removal: Removal,
    refuse: () => void,
    run: (work: SegmentRemoval, segment: Segment) => Promise<T>,
  ): Promise<T> {
    return this.#turns.run(async () => {
      refuse();
      await this.#writer.writtenUpTo(toOffset(range.end));
      const segment = this.#segments.find(toOffset(range.first));
      if (range.first < segment.base || range.end > segment.nextOffset) throw rewriteStopped();
      const pace = (bytes: number) => removal.pace(bytes).then(refuse);
      const work = new SegmentRemoval(segment, this.#files, range, { ...removal, pace });
      return await leased([segment], () => run(work, segment));
    });
  }

  /**
   * See `Log.repairSegment`.
   * @param refuse as in {@link rewrite}
   * @returns the first offset that was damaged
   */
  repair(offset: Offset, repairing: Repairing, refuse: () => void): Promise<number> {
    return this.#turns.run(async () => {
      const segment = this.#segments.find(offset);
      let damagedFrom: number = offset;
      await this.#replace([segment], refuse, async (made) => {
        damagedFrom = await writeRepaired(segment, made, repairing, this.#home.pieceBytesMax);
        if (!repairing.mayReplace()) throw rewriteStopped();
      });
      return damagedFrom;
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
    if (old.includes(newest)) throw rewriteStopped();
    await this.#writer.writtenUpTo(old.at(-1)?.nextOffset ?? newest.base);
    const generation = 1 + Math.max(...old.map((segment) => segment.generation));
    const { fs, dir } = this.#home;
    const { base } = old[0] ?? newest;
    const hasBatches = compresses || old.some(({ appended }) => hasBatchFrames(appended));
    const made = hasBatches
      ? Segment.withBatches(this.#home, base, generation)
      : new Segment(this.#home, base, generation);
    for (const segment of old) segment.lease();
    try {
      // An attempt before this one may have left something.
      await removeSegments(fs, dir, [made]);
      await made.create();
      await write(made);
      refuse();
      if (!this.#segments.replace(old, made)) throw rewriteStopped();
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
    this.#files.directoryChanged();
    this.replaced = [...this.replaced, ...old];
    this.#files.touch(made);
    // The new files may be larger: a run of one removed record takes a byte more than the frame that a copy has for it.
    const oldBytes = old.reduce((sum, segment) => sum + segment.diskBytes, 0);
    return Math.max(0, oldBytes - made.diskBytes);
  }
}
