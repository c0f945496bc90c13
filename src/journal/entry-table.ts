import { assertShared, elementAt } from "../base/errors.ts";
import type { EntryFacts } from "./types.ts";

/** Used again and again: this runs for every entry. */
export const place = { index: 0, term: 0, kind: 0, file: 0, position: 0, payloadBytes: 0 };

/** Where an entry's frame is, and what an owner asks about it without reading it. */
export interface EntryPlace {
  readonly index: number;
  readonly term: number;
  readonly kind: number;
  /** Sequence of the file. */
  readonly file: number;
  /** The position of the frame in the file. */
  readonly position: number;
  readonly payloadBytes: number;
}

/** Stands for a file in slots without an entry: no file has that number. */
const HOLE = 0;

const CAPACITY_MIN = 4;

/** Slots that an empty table keeps. */
const EMPTY_CAPACITY_MAX = 1024;

/**
 * Most indexes without an entry between two that have one. During recovery there are such holes
 * while copied entries are still to come; larger ones are damage.
 */
const HOLE_MAX = 2 ** 22;

/**
 * The live entries of one replica: 25 bytes each, no payloads.
 *
 * Slots `#start` to `#end` stand for the indexes from `#first` on.
 */
export class EntryTable implements EntryFacts {
  readonly #counts: LiveCounts;
  #columns = makeColumns(0);
  #first = 0;
  #start = 0;
  #end = 0;

  constructor(counts: LiveCounts) {
    this.#counts = counts;
  }

  get isEmpty(): boolean {
    return this.#start === this.#end;
  }

  /** Meaningless while the table is empty. */
  get lastIndex(): number {
    return this.#first + (this.#end - this.#start) - 1;
  }

  termAt(index: number): number | undefined {
    const slot = this.#slot(index);
    return slot < 0 ? undefined : this.#columns.terms[slot];
  }

  kindAt(index: number): number | undefined {
    const slot = this.#slot(index);
    return slot < 0 ? undefined : this.#columns.kinds[slot];
  }

  payloadBytesAt(index: number): number | undefined {
    const slot = this.#slot(index);
    return slot < 0 ? undefined : this.#columns.sizes[slot];
  }

  at(index: number): EntryPlace | undefined {
    const slot = this.#slot(index);
    if (slot < 0) return undefined;
    return {
      index,
      term: elementAt(this.#columns.terms, slot),
      kind: elementAt(this.#columns.kinds, slot),
      file: elementAt(this.#columns.files, slot),
      position: elementAt(this.#columns.positions, slot),
      payloadBytes: elementAt(this.#columns.sizes, slot),
    };
  }

  /**
   * Puts an entry in, in place of one of the same index.
   * @returns false when its index is too far from all others
   */
  set(place: EntryPlace): boolean {
    const { index } = place;
    if (this.isEmpty) {
      this.#start = 0;
      this.#end = 0;
      this.#first = index;
    }
    const first = this.#first;
    const last = this.lastIndex;
    if (index < first ? first - index > HOLE_MAX : index - last > HOLE_MAX) return false;
    if (index < first) this.#growFront(first - index);
    else if (index > last) this.#growBack(index - last);
    const slot = this.#start + index - this.#first;
    const before = this.#columns.files[slot] ?? HOLE;
    if (before !== HOLE) this.#counts.add(before, -1);
    this.#counts.add(place.file, 1);
    this.#columns.terms[slot] = place.term;
    this.#columns.files[slot] = place.file;
    this.#columns.positions[slot] = place.position;
    this.#columns.sizes[slot] = place.payloadBytes;
    this.#columns.kinds[slot] = place.kind;
    return true;
  }

  /** Drops `index` and all above it. */
  dropFrom(index: number): void {
    if (this.isEmpty || index > this.lastIndex) return;
    const from = this.#start + Math.max(0, index - this.#first);
    this.#forget(from, this.#end);
    this.#end = from;
    this.#trim();
  }

  /** Drops `index` and all below it. */
  dropThrough(index: number): void {
    if (this.isEmpty || index < this.#first) return;
    const to = Math.min(this.#end, this.#start + index - this.#first + 1);
    this.#forget(this.#start, to);
    this.#first += to - this.#start;
    this.#start = to;
    this.#trim();
  }

  clear(): void {
    this.dropFrom(0);
  }

  /** The lowest index above `after` and below the last one that has no entry; undefined when none. */
  holeAbove(after: number): number | undefined {
    if (this.isEmpty) return undefined;
    if (this.#first > after + 1) return after + 1;
    for (let slot = this.#start; slot < this.#end; slot += 1) {
      if (this.#columns.files[slot] === HOLE) return this.#first + slot - this.#start;
    }
    return undefined;
  }

  /** True when each entry stands behind the one before it, in its file or in a later one. */
  isInFileOrder(): boolean {
    const { files, positions } = this.#columns;
    for (let slot = this.#start + 1; slot < this.#end; slot += 1) {
      const [file, before] = [elementAt(files, slot), elementAt(files, slot - 1)];
      if (file < before) return false;
      if (file === before && elementAt(positions, slot) < elementAt(positions, slot - 1))
        return false;
    }
    return true;
  }

  /** Calls `visit` for each entry from `fromIndex` on, in the order of the indexes. */
  forEachFrom(fromIndex: number, visit: (file: number, payloadBytes: number) => void): void {
    const { files, sizes } = this.#columns;
    const from = this.#start + Math.max(0, fromIndex - this.#first);
    for (let slot = from; slot < this.#end; slot += 1) visit(files[slot] ?? HOLE, sizes[slot] ?? 0);
  }

  hasEntryIn(file: number): boolean {
    const found = this.#columns.files.indexOf(file, this.#start);
    return found >= 0 && found < this.#end;
  }

  /** -1 when there is no entry. */
  #slot(index: number): number {
    const slot = this.#start + index - this.#first;
    if (this.isEmpty || slot < this.#start || slot >= this.#end) return -1;
    return this.#columns.files[slot] === HOLE ? -1 : slot;
  }

  #forget(from: number, to: number): void {
    for (let slot = from; slot < to; slot += 1) {
      const file = this.#columns.files[slot] ?? HOLE;
      if (file !== HOLE) this.#counts.add(file, -1);
    }
  }

  #growBack(count: number): void {
    if (this.#end + count > this.#capacity) this.#move(0, count);
    this.#columns.files.fill(HOLE, this.#end, this.#end + count);
    this.#end += count;
  }

  #growFront(count: number): void {
    if (count > this.#start) this.#move(count, 0);
    this.#start -= count;
    this.#first -= count;
    this.#columns.files.fill(HOLE, this.#start, this.#start + count);
  }

  /** Moves the slots so that there are `before` free ones before them and `after` behind. */
  #move(before: number, after: number): void {
    const count = this.#end - this.#start;
    const needed = before + count + after;
    // More than half of it free at the front: moving costs less than what was dropped there.
    const fits = this.#start > count && needed <= this.#capacity;
    const source = this.#columns;
    if (!fits) this.#columns = makeColumns(Math.max(CAPACITY_MIN, needed * 2));
    for (const name of Object.keys(source) as (keyof typeof source)[]) {
      // Also within the same column, and overlapping.
      this.#columns[name].set(source[name].subarray(this.#start, this.#end), before);
    }
    this.#start = before;
    this.#end = before + count;
  }

  /** Both ends have an entry, or it is empty. */
  #trim(): void {
    const { files } = this.#columns;
    while (!this.isEmpty && files[this.#end - 1] === HOLE) this.#end -= 1;
    while (!this.isEmpty && files[this.#start] === HOLE) {
      this.#start += 1;
      this.#first += 1;
    }
    if (!this.isEmpty) return;
    if (this.#capacity > EMPTY_CAPACITY_MAX) this.#columns = makeColumns(0);
    this.#start = 0;
    this.#end = 0;
  }

  get #capacity(): number {
    return this.#columns.files.length;
  }
}

function makeColumns(capacity: number) {
  return {
    terms: new Float64Array(capacity),
    files: new Float64Array(capacity),
    positions: new Uint32Array(capacity),
    sizes: new Uint32Array(capacity),
    kinds: new Uint8Array(capacity),
  };
}

const NO_FILE = 0;

/** How many live entries each file holds: a file without any can go. */
export class LiveCounts {
  readonly #counts = new Map<number, { count: number }>();
  /** The file that was asked for last, since it is nearly always the same one. */
  #file = NO_FILE;
  #found = { count: 0 };

  of(file: number): number {
    return this.#counts.get(file)?.count ?? 0;
  }

  add(file: number, change: number): void {
    if (file !== this.#file) {
      this.#file = file;
      this.#found = this.#counts.get(file) ?? { count: 0 };
      this.#counts.set(file, this.#found);
    }
    this.#found.count += change;
    assertShared(this.#found.count >= 0, "A file holds less than no entries");
  }

  forget(file: number): void {
    this.#counts.delete(file);
    this.#file = NO_FILE;
  }
}
