// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { type CompactedExtent, NOT_COMPACTED, type SegmentInfo } from "../../storage/log-types.ts";
import { type FoundCopy, findCopy } from "../delays/copies.ts";
import type { StoredPartition } from "../reading/reader.ts";
import { findKey, type RecordKey } from "../records/key-hash.ts";
import { erasesKeys } from "../state/erasure-point.ts";
import type { PartitionState } from "../state/partition-state.ts";
import { ExactRanges } from "../transactions/ranges.ts";
import type { VisitKey } from "./entries.ts";
import { LatestOffsets } from "./latest-offsets.ts";
import type { Pass, Piece } from "./pass.ts";
import type { Rule, Sweep, Visit } from "./rule.ts";
import { spillKeys } from "./spilled-keys.ts";

/** What a step removes: superseded and aborted records below `end`, and tombstones below `tombstonesEnd`. */
interface Step {
  readonly end: number;
  readonly tombstonesEnd: number;
  /**
   * Later tombstones stay even if they are superseded. A topic that erases keys needs them to find the erased records that
   * a repair or a restore brings back.
   */
  readonly keepsTombstones: boolean;
}

/** A step that knows which records are superseded. */
interface Prepared extends Step {
  readonly scan: KeyScan;
  find(visit: Visit): Promise<ExactRanges>;
  /** Tombstones that are left below `end`. It is too high if others have removed some during the step. */
  tombstoneCount(): number;
}

/**
 * The rule that compacts the files of one replica up to the point that the topic's state names: see `CompactionPoint`.
 *
 * A step takes the keys from where the previous step has ended, and removes all older records of these keys, oldest
 * segment first. So wherever a step is interrupted, a tombstone is never gone before the records that it deletes.
 *
 * One step normally does everything: keys that do not fit into memory are spilled to disk. Only when the disk has no
 * room for them, each step takes as many keys as fit into memory, and reads the topic from its start again.
 */
export class Compactor implements Rule {
  readonly canWait = true;
  readonly #topic: StoredPartition;
  #maySpill = true;

  constructor(topic: StoredPartition) {
    this.#topic = topic;
  }

  /** What was done so far. */
  get done(): CompactedExtent {
    return this.#topic.log.compacted ?? NOT_COMPACTED;
  }

  get isDue(): boolean {
    const { state } = this.#topic;
    return isBehind(this.done, state) && wantsCompaction(state);
  }

  async begin(pass: Pass): Promise<Sweep | undefined> {
    const { log } = this.#topic;
    const whole = this.#wholeStep();
    if (whole.end <= this.done.cleanOffset && whole.tombstonesEnd <= this.done.removedTombstonesEnd)
      return undefined;
    // The open segment takes appends. Others can be joined.
    if ((log.segments().at(-1)?.base ?? whole.end) < whole.end) log.roll();
    const step =
      (await this.#inMemory(whole, pass)) ??
      (await this.#onDisk(whole, pass)) ??
      (await this.#inMemory(whole, pass));
    if (step === undefined) return undefined;
    const { end, tombstonesEnd, scan } = step;
    const isEmpty = end <= this.done.cleanOffset && this.done.tombstoneCount === 0;
    pass.compacted = { cleanOffset: end, removedTombstonesEnd: tombstonesEnd };
    pass.joinedEnd = isEmpty ? 0 : end;
    let removedCount = 0;
    return {
      end: pass.joinedEnd,
      async find(visit) {
        const offsets = await step.find(visit);
        visit.compacts ||=
          offsets.rangeCount > 0 || visit.segments.some(({ base }) => scan.expanded.has(base));
        return offsets;
      },
      removed(offsets) {
        removedCount += offsets.countBetween(log.firstOffset, end);
      },
      finish: () => {
        this.#maySpill ||= end === whole.end;
        // The peer that a repair has asked may not have removed yet what was gone here.
        const { repairedFrom } = log;
        log.compacted = {
          ...this.done,
          cleanOffset: Math.min(end, repairedFrom),
          removedTombstonesEnd: Math.min(tombstonesEnd, repairedFrom),
          tombstoneCount: step.tombstoneCount(),
          // A copy also reports the records that its sender had removed.
          removedRecords: Math.max(this.done.removedRecords, scan.goneCount + removedCount),
        };
      },
    };
  }

  #wholeStep(): Step {
    const { state } = this.#topic;
    const { compaction, keyErasure } = state;
    const { removedTombstonesEnd, keysErasedOffset = 0 } = this.done;
    // The erasure of keys finds its records by their tombstones, also when it repeats an interrupted pass.
    const neededFrom =
      keysErasedOffset < keyErasure.endOffset
        ? Math.max(keysErasedOffset, removedTombstonesEnd)
        : Number.POSITIVE_INFINITY;
    return {
      end: compaction.endOffset,
      tombstonesEnd: Math.min(compaction.removedTombstonesEnd, compaction.endOffset, neededFrom),
      keepsTombstones: erasesKeys(state) || keyErasure.endOffset > 0,
    };
  }

  /**
   * Reads the new keys into memory, to compare all records with them. If they do not fit and cannot be spilled, the step ends
   * after those that do.
   * @returns undefined if they are to be spilled
   */
  async #inMemory(whole: Step, pass: Pass): Promise<Prepared | undefined> {
    const latest = new LatestOffsets(pass.keyBytesMax, pass.host.seed);
    const collect: VisitKey = (bytes, key, offset, isDueCopy) => {
      if (isDueCopy !== true) latest.set(bytes, key, offset);
    };
    let end = whole.end;
    for await (const piece of pass.pieces([this.done.cleanOffset, whole.end])) {
      visitKeys(piece, this.#topic.state, collect, () => {});
      if (!latest.isFull || piece.resumeOffset === whole.end) continue;
      if (this.#maySpill) return undefined;
      end = piece.resumeOffset;
      break;
    }
    const tombstonesEnd = Math.min(whole.tombstonesEnd, end);
    const scan = new KeyScan(this.#topic.state, pass, end);
    let tombstoneCount = 0;
    const find = async ({ segments, removed }: Visit) => {
      const offsets = new ExactRanges();
      const remove = (offset: number) => offsets.push(offset, offset + 1);
      const visit: VisitKey = (bytes, key, offset) => {
        const isGone = key.isDeletion
          ? offset < tombstonesEnd || (!whole.keepsTombstones && latest.get(bytes, key) > offset)
          : latest.get(bytes, key) > offset;
        if (isGone) remove(offset);
        else if (key.isDeletion && !removed.has(offset)) tombstoneCount += 1;
      };
      for (const segment of segments) await scan.read(segment, visit, remove);
      return offsets;
    };
    return { ...whole, end, tombstonesEnd, scan, find, tombstoneCount: () => tombstoneCount };
  }

  /**
   * Reads all keys once and compares them in a spill file.
   * @returns undefined when the disk has run out of room; the spill file is then gone
   */
  async #onDisk(step: Step, pass: Pass): Promise<Prepared | undefined> {
    const scan = new KeyScan(this.#topic.state, pass, step.end);
    const segments = this.#topic.log.segments().filter(({ base }) => base < step.end);
    const bases = segments.map(({ base }) => base);
    const keys = await spillKeys(pass, { ...step, bases }, async ({ add, remove, flush }) => {
      for (const segment of segments) await scan.read(segment, add, remove, flush);
    });
    this.#maySpill = keys !== undefined;
    if (keys === undefined) return undefined;
    const find = ({ first, end }: Visit) => keys.removedIn(first, end);
    return { ...step, scan, find, tombstoneCount: () => keys.tombstoneCount };
  }
}

/** Reads the keys of the records below an offset, and notes what is missing. */
class KeyScan {
  /** Records that this replica, or the one that sent the segments, had already removed. */
  goneCount = 0;
  /** The segments in which those have a frame each, as in a copy that was made below feature level 16. */
  readonly expanded = new Set<number>();
  readonly #state: PartitionState;
  readonly #pass: Pass;
  readonly #end: number;

  constructor(state: PartitionState, pass: Pass, end: number) {
    this.#state = state;
    this.#pass = pass;
    this.#end = end;
  }

  async read(
    { base, nextOffset, generation }: SegmentInfo,
    visit: VisitKey,
    onAborted: (offset: number) => void,
    afterPiece?: () => Promise<void>,
  ): Promise<void> {
    for await (const piece of this.#pass.pieces([base, Math.min(nextOffset, this.#end)])) {
      visitKeys(piece, this.#state, visit, onAborted);
      this.goneCount += piece.goneCount;
      if (piece.goneCount > 0 && generation === undefined) this.expanded.add(base);
      await afterPiece?.();
    }
  }
}

/** Shared by all calls, which are synchronous. */
const key: RecordKey = { start: 0, end: 0, isDeletion: false };
const copy: FoundCopy = { originalOffset: 0, start: 0 };

/** Calls `visit` for each committed record that has a key. */
function visitKeys(
  { bytes, starts, ends, offsets, count }: Piece,
  { transactions: { aborted } }: PartitionState,
  visit: VisitKey,
  onAborted: (offset: number) => void,
): void {
  for (let at = 0; at < count; at += 1) {
    const start = starts[at]!;
    const end = ends[at]!;
    const offset = offsets[at]!;
    if (aborted.has(offset)) onAborted(offset);
    else if (findKey(bytes, start, end, key)) visit(bytes, key, offset);
    else if (findCopy(bytes, start, end, copy) && findKey(bytes, copy.start, end, key)) {
      key.isDeletion = false;
      visit(bytes, key, offset, true);
    }
  }
}

/** Whether files that are compacted so far have records that the topic's compaction removes. */
export function isBehind(done: Pass["compacted"], { compaction }: PartitionState): boolean {
  return (
    done.cleanOffset < compaction.endOffset ||
    done.removedTombstonesEnd < compaction.removedTombstonesEnd
  );
}

/**
 * Whether the files are to be compacted up to the topic's point. A lost checkpoint, or a restore below feature level 12, sets
 * the point after the last gap. That may be a quarantined record of a topic without compaction.
 */
export function wantsCompaction({ compaction, settings }: PartitionState): boolean {
  return compaction.endTimeUs !== 0 || settings.compaction === 1;
}
