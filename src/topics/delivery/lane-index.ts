// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { firstFrom } from "../groups/commands.ts";
import type { Lane } from "../groups/lane.ts";
import { LaneTable } from "../groups/lane-table.ts";
import type { RecordRun } from "../records/reads.ts";
import type { LaneReader } from "./lane-reader.ts";

/**
 * The index keeps this many offsets of each lane, or the lane's share of the second number if that is more. Later offsets
 * are searched for when these have been delivered.
 */
const LANE_OFFSETS = 64;
const SHARED_OFFSETS = 16_384;

/** Invariant: `offsets` rises, and has all records of the lane in [from, end) and no others. */
interface KnownPart {
  from: number;
  /** Infinity stands for the consumer group's position, wherever that moves. */
  end: number;
  offsets: number[];
}

/** The offset of a lane's next record, or -1 if it has none. */
type Found = number | "unknown";

/**
 * The leader's cache of the offsets of one consumer group's passed records, by lane. The leader fills it as it passes
 * records. What it has not passed itself, or has dropped, it searches for in the log: see {@link LaneIndex.learn}.
 */
export class LaneIndex {
  /** A table that each picker clears and uses, so that deliveries do not allocate one. */
  readonly picked = new LaneTable();
  readonly #lanes = new Map<Lane, KnownPart>();
  /** The lanes that were asked for and are unknown, each with the offset at which to search. */
  readonly #wanted = new Map<Lane, number>();
  /** The arguments of the calls of {@link passed} since {@link stage}. */
  #staged: Parameters<LaneIndex["passed"]>[] | undefined;

  /** Defers all calls of {@link passed} until {@link endStage}, because their offsets are only predicted. */
  stage(): void {
    this.#staged = [];
  }

  /** Applies or drops the deferred calls. */
  endStage(isKept: boolean): void {
    const staged = this.#staged ?? [];
    this.#staged = undefined;
    if (isKept) for (const passed of staged) this.passed(...passed);
  }

  /** Notes that the position moves past a record. @param isFirst whether this is the lane's first passed record */
  passed(lane: Lane, offset: number, isFirst: boolean): void {
    if (this.#staged !== undefined) {
      this.#staged.push([lane, offset, isFirst]);
      return;
    }
    const known = this.#lanes.get(lane);
    if (isFirst || known === undefined) {
      this.#lanes.set(lane, { from: offset, end: Number.POSITIVE_INFINITY, offsets: [offset] });
    } else if (known.end === Number.POSITIVE_INFINITY && offset > (known.offsets.at(-1) ?? -1)) {
      if (known.offsets.length < this.#offsetsMax) known.offsets.push(offset);
      else known.end = offset;
    }
  }

  /** The limit on the offsets of one lane. */
  get #offsetsMax(): number {
    return Math.max(LANE_OFFSETS, SHARED_OFFSETS / Math.max(this.#lanes.size, this.#wanted.size));
  }

  get size(): number {
    return this.#lanes.size;
  }

  /**
   * Returns the lane's first record in [from, position), and may drop earlier ones. If the result is unknown, the lane is
   * noted for a search: see {@link wantedFrom}.
   */
  next(lane: Lane, from: number, position: number): Found {
    if (from >= position) return -1;
    const known = this.#lanes.get(lane);
    if (known !== undefined && known.from <= from && from < known.end) {
      const { offsets } = known;
      const first = firstFrom(offsets, from);
      if (2 * first > Math.max(LANE_OFFSETS, offsets.length)) {
        // If the pick is dropped, earlier offsets are asked for again, and must then count as unknown.
        known.from = from;
        known.offsets = offsets.slice(first);
      }
      const found = offsets[first];
      if (found !== undefined) return found < position ? found : -1;
      if (known.end === Number.POSITIVE_INFINITY) return -1;
      this.#wanted.set(lane, known.end);
      return "unknown";
    }
    this.#wanted.set(lane, from);
    return "unknown";
  }

  /** As {@link next}, but an unknown result is replaced by the offset at which the search continues. */
  earliest(lane: Lane, from: number, position: number): number {
    const found = this.next(lane, from, position);
    return found === "unknown" ? (this.#wanted.get(lane) ?? from) : found;
  }

  /** Counts the lane's records in [from, offset). @returns undefined unless the index has the record at `offset` */
  countBefore(lane: Lane, from: number, offset: number): number | undefined {
    const offsets = this.#lanes.get(lane)?.offsets;
    if (offsets === undefined) return undefined;
    const place = firstFrom(offsets, offset);
    return offsets[place] === offset ? place - firstFrom(offsets, from) : undefined;
  }

  forget(lane: Lane): void {
    this.#lanes.delete(lane);
  }

  /** Forgets the lanes for which `isKept` is false. */
  prune(isKept: (lane: Lane) => boolean): void {
    for (const lane of this.#lanes.keys()) if (!isKept(lane)) this.#lanes.delete(lane);
  }

  clear(): void {
    this.#lanes.clear();
    this.#wanted.clear();
  }

  /** The offset at which the next search starts, or undefined if no search is needed. */
  get wantedFrom(): number | undefined {
    let from: number | undefined;
    for (const wanted of this.#wanted.values()) from = Math.min(from ?? wanted, wanted);
    return from;
  }

  /**
   * Indexes a part of the log for the lanes that were asked for. It includes the lanes whose known offsets end in that
   * part, because each of them would soon need the same read.
   *
   * @param run the records from {@link wantedFrom} on, or undefined if there are none below the position
   * @param position the consumer group's position. A run that reaches it completes the lanes.
   */
  learn(run: RecordRun | undefined, position: number, laneAt: LaneReader): void {
    const end = Math.min(run?.resumeOffset ?? position, position);
    const found = new Map<Lane, KnownPart>();
    const offsetsMax = this.#offsetsMax;
    const start = this.wantedFrom ?? Number.POSITIVE_INFINITY;
    const sought = new Map(this.#wanted);
    for (const [lane, known] of this.#lanes) {
      const isContinued = known.end >= start && known.end < end;
      if (isContinued && known.offsets.length <= offsetsMax && !sought.has(lane)) {
        sought.set(lane, known.end);
      }
    }
    for (const [lane, from] of sought) {
      if (from >= end && end < position) continue;
      found.set(lane, { from, end: end < position ? end : Number.POSITIVE_INFINITY, offsets: [] });
    }
    const count = run?.count ?? 0;
    for (let at = 0; run !== undefined && at < count; at += 1) {
      const offset = run.offsets[at]!;
      if (offset >= end) break;
      const known = found.get(laneAt(run, at));
      if (known === undefined || offset < known.from) continue;
      if (known.offsets.length < offsetsMax) known.offsets.push(offset);
      else known.end = Math.min(known.end, offset);
    }
    for (const [lane, known] of found) {
      this.#wanted.delete(lane);
      const earlier = this.#lanes.get(lane);
      if (earlier?.end !== known.from) {
        this.#lanes.set(lane, known);
      } else {
        earlier.end = known.end;
        earlier.offsets = [...earlier.offsets, ...known.offsets];
      }
    }
  }
}
