// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import {
  ByteReader,
  ByteWriter,
  EMPTY_BYTES,
  MalformedBytesError,
  readU48,
} from "../../../base/bytes.ts";
import { firstNotBefore } from "../../../base/search.ts";
import type { Lane } from "../lane.ts";

/** A page is written with about this size, and is split at twice as much. */
const PAGE_BYTES = 512;
const LANE_BYTES = 6;
/** The memory of the pages' objects, for each of their bytes. */
const OVERHEAD = 1 / 4;

/** Invariant: at least one of the two offsets is not -1. */
export interface BlockedLane {
  readonly lane: Lane;
  /** The packed letter that blocks the lane. With -1, the lane is *freed*, and waits for room among the lanes behind. */
  readonly offset: number;
  /** See `LaneState.next`. */
  readonly next: number;
}

/** Rows of `[lane u48][offset + 1: varint][next + 1: varint]`, by rising lane. A page is immutable, and not empty. */
interface Page {
  readonly bytes: Uint8Array;
  readonly lastLane: Lane;
  readonly count: number;
  readonly behindCount: number;
  readonly freedCount: number;
  readonly oldestNext: number;
}

export type LaneSnapshot = Pick<BlockedLanes, "get" | "all" | "totals"> & {
  /** Returns the index in `all` of a lane that is present. */
  placeOf(lane: Lane): number;
};

/** Shared by all calls, which are synchronous. */
const writer = new ByteWriter();

/**
 * The lanes that packed dead letters block. They do not count against the limit on lanes behind. The division into pages
 * differs between replicas, so no result depends on it.
 */
export class BlockedLanes {
  #pages: Page[] = [];
  readonly #totals = { count: 0, behindCount: 0, freedCount: 0, bytes: 0 };
  #revision = 0;

  /** Rises when a lane gets or loses its letter, or is removed. It differs between replicas. */
  get revision(): number {
    return this.#revision;
  }

  get totals(): Readonly<Record<"count" | "behindCount" | "freedCount", number>> {
    return this.#totals;
  }

  get memoryBytes(): number {
    return Math.ceil(this.#totals.bytes * (1 + OVERHEAD));
  }

  /** The lowest `next` of a lane that is behind, or Infinity. */
  get oldestNext(): number {
    let oldest = Number.POSITIVE_INFINITY;
    if (this.#totals.behindCount === 0) return oldest;
    for (const { oldestNext } of this.#pages) oldest = Math.min(oldest, oldestNext);
    return oldest;
  }

  get(lane: Lane): BlockedLane | undefined {
    if (this.#pages.length === 0) return undefined;
    const { bytes } = this.#pages[this.#indexOf(lane)]!;
    const start = seek(bytes, lane);
    return isAt(bytes, start, lane) ? readRow(new ByteReader(bytes, start)) : undefined;
  }

  /** Returns a view that later changes do not affect. */
  snapshot(): LaneSnapshot {
    const copy = new BlockedLanes();
    copy.#pages = [...this.#pages];
    const firstPlaces = new Uint32Array(copy.#pages.length + 1);
    for (const [at, { count }] of copy.#pages.entries())
      firstPlaces[at + 1] = firstPlaces[at]! + count;
    const placeOf = (lane: Lane) => {
      const at = copy.#indexOf(lane);
      const { bytes } = copy.#pages[at]!;
      let place = firstPlaces[at]!;
      for (let start = 0; readU48(bytes, start) < lane; start = endOfRow(bytes, start)) place += 1;
      return place;
    };
    return {
      get: (lane) => copy.get(lane),
      all: () => copy.all(),
      totals: { ...this.#totals },
      placeOf,
    };
  }

  *all(): Generator<BlockedLane, void, void> {
    for (const page of this.#pages) yield* rowsOf(page);
  }

  /** Returns the offset of the first letter from `from` on whose lane is behind, or Infinity. */
  firstBlockerFrom(from: number): number {
    let first = Number.POSITIVE_INFINITY;
    for (const page of this.#pages) {
      if (page.behindCount === 0) continue;
      for (const { offset, next } of rowsOf(page)) {
        if (next >= 0 && offset >= from) first = Math.min(first, offset);
      }
    }
    return first;
  }

  /** Returns the first `limit` freed lanes. */
  freed(limit: number): BlockedLane[] {
    const found: BlockedLane[] = [];
    for (const page of this.#pages) {
      if (found.length >= Math.min(limit, this.#totals.freedCount)) break;
      if (page.freedCount > 0) found.push(...rowsOf(page).filter(({ offset }) => offset < 0));
    }
    return found.slice(0, limit);
  }

  /** Adds or replaces a lane, or removes it if both offsets are -1. */
  set(row: BlockedLane): void {
    const at = this.#indexOf(row.lane);
    const bytes = this.#pages[at]?.bytes ?? EMPTY_BYTES;
    const start = seek(bytes, row.lane);
    const end = isAt(bytes, start, row.lane) ? endOfRow(bytes, start) : start;
    const offsetBefore = end > start ? readRow(new ByteReader(bytes, start)).offset : -1;
    if (row.offset !== offsetBefore || Math.max(row.offset, row.next) < 0) this.#revision += 1;
    writer.reset().raw(bytes.subarray(0, start));
    writeRow(row);
    this.#replace(at, writer.raw(bytes.subarray(end)).bytes);
  }

  delete(lane: Lane): void {
    this.set({ lane, offset: -1, next: -1 });
  }

  /** Calls {@link set} for all lanes, in one pass. `change` returns its argument to leave a lane as it is. */
  updateAll(change: (row: BlockedLane) => BlockedLane): void {
    for (let at = this.#pages.length - 1; at >= 0; at -= 1) {
      const rows = rowsOf(this.#pages[at]!);
      const changed = rows.map(change);
      if (changed.every((row, place) => row === rows[place])) continue;
      this.#revision += 1;
      writer.reset();
      for (const row of changed) writeRow(row);
      this.#replace(at, writer.bytes);
    }
  }

  /** Returns the index of the page to which the lane belongs. */
  #indexOf(lane: Lane): number {
    const pages = this.#pages;
    return firstNotBefore(0, pages.length - 1, (at) => pages[at]!.lastLane < lane);
  }

  /** Replaces a page with copies of these rows. */
  #replace(index: number, rows: Uint8Array): void {
    const pages = this.#pages;
    const old = pages[index];
    if (old !== undefined) this.#count(old, -1);
    if (rows.length === 0) pages.splice(index, 1);
    const reader = new ByteReader(rows);
    for (let at = index; reader.remaining > 0; at += 1) {
      const page = readPage(reader, pages[at - 1]?.lastLane ?? 0);
      if (at === index) pages[at] = page;
      else pages.splice(at, 0, page);
      this.#count(page, 1);
    }
  }

  #count({ count, behindCount, freedCount, bytes }: Page, sign: 1 | -1): void {
    this.#totals.count += sign * count;
    this.#totals.behindCount += sign * behindCount;
    this.#totals.freedCount += sign * freedCount;
    this.#totals.bytes += sign * bytes.length;
  }

  /** Bytes: `[size varint][rows]`. */
  encode(): Uint8Array[] {
    const head = new ByteWriter().varint(this.#totals.bytes);
    return [head.bytes, ...this.#pages.map(({ bytes }) => bytes)];
  }

  /** Fills an empty table. @throws MalformedBytesError */
  read(reader: ByteReader): void {
    this.#replace(0, reader.sized());
  }
}

function writeRow({ lane, offset, next }: BlockedLane): void {
  if (offset >= 0 || next >= 0)
    writer
      .u48(lane)
      .varint(offset + 1)
      .varint(next + 1);
}

function readRow(reader: ByteReader): BlockedLane {
  return { lane: reader.u48(), offset: reader.varint() - 1, next: reader.varint() - 1 };
}

function rowsOf({ bytes }: Page): BlockedLane[] {
  const rows: BlockedLane[] = [];
  for (const reader = new ByteReader(bytes); reader.remaining > 0;) rows.push(readRow(reader));
  return rows;
}

function readPage(reader: ByteReader, previousLane: Lane): Page {
  const start = reader.at;
  const end = start + (reader.remaining < 2 * PAGE_BYTES ? reader.remaining : PAGE_BYTES);
  const oldestNext = Number.POSITIVE_INFINITY;
  const page = {
    bytes: EMPTY_BYTES,
    lastLane: previousLane,
    count: 0,
    behindCount: 0,
    freedCount: 0,
    oldestNext,
  };
  while (reader.at < end) {
    const { lane, offset, next } = readRow(reader);
    if (lane <= page.lastLane || (offset < 0 && next < 0)) {
      throw new MalformedBytesError("The blocked keys of a consumer group are invalid");
    }
    page.lastLane = lane;
    page.count += 1;
    if (offset < 0) page.freedCount += 1;
    if (next < 0) continue;
    page.behindCount += 1;
    page.oldestNext = Math.min(page.oldestNext, next);
  }
  page.bytes = new Uint8Array(reader.bytes.subarray(start, reader.at));
  return page;
}

/** Returns the start of the first row whose lane is not below `lane`, or the end of the page. */
function seek(bytes: Uint8Array, lane: Lane): number {
  let start = 0;
  while (start < bytes.length && readU48(bytes, start) < lane) start = endOfRow(bytes, start);
  return start;
}

function isAt(bytes: Uint8Array, start: number, lane: Lane): boolean {
  return start < bytes.length && readU48(bytes, start) === lane;
}

function endOfRow(bytes: Uint8Array, start: number): number {
  let at = start + LANE_BYTES;
  for (let varints = 2; varints > 0; at += 1) if (bytes[at]! < 128) varints -= 1;
  return at;
}
