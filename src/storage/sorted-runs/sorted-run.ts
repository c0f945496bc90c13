// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { EMPTY_BYTES, readU32 } from "../../base/bytes.ts";
import { platformCode } from "../../base/errors.ts";
import { toPosition } from "../../base/units.ts";
import { crc32 } from "../../platform/crc32.ts";
import type { File } from "../../platform/file-system.ts";
import { type BlockCache, CachedBlocks } from "../block-cache.ts";
import { LeafCursor } from "./leaf-cursor.ts";
import {
  CRC_BYTES,
  checksumOf,
  DamagedRunError,
  DIRECTORY_COLUMNS,
  decodeFooter,
  FENCE_COLUMNS,
  FENCES_BYTES,
  FILTER_BYTES,
  FOOTER_BYTES,
  filterMayHave,
  HIGHEST,
  KEY_BYTES_MAX,
  KeyRange,
  LEAF_BYTES,
  LEAVES_END,
  LOWEST,
  type RunFooter,
  SECTION_LEAVES,
  Table,
} from "./run-format.ts";
import {
  type Last,
  type ListedKey,
  NONE,
  Selection,
  type SortedKeys,
  type Visible,
} from "./selection.ts";

/** A leaf is cached after so many recent reads, and a filter after so many searches that it would have saved. */
const MISSES_PER_LEAF = 3;
const MISSES_PER_FILTER = 8;

/** A run whose filters together exceed this part of the cache is searched without them: they would only displace others. */
const FILTERS_PART_MAX = 1 / 4;

/** Leaves that can be read without waiting are cached only if their run is smaller than this part of the cache. */
const CHEAP_LEAVES_PART_MAX = 1 / 2;

/** Leaves that one look-up of several keys reads at the same time, and all of them together. Each may always read one. */
const READS_MAX = 64;
const SHARED_READS_MAX = 256;

/** A scan reads so many leaves at once. */
const SCANNED_LEAVES = 16;

/** Buffers for the leaves that searches read. New ones would be most of their garbage. */
const freeBuffers: Uint8Array[] = [];
const FREE_BUFFERS_MAX = 64;

/** Shared by all calls, which are synchronous. */
const cursor = new LeafCursor();
const sharedLeaf = new Uint8Array(new ArrayBuffer(2 * LEAF_BYTES));

/** What a run is read from: a file, or {@link bytesInMemory}. */
type RunBytes = Pick<File, "size" | "read" | "tryRead" | "close">;

export function bytesInMemory(bytes: Uint8Array): RunBytes {
  return {
    size: async () => bytes.length,
    read: async (target, at) => {
      const part = bytes.subarray(at, at + target.length);
      target.set(part);
      return part.length;
    },
    tryRead: () => false,
    close: async () => {},
  };
}

/**
 * An open sorted run. Only its directory is always in memory. A search for a key reads the fences of one section, unless they are
 * cached, and one leaf.
 */
export class SortedRun implements SortedKeys {
  readonly footer: RunFooter;
  readonly label: Uint8Array;
  /** Its lowest value, or infinity if it has none. */
  readonly lowest: number = Number.POSITIVE_INFINITY;
  readonly #bytes: RunBytes;
  readonly #cache: BlockCache;
  readonly #directory: Table;
  /** Where each section begins. */
  readonly #positions: number[] = [];
  readonly #filtersBytes: number = 0;
  readonly #fences: CachedBlocks<Table>;
  readonly #filters: CachedBlocks<Uint8Array>;
  readonly #leaves: CachedBlocks<Uint8Array>;
  #readerCount = 0;
  #isClosed = false;

  private constructor(bytes: RunBytes, cache: BlockCache, footer: RunFooter, tail: Uint8Array) {
    this.#bytes = bytes;
    this.#cache = cache;
    this.footer = footer;
    this.label = tail.subarray(footer.directoryBytes);
    if (crc32(this.label) !== footer.stamp)
      throw new DamagedRunError("its label has a checksum mismatch");
    const table = this.#verify(tail.subarray(0, footer.directoryBytes), footer.sectionsBytes);
    this.#directory = new Table(table, DIRECTORY_COLUMNS);
    for (let section = 0, position = 0; section < this.sectionCount; section += 1) {
      this.#positions.push(position);
      position += this.sectionBytes(section);
      this.#filtersBytes += this.#directory.cell(section, FILTER_BYTES);
      this.lowest = Math.min(this.lowest, footer.base + this.#directory.cell(section, LOWEST));
    }
    this.#fences = new CachedBlocks(cache, 1);
    this.#filters = new CachedBlocks(cache, MISSES_PER_FILTER);
    this.#leaves = new CachedBlocks(cache, MISSES_PER_LEAF);
  }

  /** @throws DamagedRunError; the platform's errors. `bytes` is closed then */
  static async open(bytes: RunBytes, cache: BlockCache): Promise<SortedRun> {
    try {
      const footerAt = (await bytes.size()) - FOOTER_BYTES;
      if (footerAt < 0) throw new DamagedRunError("it is too short");
      const footer = decodeFooter(await fill(bytes, new Uint8Array(FOOTER_BYTES), footerAt));
      const tailBytes = footer.directoryBytes + footer.labelBytes;
      if (footer.sectionsBytes + tailBytes !== footerAt)
        throw new DamagedRunError("its size does not match its footer");
      const tail = await fill(bytes, new Uint8Array(tailBytes), footer.sectionsBytes);
      return new SortedRun(bytes, cache, footer, tail);
    } catch (error) {
      await bytes.close();
      throw error;
    }
  }

  get sectionCount(): number {
    return this.#directory.rowCount;
  }

  /** Without what is in the cache. */
  get memoryBytes(): number {
    return this.footer.directoryBytes + 8 * this.sectionCount + 1_024;
  }

  /** Whether its filters fit into the cache. */
  get usesFilters(): boolean {
    return this.#filtersBytes <= FILTERS_PART_MAX * this.#cache.bytesMax;
  }

  sectionBytes(section: number): number {
    const table = this.#directory;
    const tablesBytes = table.cell(section, FENCES_BYTES) + table.cell(section, FILTER_BYTES);
    return table.cell(section, LEAVES_END) + tablesBytes;
  }

  /** The bytes of the sections that have only keys of the range. */
  bytesWithin(range: KeyRange): number {
    const [first, last] = [this.#directory.firstOf(range) + 1, this.#directory.endOf(range) - 1];
    return first < last ? this.#positions[last]! - this.#positions[first]! : 0;
  }

  mayHave(range: KeyRange): boolean {
    if (range.isPrefix) return true;
    const section = this.#directory.endOf(range) - 1;
    if (section < 0) return false;
    const filter = this.#filters.get(section);
    return filter === undefined || filterMayHave(filter, range.hash);
  }

  async select(range: KeyRange, selection: Selection): Promise<void> {
    let isVain: boolean | undefined;
    await this.#walk(range, selection, undefined, (leaf) => {
      cursor.open(leaf, this.footer.base);
      let isIn = cursor.seek(range);
      isVain = !isIn && isVain !== false;
      for (; isIn; isIn = cursor.nextIn(range))
        while (cursor.nextValue() && cursor.value >= selection.from)
          if (cursor.value < selection.before) selection.add(cursor.value);
    });
    if (isVain && !range.isPrefix) await this.#missed(this.#directory.endOf(range) - 1);
  }

  /** A search in this section has not found its key. */
  #missed(section: number): Promise<void> | undefined {
    const keep = this.#noteFilterMiss(section);
    return keep && this.#readFilter(section).then((filter) => keep(filter, filter.length));
  }

  #noteFilterMiss(section: number) {
    if (!this.usesFilters || this.#isClosed || this.#filters.get(section) !== undefined)
      return undefined;
    return this.#filters.noteMiss(section);
  }

  /** Many leaves of one look-up are worth a read of the filter, even if it cannot be cached. */
  async #loadFilter(section: number): Promise<Uint8Array> {
    let keep = this.#noteFilterMiss(section);
    for (let miss = 1; miss < MISSES_PER_FILTER; miss += 1) keep ??= this.#noteFilterMiss(section);
    const filter = await this.#readFilter(section);
    keep?.(filter, filter.length);
    return filter;
  }

  async findLast(keys: readonly KeyRange[], from: number, before: number): Promise<number[]> {
    const found = keys.map(() => NONE);
    /** The leaves that are not at hand, and the places of the keys whose last entries they may have. */
    const reads: { readonly number: number; readonly fences: Table; readonly places: number[] }[] =
      [];
    /** Keys whose last leaf has only values from `before` on. */
    const earlier: number[] = [];
    const vain = new Map<number, number>();
    const search = (leaf: Uint8Array, place: number, section: number) => {
      const key = keys[place]!;
      cursor.open(leaf, this.footer.base);
      let isIn = cursor.seek(key);
      let last = NONE;
      if (!isIn) vain.set(section, (vain.get(section) ?? 0) + 1);
      else {
        for (; isIn; isIn = cursor.nextIn(key)) {
          while (cursor.nextValue() && cursor.value >= before);
          if (cursor.value < before) last = cursor.value;
        }
        if (last === NONE) earlier.push(place);
        else if (last >= from) found[place] = last;
      }
    };
    const passing = (filter: Uint8Array, places: number[]) =>
      places.filter((place) => filterMayHave(filter, keys[place]!.hash));
    for (const [section, all] of byLastRow(
      this.#directory,
      keys,
      keys.map((_, place) => place),
    )) {
      const filter = this.#filters.get(section);
      const left = filter === undefined ? all : passing(filter, all);
      if (left.length === 0) continue;
      const fences = this.#fencesAtHand(section) ?? (await this.#cacheFences(section));
      let rows = byLastRow(fences, keys, left);
      const filterLeaves = this.#directory.cell(section, FILTER_BYTES) / LEAF_BYTES;
      if (filter === undefined && rows.size >= Math.max(MISSES_PER_FILTER, filterLeaves))
        rows = byLastRow(fences, keys, passing(await this.#loadFilter(section), left));
      for (const [row, places] of rows) {
        const number = section * SECTION_LEAVES + row;
        const leaf = this.#leafAtHand(number, fences);
        if (leaf === undefined) reads.push({ number, fences, places });
        else for (const place of places) search(leaf, place, section);
      }
    }
    const cache = this.#cache;
    while (reads.length > 0) {
      const count = Math.max(1, Math.min(READS_MAX, SHARED_READS_MAX - cache.readingCount));
      const some = reads.splice(0, count).map(({ number, fences, places }) =>
        this.#readLeaf(number, fences, places.length, (leaf) => {
          for (const place of places) search(leaf, place, Math.floor(number / SECTION_LEAVES));
        }),
      );
      cache.readingCount += some.length;
      // No read may outlast the call.
      const results = await Promise.allSettled(some);
      cache.readingCount -= some.length;
      for (const read of results) if (read.status === "rejected") throw read.reason;
    }
    for (const [section, count] of vain) {
      for (let miss = 0; miss < Math.min(count, MISSES_PER_FILTER); miss += 1) {
        const loading = this.#missed(section);
        if (loading !== undefined) await loading;
      }
    }
    for (const place of earlier) {
      const selection = new Selection(from, before, 1, true);
      await this.select(keys[place]!, selection);
      found[place] = selection.finish()[0] ?? NONE;
    }
    return found;
  }

  async keysAfter(range: KeyRange, after: KeyRange, max: number): Promise<ListedKey[]> {
    const keys: ListedKey[] = [];
    // The last key may continue in the next leaf, until another one has followed it.
    let isComplete = false;
    const visit = (leaf: Uint8Array) => {
      cursor.open(leaf, this.footer.base);
      for (let isIn = cursor.seek(range); isIn; isIn = cursor.nextIn(range)) {
        const last = keys.at(-1);
        const place = (last?.key ?? after).locate(cursor.key, 0, cursor.keyBytes);
        if (place <= 0 && last === undefined) continue;
        isComplete = place > 0 && keys.length === max;
        if (isComplete) return;
        cursor.nextValue();
        const { value, isMarked } = cursor;
        const key =
          place > 0 ? new KeyRange(cursor.key.slice(0, cursor.keyBytes)) : keys.pop()!.key;
        keys.push({ key, value, isMarked });
      }
    };
    for (const section of rowsAfter(this.#directory, range, after)) {
      const fences = this.#fencesAtHand(section) ?? (await this.#cacheFences(section));
      for (const row of rowsAfter(fences, range, after)) {
        const number = section * SECTION_LEAVES + row;
        const leaf = this.#leafAtHand(number, fences);
        if (leaf === undefined) await this.#readLeaf(number, fences, 1, visit);
        else visit(leaf);
        if (isComplete) return keys;
      }
    }
    return keys;
  }

  forEachLast(
    range: KeyRange,
    selection: Selection,
    visible: Visible,
    visit: (lasts: readonly Last[]) => Promise<void>,
  ): Promise<void> {
    const { before, isHidden, withMarked } = visible;
    return this.#walk(range, selection, isHidden ? undefined : before, (leaf) => {
      const lasts: (Last & { isUncertain: boolean })[] = [];
      /** The last of `lasts`, as long as no entry of another key has followed it. */
      let open: (typeof lasts)[0] | undefined;
      const isAtKey = (key: KeyRange) => key.locate(cursor.key, 0, cursor.keyBytes) === 0;
      let [keys, end] = [EMPTY_BYTES as Uint8Array, 0];
      cursor.open(leaf, this.footer.base);
      for (let isIn = cursor.seek(range); isIn; isIn = cursor.nextIn(range)) {
        if (open !== undefined && !isAtKey(open.key)) open = undefined;
        let hasValue = cursor.nextValue();
        while (hasValue && (cursor.value >= before || isHidden?.(cursor.value)))
          hasValue = cursor.nextValue();
        if (!hasValue) continue;
        if (open !== undefined) lasts.pop();
        open = undefined;
        if ((cursor.isMarked && !withMarked) || !selection.wants(cursor.value)) continue;
        if (end + cursor.keyBytes > keys.length) [keys, end] = [new Uint8Array(KEY_BYTES_MAX), 0];
        for (let at = 0; at < cursor.keyBytes; at += 1) keys[end + at] = cursor.key[at]!;
        const key = new KeyRange(keys, false, end, end + cursor.keyBytes);
        end += cursor.keyBytes;
        open = { key, value: cursor.value, isUncertain: false };
        lasts.push(open);
      }
      // The next leaf may have more of this key.
      if (open !== undefined && isAtKey(open.key)) open.isUncertain = true;
      return lasts.length > 0 ? visit(lasts) : undefined;
    });
  }

  /**
   * Visits the leaves that may have wanted values of the range, the most promising first. A leaf is valid only until `visit` returns.
   * @param lastBefore if it is set, leaves are skipped whose only key has higher values below it
   */
  async #walk(
    range: KeyRange,
    selection: Selection,
    lastBefore: number | undefined,
    visit: (leaf: Uint8Array) => void | Promise<void>,
  ): Promise<void> {
    for (const section of this.#rowsOf(this.#directory, range, selection, lastBefore)) {
      if (!this.#mayWant(this.#directory, section, selection)) continue;
      const fences = this.#fencesAtHand(section) ?? (await this.#cacheFences(section));
      for (const row of this.#rowsOf(fences, range, selection, lastBefore)) {
        if (!this.#mayWant(fences, row, selection)) continue;
        selection.onStep?.();
        const number = section * SECTION_LEAVES + row;
        const leaf = this.#leafAtHand(number, fences);
        const visiting = leaf ? visit(leaf) : this.#readLeaf(number, fences, 1, visit);
        if (visiting !== undefined) await visiting;
      }
    }
  }

  /** A leaf that is cached, or can be read without waiting. It is valid until the next call on any run. */
  #leafAtHand(number: number, fences: Table): Uint8Array | undefined {
    const cached = this.#leaves.use(number);
    if (cached !== undefined) return cached;
    const [position, size] = this.#placeOfLeaf(number, fences);
    if (!this.#bytes.tryRead(sharedLeaf, 0, size, position)) return undefined;
    const leaf = this.#verify(sharedLeaf.subarray(0, size), position);
    const fits = this.footer.sectionsBytes <= CHEAP_LEAVES_PART_MAX * this.#cache.bytesMax;
    if (fits && !this.#isClosed) this.#leaves.noteMiss(number)?.(leaf.slice(), size);
    return leaf;
  }

  #placeOfLeaf(number: number, fences: Table): [position: number, size: number] {
    const row = number % SECTION_LEAVES;
    const start = fences.cell(row - 1, LEAVES_END);
    const position = this.#positions[(number - row) / SECTION_LEAVES]! + start;
    return [position, fences.cell(row, LEAVES_END) - start];
  }

  /** @param searchCount how many searches need it @param visit the leaf is valid only until it returns */
  async #readLeaf(
    number: number,
    fences: Table,
    searchCount: number,
    visit: (leaf: Uint8Array) => void | Promise<void>,
  ): Promise<void> {
    const [position, size] = this.#placeOfLeaf(number, fences);
    let keep: ((leaf: Uint8Array, bytes: number) => void) | undefined;
    for (let miss = 0; miss < searchCount && !keep && !this.#isClosed; miss += 1)
      keep = this.#leaves.noteMiss(number);
    const buffer = keep ? undefined : (freeBuffers.pop() ?? new Uint8Array(2 * LEAF_BYTES));
    const leaf = buffer?.subarray(0, size) ?? new Uint8Array(size);
    this.#verify(await fill(this.#bytes, leaf, position), position);
    keep?.(leaf, leaf.length);
    const visiting = visit(leaf);
    if (buffer !== undefined && freeBuffers.length < FREE_BUFFERS_MAX) freeBuffers.push(buffer);
    if (visiting !== undefined) await visiting;
  }

  #rowsOf(table: Table, range: KeyRange, selection: Selection, lastBefore: number | undefined) {
    const rows: number[] = [];
    for (let row = table.firstOf(range), end = table.endOf(range); row < end; row += 1) {
      const isPassed =
        lastBefore !== undefined &&
        table.isContinued(row) &&
        this.footer.base + table.cell(row + 1, HIGHEST) < lastBefore;
      if (!isPassed && this.#mayWant(table, row, selection)) rows.push(row);
    }
    if (rows.length < 2) return rows;
    return selection.isDescending
      ? rows.sort((one, other) => table.cell(other, HIGHEST) - table.cell(one, HIGHEST))
      : rows.sort((one, other) => table.cell(one, LOWEST) - table.cell(other, LOWEST));
  }

  #mayWant(table: Table, row: number, { from, before }: Selection): boolean {
    const { base } = this.footer;
    return base + table.cell(row, HIGHEST) >= from && base + table.cell(row, LOWEST) < before;
  }

  /** Reads the leaves of a section in order, whatever is cached. Each is valid until the next one is requested. @throws DamagedRunError */
  async *scan(section: number): AsyncGenerator<Uint8Array> {
    const fences = await this.#readFences(section);
    const sectionAt = this.#positions[section]!;
    const endOf = (row: number) => sectionAt + fences.cell(row, LEAVES_END);
    let buffer = new Uint8Array();
    for (let first = 0; first < fences.rowCount; first += SCANNED_LEAVES) {
      const end = Math.min(fences.rowCount, first + SCANNED_LEAVES);
      const [at, size] = [endOf(first - 1), endOf(end - 1) - endOf(first - 1)];
      if (buffer.length < size) buffer = new Uint8Array(size + LEAF_BYTES);
      await fill(this.#bytes, buffer.subarray(0, size), at);
      for (let row = first; row < end; row += 1)
        yield this.#verify(buffer.subarray(endOf(row - 1) - at, endOf(row) - at), endOf(row - 1));
    }
  }

  /** Reads all of a section from the file. @throws DamagedRunError */
  async checkSection(section: number): Promise<void> {
    for await (const _ of this.scan(section));
    await this.#readFilter(section);
  }

  /** Reads all of it. @throws DamagedRunError */
  async check(): Promise<void> {
    for (let section = 0; section < this.sectionCount; section += 1)
      await this.checkSection(section);
  }

  /** Keeps the file open until {@link release}. @returns false when it has been closed */
  use(): boolean {
    if (this.#isClosed) return false;
    this.#readerCount += 1;
    return true;
  }

  /** @returns a promise if that closes the file */
  release(): Promise<void> | undefined {
    this.#readerCount -= 1;
    return this.#isClosed && this.#readerCount === 0 ? this.#bytes.close() : undefined;
  }

  /** Closes the file when its last reader has finished. */
  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    for (const cached of [this.#fences, this.#filters, this.#leaves]) cached.clear();
    if (this.#readerCount === 0) await this.#bytes.close();
  }

  /** As {@link #cacheFences}, if that needs no waiting. */
  #fencesAtHand(section: number): Table | undefined {
    const cached = this.#fences.get(section);
    if (cached !== undefined) return cached;
    const position = this.#positions[section]! + this.#directory.cell(section, LEAVES_END);
    const bytes = new Uint8Array(this.#directory.cell(section, FENCES_BYTES));
    if (!this.#bytes.tryRead(bytes, 0, bytes.length, position)) return undefined;
    const fences = new Table(this.#verify(bytes, position), FENCE_COLUMNS);
    if (!this.#isClosed) this.#fences.noteMiss(section)?.(fences, bytes.length);
    return fences;
  }

  async #cacheFences(section: number): Promise<Table> {
    const keep = this.#isClosed ? undefined : this.#fences.noteMiss(section);
    const fences = await this.#readFences(section);
    keep?.(fences, fences.bytes.length);
    return fences;
  }

  async #readFences(section: number): Promise<Table> {
    const position = this.#positions[section]! + this.#directory.cell(section, LEAVES_END);
    const bytes = new Uint8Array(this.#directory.cell(section, FENCES_BYTES));
    return new Table(
      this.#verify(await fill(this.#bytes, bytes, position), position),
      FENCE_COLUMNS,
    );
  }

  async #readFilter(section: number): Promise<Uint8Array> {
    const bytes = new Uint8Array(this.#directory.cell(section, FILTER_BYTES));
    const position = this.#positions[section]! + this.sectionBytes(section) - bytes.length;
    return this.#verify(await fill(this.#bytes, bytes, position), position);
  }

  #verify(piece: Uint8Array, position: number): Uint8Array {
    const crc = readU32(piece, piece.length - CRC_BYTES);
    if (crc === checksumOf(piece, position, this.footer.stamp)) return piece;
    throw new DamagedRunError(`the piece at byte ${position} has a checksum mismatch`);
  }
}

/** The places of some single keys, by the row that may have their last entries. */
function byLastRow(table: Table, keys: readonly KeyRange[], places: readonly number[]) {
  const rows = new Map<number, number[]>();
  let previous = -1;
  let isNear = false;
  for (const place of places) {
    const key = keys[place]!;
    const row: number = (isNear ? table.endNear(key, previous + 1) : table.endOf(key)) - 1;
    isNear = row === previous;
    previous = row;
    if (row < 0) continue;
    const known = rows.get(row);
    if (known === undefined) rows.set(row, [place]);
    else known.push(place);
  }
  return rows;
}

/** The rows that may have keys of the range above `after`. A key that fills many rows is found in its last one. */
function* rowsAfter(table: Table, range: KeyRange, after: KeyRange): Generator<number> {
  const end = table.endOf(range);
  for (let row = Math.max(table.firstOf(range), table.endOf(after) - 1); row < end; row += 1)
    if (!table.isContinued(row)) yield row;
}

async function fill(bytes: RunBytes, target: Uint8Array, at: number) {
  let read: number;
  try {
    read = await bytes.read(target, toPosition(at));
  } catch (cause) {
    const code = platformCode(cause);
    if (code === undefined) throw cause;
    throw new DamagedRunError(`the disk reports ${code} at byte ${at}`, { cause });
  }
  if (read !== target.length) throw new DamagedRunError("a part of it cannot be read");
  return target;
}
