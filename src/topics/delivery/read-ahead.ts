// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { spansOf } from "../../base/bytes.ts";
import { copyBytes } from "../../platform/copy-bytes.ts";
import type { Lane } from "../groups/lane.ts";
import type { GroupState } from "../groups/state.ts";
import type { RecordRun, StoredRecord } from "../records/reads.ts";
import type { BacklogMemory } from "../replica/backlog-memory.ts";
import type { LaneIndex } from "./lane-index.ts";
import { jobLanes, SKIPPED } from "./lane-reader.ts";
import type { LedGroups } from "./led-groups.ts";
import { placeOf } from "./received.ts";

/** The memory of a cached record beside its bytes. */
const ENTRY_BYTES = 256;

/** The limit on the cached records of one lane. */
const DEPTH_MAX = 256;

/** A full cache shrinks to this part of its share, so that it is not sorted for each new record. */
const KEPT_PART = 3 / 4;

interface Entry extends StoredRecord {
  readonly lane: Lane;
}

/**
 * The leader's cache of the passed records that one consumer group delivers next. Lanes advance at different speeds, so
 * the records of a delivery can lie all over the log, and each would cost a read, or the decoding of a whole batch.
 *
 * A record's *rank* is the number of passed records of its lane before it. Whatever the consumer group reads from files
 * is offered to this cache, which keeps the records with the lowest ranks until they are delivered.
 */
export class ReadAhead {
  bytes = 0;
  readonly #groups: LedGroups;
  readonly #name: string;
  readonly #index: LaneIndex;
  readonly #memory: BacklogMemory;
  /** By offset. */
  readonly #entries = new Map<number, Entry>();
  /** Only records of a lower rank are admitted. It falls when the cache is full, and rises while half of it is free. */
  #depth = DEPTH_MAX;
  /** The value of `Cleaner.removalCount` for which the entries are valid. */
  #removalCount = 0;

  constructor(groups: LedGroups, name: string, index: LaneIndex) {
    this.#groups = groups;
    this.#name = name;
    this.#index = index;
    this.#memory = groups.replica.backlogMemory;
  }

  /** Whether any passed record is known, without which {@link offer} keeps nothing. */
  get isUseful(): boolean {
    return this.#index.size > 0;
  }

  /** Copies those records of `run` in [from, end) that will be needed soon. */
  offer(run: RecordRun, from = 0, end = run.resumeOffset): void {
    const state = this.#state;
    if (run.isOwn !== true || !this.isUseful || state === undefined) return;
    this.#dropIfCompacted();
    const bytesMax = this.#memory.shareOf(this);
    if (2 * this.bytes < bytesMax) this.#depth = Math.min(2 * this.#depth + 1, DEPTH_MAX);
    const laneAt = jobLanes(state.settings);
    const { appendTimesUs, count, ends, offsets, starts } = run;
    for (let at = placeOf(run, from); at < count && offsets[at]! < end; at += 1) {
      const offset = offsets[at]!;
      const size = ends[at]! - starts[at]!;
      if (size + ENTRY_BYTES > (1 - KEPT_PART) * bytesMax || this.#entries.has(offset)) continue;
      const lane = laneAt(run, at);
      if (lane === SKIPPED) continue;
      if ((this.#rankOf(state, lane, offset) ?? DEPTH_MAX) >= this.#depth) continue;
      const bytes = new Uint8Array(size);
      copyBytes(run.bytes, starts[at]!, ends[at]!, bytes, 0);
      this.#entries.set(offset, { offset, lane, bytes, appendTimeUs: appendTimesUs[at]! });
      this.bytes += size + ENTRY_BYTES;
      this.shrink(bytesMax);
    }
    this.#memory.count(this);
  }

  /** Removes and returns the cached records among the rising `offsets`. It stops when they exceed `bytesMax`. */
  take(offsets: readonly number[], bytesMax: number): RecordRun | undefined {
    if (this.bytes === 0) return undefined;
    this.#dropIfCompacted();
    const { startOffset } = this.#groups.replica.state;
    const found: Entry[] = [];
    let bytes = 0;
    for (const offset of offsets) {
      const entry = this.#entries.get(offset);
      if (entry === undefined) continue;
      this.#drop(entry);
      if (offset >= startOffset) found.push(entry);
      bytes += entry.bytes.length;
      if (bytes > bytesMax) break;
    }
    this.#memory.count(this);
    return found.length === 0 ? undefined : runOf(found);
  }

  clear(): void {
    this.shrink(0);
    this.#memory.count(this);
  }

  /** If the cache exceeds `bytesMax`, drops the records that are not needed any more, and those of the highest ranks. */
  shrink(bytesMax: number): void {
    if (this.bytes <= bytesMax) return;
    const state = bytesMax > 0 ? this.#state : undefined;
    const ranked: { readonly entry: Entry; readonly rank: number }[] = [];
    for (const entry of this.#entries.values()) {
      // The index forgets a lane as soon as its last passed record is picked.
      const rank = state ? (this.#rankOf(state, entry.lane, entry.offset) ?? 0) : DEPTH_MAX;
      if (rank >= DEPTH_MAX) this.#drop(entry);
      else ranked.push({ entry, rank });
    }
    ranked.sort((left, right) => right.rank - left.rank || right.entry.offset - left.entry.offset);
    for (const { entry, rank } of ranked) {
      if (this.bytes <= KEPT_PART * bytesMax) break;
      this.#drop(entry);
      this.#depth = rank;
    }
  }

  get #state(): GroupState | undefined {
    return this.#groups.table.get(this.#name)?.state;
  }

  /** It is infinite if the record was delivered already, and undefined if the index does not have it. */
  #rankOf({ lanes, position }: GroupState, lane: Lane, offset: number): number | undefined {
    const next = lanes.get(lane)?.next ?? -1;
    const from = next < 0 ? position : next;
    return offset < from ? Number.POSITIVE_INFINITY : this.#index.countBefore(lane, from, offset);
  }

  #drop({ bytes, offset }: Entry): void {
    this.#entries.delete(offset);
    this.bytes -= bytes.length + ENTRY_BYTES;
  }

  /** A record that is gone from the files must not be delivered from memory. */
  #dropIfCompacted(): void {
    const { removalCount } = this.#groups.replica.cleaner;
    if (removalCount !== this.#removalCount) this.shrink(0);
    this.#removalCount = removalCount;
  }
}

function runOf(records: readonly StoredRecord[]): RecordRun {
  return {
    ...spansOf(records.map(({ bytes }) => bytes)),
    offsets: new Float64Array(records.map(({ offset }) => offset)),
    appendTimesUs: new Float64Array(records.map(({ appendTimeUs }) => appendTimeUs)),
    resumeOffset: records.at(-1)!.offset + 1,
  };
}
