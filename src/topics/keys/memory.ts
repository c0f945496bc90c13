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

/** The tables of key files can use all memory that keys leave, and keep this part of it in any case. */
const TABLES_PART = 1 / 4;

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
 * recently is dropped first. Tables go before keys, because one read brings a table back, whereas keys need a scan of records.
 */
export class KeyMemory {
  readonly bytesMax: number;
  /** How often a read has waited for a key file to be made. */
  scanWaitCount = 0;
  /** It has the memory that keys and tables leave. */
  readonly blocks = new BlockCache(() => this.bytesMax - this.bytes);
  readonly #keys = new Pool();
  readonly #tables = new Pool();
  readonly #openFiles = new Pool();
  #buildCount = 0;
  readonly #waitingBuilds: (() => void)[] = [];
  readonly #merges: Serial[] = [];

  constructor(bytesMax: number) {
    this.bytesMax = bytesMax;
  }

  /** Without {@link blocks}. */
  get bytes(): number {
    return this.#keys.size + this.#tables.size;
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

  /** As {@link used}, for a table that was read from a key file. */
  usedTable(item: Evictable, bytes: number): void {
    this.#tables.use(item, bytes);
    this.#makeRoom(item);
  }

  /** As {@link usedTable}, for one that keeps a file open. */
  usedFile(item: Evictable, bytes: number): void {
    this.#openFiles.use(item, 1);
    if (this.#openFiles.size > OPEN_FILES_MAX) this.#openFiles.evictOldest(item);
    this.usedTable(item, bytes);
  }

  /** `item` is not in memory any more. */
  forget(item: Evictable): void {
    this.#keys.delete(item);
    this.#tables.delete(item);
    this.#openFiles.delete(item);
  }

  #makeRoom(kept: Evictable): void {
    const [keys, tables] = [this.#keys, this.#tables];
    while (this.bytes > this.bytesMax) {
      if (tables.size > TABLES_PART * this.bytesMax && tables.evictOldest(kept)) continue;
      if (!keys.evictOldest(kept) && !tables.evictOldest(kept)) break;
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
