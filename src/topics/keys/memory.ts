import { RingMember } from "../../base/ring.ts";
import { Semaphore } from "../../base/semaphore.ts";
import { Serial } from "../../base/serial.ts";
import { KIB, MIB } from "../../base/units.ts";
import { BlockCache } from "../../storage/block-cache.ts";

/** Something in memory that can be read again, or made again. */
export interface Evictable {
  /** Called when others need the memory. */
  evict(): void;
}

/** So many buffers are filled from the log at the same time, and so many others are written. */
const BUILDS_MAX = 2;
const WRITES_MAX = 2;

/** The part of the memory at which the keys of a buffer are written to a file, and their least size. */
const BUFFER_PART = 1 / 8;
const BUFFER_BYTES_MIN = 256 * KIB;

/** Evicted buffers that wait to be written may take the memory of so many full ones from {@link KeyMemory.blocks}. */
const EVICTED_BUFFERS_MAX = 2;

/** One long search may run for so much of the memory, and at least so many in all. */
const BYTES_PER_SEARCH = 4 * MIB;
const SEARCHES_MIN = 4;

const OPEN_FILES_MAX = 256;

/** The part of the memory that stays free for {@link KeyMemory.blocks}, and the part that the results of searches may take. */
const BLOCKS_PART = 1 / 4;
const RESULTS_PART = 1 / 4;

class Place extends RingMember {
  readonly item: Evictable;
  size = 0;

  constructor(item: Evictable) {
    super();
    this.item = item;
  }
}

/** Items with their sizes, in the order of their last use. */
class Pool {
  readonly #places = new Map<Evictable, Place>();
  readonly #end = new Place({ evict() {} });
  size = 0;

  get count(): number {
    return this.#places.size;
  }

  /** A known item keeps its place. */
  set(item: Evictable, size: number): Place {
    const place = this.#places.get(item) ?? this.#add(item);
    this.size += size - place.size;
    place.size = size;
    return place;
  }

  use(item: Evictable, size: number): void {
    const place = this.set(item, size);
    place.unlink();
    place.linkBefore(this.#end);
  }

  delete(item: Evictable): void {
    const place = this.#places.get(item);
    if (place === undefined) return;
    this.size -= place.size;
    place.unlink();
    this.#places.delete(item);
  }

  /** @returns false if there is no item but `kept` */
  evictOldest(kept?: Evictable): boolean {
    const first = this.#end.newer;
    const oldest = first.item === kept ? first.newer : first;
    if (oldest === this.#end) return false;
    this.delete(oldest.item);
    oldest.item.evict();
    return true;
  }

  #add(item: Evictable): Place {
    const place = new Place(item);
    place.linkBefore(this.#end);
    this.#places.set(item, place);
    return place;
  }
}

/**
 * What all topics of a node share for finding keys: memory, open files, and turns for making files. What was used least
 * recently is dropped first.
 */
export class KeyMemory {
  readonly bytesMax: number;
  /** The size of the keys at which a `KeyBuffer` is full. */
  readonly bufferBytesMax: number;
  /** How often a read has waited for a key file to be made. */
  scanWaitCount = 0;
  /** The memory of the searches for prefixes that are running. */
  searchingBytes = 0;
  /** The turns of long searches, which no request's budget covers. */
  readonly longSearches: Semaphore;
  /** It has the memory that the rest leaves. */
  readonly blocks = new BlockCache(() => this.bytesMax - this.bytes);
  readonly #keys = new Pool();
  readonly #results = new Pool();
  readonly #openFiles = new Pool();
  /** The buffers that are being filled from the log, and the evicted ones that are not written yet. */
  #buildingBytes = 0;
  #evictedBytes = 0;
  readonly #builds = new Semaphore(BUILDS_MAX);
  readonly #writes = new Semaphore(WRITES_MAX);
  readonly #merges: Serial[] = [];

  constructor(bytesMax: number, bufferBytesMax?: number) {
    this.bytesMax = bytesMax;
    this.bufferBytesMax = bufferBytesMax ?? Math.max(BUFFER_BYTES_MIN, BUFFER_PART * bytesMax);
    this.longSearches = new Semaphore(
      Math.max(SEARCHES_MIN, Math.floor(bytesMax / BYTES_PER_SEARCH)),
    );
  }

  /** Without {@link blocks}. */
  get bytes(): number {
    return this.#heldBytes + this.#evictedBytes + this.#results.size + this.searchingBytes;
  }

  get #heldBytes(): number {
    return this.#keys.size + this.#openFiles.size + this.#buildingBytes;
  }

  /** Whether keys that no reader has asked for may take so many bytes. Half stays free, so that they displace no others. */
  canSpare(bytes: number): boolean {
    return this.#keys.size + bytes <= this.bytesMax / 2;
  }

  /** `item` holds keys, was used, and takes so many bytes. The item itself stays, whatever its size. */
  used(item: Evictable, bytes: number): void {
    this.#keys.use(item, bytes);
    this.#makeRoom(item);
  }

  /** As {@link used}, but it does not count as a use. */
  resized(item: Evictable, bytes: number): void {
    this.#keys.set(item, bytes);
    this.#makeRoom(item);
  }

  /** As {@link used}, for the directory of an open key file. */
  usedFile(item: Evictable, bytes: number): void {
    this.#openFiles.use(item, bytes);
    if (this.#openFiles.count > OPEN_FILES_MAX) this.#openFiles.evictOldest(item);
    this.#makeRoom(item);
  }

  /** What a new search may take. */
  get searchBytesMax(): number {
    return (RESULTS_PART * this.bytesMax - this.searchingBytes) / 2;
  }

  /** As {@link used}, for the result of a search. Only other results displace it, so its reader can fetch it. */
  usedResult(item: Evictable, bytes: number): void {
    const results = this.#results;
    results.use(item, bytes);
    while (results.size > RESULTS_PART * this.bytesMax && results.evictOldest(item));
    this.blocks.shrink();
  }

  /** `item` is not in memory any more. */
  forget(item: Evictable): void {
    for (const pool of [this.#keys, this.#openFiles, this.#results]) pool.delete(item);
  }

  #makeRoom(kept?: Evictable): void {
    const [keys, files] = [this.#keys, this.#openFiles];
    while (this.#heldBytes > (1 - BLOCKS_PART) * this.bytesMax) {
      if (files.size > keys.size && files.evictOldest(kept)) continue;
      if (!keys.evictOldest(kept) && !files.evictOldest(kept)) break;
    }
    this.blocks.shrink();
  }

  /**
   * Counts an evicted buffer until it has been written.
   * @returns the function to call then, or undefined if too many wait already
   */
  keepForWrite(bytes: number): (() => void) | undefined {
    if (this.#evictedBytes >= EVICTED_BUFFERS_MAX * this.bufferBytesMax) return undefined;
    this.#evictedBytes += bytes;
    this.blocks.shrink();
    return () => {
      this.#evictedBytes -= bytes;
    };
  }

  /** Runs `build` when fewer than {@link BUILDS_MAX} others run. It must call `hold` whenever its memory changes. */
  async build<T>(build: (hold: (bytes: number) => void) => Promise<T>): Promise<T> {
    const endTurn = await this.#builds.take(1);
    let heldBytes = 0;
    try {
      return await build((bytes) => {
        const hasGrown = bytes > heldBytes;
        this.#buildingBytes += bytes - heldBytes;
        heldBytes = bytes;
        if (hasGrown) this.#makeRoom();
      });
    } finally {
      this.#buildingBytes -= heldBytes;
      endTurn();
    }
  }

  /** Runs the write of a buffer. It waits for no build, because it frees memory. */
  async write<T>(write: () => Promise<T>): Promise<T> {
    const endTurn = await this.#writes.take(1);
    return await write().finally(endTurn);
  }

  /** Runs one merge of each level at a time, so that small files do not pile up behind a large merge. */
  merge<T>(level: number, merge: () => Promise<T>): Promise<T> {
    this.#merges[level] ??= new Serial();
    return this.#merges[level].run(merge);
  }
}
