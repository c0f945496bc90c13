import { HASHED_RECORDS, hashRecordKeys, KEYLESS } from "../keys/hash.ts";
import { ORDER_PER_KEY, ORDER_TOTAL } from "../settings.ts";
import type { RecordRun } from "../topics.ts";
import { firstFrom, type Lane, TOTAL_LANE } from "./commands.ts";
import { LaneTable } from "./lane-table.ts";

/**
 * Offsets that are remembered: so many of each lane, or its share of so many while few lanes are behind. More are looked
 * up when these are delivered.
 */
const LANE_OFFSETS = 64;
const SHARED_OFFSETS = 16_384;

/** All records of a lane from `from` to below `end` are in `offsets`. */
interface KnownPart {
  from: number;
  /** Infinity: up to the group's position, wherever that is. */
  end: number;
  offsets: number[];
}

/** The record of a lane after a given offset: an offset, -1 when there is none, or "unknown". */
type Found = number | "unknown";

/**
 * Where the lanes of one group go on that are behind its position: kept by the leader as it passes their records.
 * What it has not seen itself, or has forgotten, is looked up in the log: see {@link LaneIndex.learn}.
 */
export class LaneIndex {
  /** For the picker of the next delivery: it begins with an empty one, and uses its memory again. */
  readonly picked = new LaneTable();
  readonly #lanes = new Map<Lane, KnownPart>();
  /** Lanes that were asked for and are not known, with the offset from which on. */
  readonly #wanted = new Map<Lane, number>();
  /** Arguments of {@link passed} since {@link suppose}. */
  #supposed: Parameters<LaneIndex["passed"]>[] | undefined;

  /** What is passed from now on is not appended yet, and may come elsewhere or never: {@link decide} says so. */
  suppose(): void {
    this.#supposed = [];
  }

  decide(isTrue: boolean): void {
    const supposed = this.#supposed ?? [];
    this.#supposed = undefined;
    if (isTrue) for (const passed of supposed) this.passed(...passed);
  }

  /** The leader passes a record of the lane: the position moves behind it. @param isFirst none before it is left */
  passed(lane: Lane, offset: number, isFirst: boolean): void {
    if (this.#supposed !== undefined) {
      this.#supposed.push([lane, offset, isFirst]);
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

  /** Of one lane. */
  get #offsetsMax(): number {
    return Math.max(LANE_OFFSETS, SHARED_OFFSETS / Math.max(this.#lanes.size, this.#wanted.size));
  }

  get size(): number {
    return this.#lanes.size;
  }

  /**
   * The first record of the lane at or after `from` and below the group's position. Earlier ones may be forgotten. What is
   * unknown is noted: see {@link wantedFrom}.
   */
  next(lane: Lane, from: number, position: number): Found {
    if (from >= position) return -1;
    const known = this.#lanes.get(lane);
    if (known !== undefined && known.from <= from && from < known.end) {
      const { offsets } = known;
      const first = firstFrom(offsets, from);
      if (2 * first > Math.max(LANE_OFFSETS, offsets.length)) {
        // A pick may be dropped: then earlier ones are asked for again, and must be looked up.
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

  /** Where to look next for lanes that were asked for; undefined: none is missing. */
  get wantedFrom(): number | undefined {
    let from: number | undefined;
    for (const wanted of this.#wanted.values()) from = Math.min(from ?? wanted, wanted);
    return from;
  }

  /**
   * Takes what a part of the log says about the lanes that were asked for, and about others whose known records end in
   * it: each of them would soon have the same part read again.
   *
   * @param run from {@link wantedFrom} on; undefined: there are no records up to the position
   * @param position of the group: when the run reaches it, nothing is missing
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
      const offset = run.offsets[at] ?? 0;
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

/** Says which lane record `at` of a run is in. */
export type LaneReader = (run: RecordRun, at: number) => Lane;

const noLane: LaneReader = () => 0;
const totalLane: LaneReader = () => TOTAL_LANE;

/** The lanes of keys. Records are hashed together, those that are asked for next. */
function keyLanes(): LaneReader {
  const hashes = new Int32Array(2 * HASHED_RECORDS);
  let hashed: RecordRun | undefined;
  let first = 0;
  return (run, at) => {
    if (run !== hashed || at < first || at >= first + HASHED_RECORDS) {
      hashed = run;
      first = at;
      hashRecordKeys(run, at, Math.min(run.count, at + HASHED_RECORDS), hashes);
    }
    const place = 2 * (at - first);
    const high = hashes[place] ?? KEYLESS;
    if (high === KEYLESS) return 0;
    return (high & 0xffff) * 2 ** 32 + ((hashes[place + 1] ?? 0) >>> 0) || 1;
  };
}

/** @param order of the group's settings */
export function laneReader(order: number): LaneReader {
  if (order === ORDER_PER_KEY) return keyLanes();
  return order === ORDER_TOTAL ? totalLane : noLane;
}
