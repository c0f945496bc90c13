import { RingMember } from "../../base/ring.ts";
import { Serial } from "../../base/serial.ts";
import { BlockCache } from "../../storage/block-cache.ts";

/** Something in memory that can be read again, or made again. */
export interface Evictable {
  /** Called when others need the memory. */
  evict(): void;
}

/** So many key files are made of records at the same time: each takes a few megabytes. */
const BUILDS_MAX = 2;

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
  evictOldest(kept: Evictable): boolean {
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
  /** How often a read has waited for a key file to be made. */
  scanWaitCount = 0;
  /** The memory of the long searches that are running. */
  searchingBytes = 0;
  /** It has the memory that the rest leaves. */
  readonly blocks = new BlockCache(() => this.bytesMax - this.bytes);
  readonly #keys = new Pool();
  readonly #results = new Pool();
  readonly #openFiles = new Pool();
  #buildCount = 0;
  readonly #waitingBuilds: (() => void)[] = [];
  readonly #merges: Serial[] = [];

  constructor(bytesMax: number) {
    this.bytesMax = bytesMax;
  }

  /** Without {@link blocks}. */
  get bytes(): number {
    return this.#keys.size + this.#openFiles.size + this.#results.size + this.searchingBytes;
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

  #makeRoom(kept: Evictable): void {
    const [keys, files] = [this.#keys, this.#openFiles];
    while (keys.size + files.size > (1 - BLOCKS_PART) * this.bytesMax) {
      if (files.size > keys.size && files.evictOldest(kept)) continue;
      if (!keys.evictOldest(kept) && !files.evictOldest(kept)) break;
    }
    this.blocks.shrink();
  }

  /** Runs `build` when fewer than {@link BUILDS_MAX} others run. */
  async build<T>(build: () => Promise<T>): Promise<T> {
    if (this.#buildCount < BUILDS_MAX) this.#buildCount += 1;
    else await new Promise<void>((resolve) => this.#waitingBuilds.push(resolve));
    try {
      return await build();
    } finally {
      const next = this.#waitingBuilds.shift();
      if (next === undefined) this.#buildCount -= 1;
      else next();
    }
  }

  /** Runs one merge of each level at a time, so that small files do not pile up behind a large merge. */
  merge<T>(level: number, merge: () => Promise<T>): Promise<T> {
    this.#merges[level] ??= new Serial();
    return this.#merges[level].run(merge);
  }
}
