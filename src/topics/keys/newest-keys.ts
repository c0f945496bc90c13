// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import type { RecordSpans } from "../../base/bytes.ts";
import type { StoredBatch } from "../../storage/batches/stored-batch.ts";
import type { KeyBuffer } from "./key-buffer.ts";
import type { Evictable, KeyMemory } from "./memory.ts";

/** What the newest keys need of their index. */
export interface BufferOwner {
  /** A buffer for the records from this offset on. */
  begin(first: number): KeyBuffer;
  /**
   * Makes a file of a complete buffer. It never rejects.
   * @param bufferOf called when the turn has come. It returns undefined if the buffer was dropped meanwhile
   * @returns undefined if the index makes no files of new records
   */
  save(bufferOf: () => KeyBuffer | undefined): Promise<unknown> | undefined;
}

interface AppliedRecords extends RecordSpans {
  /** If it is set, the first use of the records' bytes or places decodes it. */
  readonly stored?: StoredBatch;
}

/** A complete buffer that waits for its turn to be written. */
interface Unwritten extends Evictable {
  buffer: KeyBuffer | undefined;
  /** Set if it was evicted. See `KeyMemory.keepForWrite`. */
  release?: (() => void) | undefined;
}

/**
 * The keys of a topic's last records, which no key file has yet. The *open* buffer follows the appends. It becomes a file when
 * it is full, or when others need its memory.
 */
export class NewestKeys implements Evictable {
  /** Undefined until it is needed, and after an eviction. */
  open: KeyBuffer | undefined;
  /** About the size of the records that follow the last file, while there is no open buffer. It is infinite if it is unknown. */
  unreadBytes = Number.POSITIVE_INFINITY;
  readonly #unwritten = new Set<Unwritten>();
  readonly #memory: KeyMemory;
  readonly #owner: BufferOwner;

  constructor(memory: KeyMemory, owner: BufferOwner) {
    this.#memory = memory;
    this.#owner = owner;
  }

  /** Those that wait to be written, and the open one. */
  buffers(): KeyBuffer[] {
    const all = [...this.#unwritten].flatMap(({ buffer }) => buffer ?? []);
    return this.open === undefined ? all : [...all, this.open];
  }

  at(offset: number): KeyBuffer | undefined {
    const { open } = this;
    if (open !== undefined && offset >= open.first) return open;
    for (const { buffer } of this.#unwritten)
      if (buffer !== undefined && offset >= buffer.first && offset < buffer.end) return buffer;
    return undefined;
  }

  /** A search has used a buffer. */
  used(buffer: KeyBuffer): void {
    if (buffer === this.open) this.#memory.used(this, buffer.bytes);
  }

  /** @param buffer has all records up to the end of the topic */
  follow(buffer: KeyBuffer): void {
    this.open = buffer;
    this.used(buffer);
  }

  /** Hot: called for the records of every applied entry. */
  add(records: AppliedRecords, firstOffset: number, timeUs: number): void {
    const { count } = records;
    if (count === 0) return;
    if (this.open !== undefined && this.open.nextOffset !== firstOffset) this.clear();
    let record = 0;
    for (let { open } = this; open !== undefined; { open } = this) {
      record = open.add(records, record, timeUs);
      if (!open.isComplete) {
        this.#memory.resized(this, open.bytes);
        return;
      }
      const next = this.#owner.begin(open.end);
      this.open = next;
      this.#memory.resized(this, next.bytes);
      const unwritten = this.#queue(open);
      if (unwritten === undefined) this.clear();
      else this.#memory.used(unwritten, open.bytes);
    }
    if (record < count) this.unreadBytes += bytesFrom(records, record);
  }

  /** Writes the open buffer, unless its records are so few that they are better read again. */
  evict(): void {
    const { open } = this;
    if (open === undefined) return;
    this.#stop(open.recordBytes);
    if (!open.isWorthAFile) return;
    open.complete();
    const unwritten = this.#queue(open);
    if (unwritten === undefined) return;
    this.unreadBytes = 0;
    unwritten.evict();
  }

  /** Drops all buffers. */
  clear(): void {
    this.#stop(Number.POSITIVE_INFINITY);
    for (const unwritten of this.#unwritten) this.#drop(unwritten);
  }

  #stop(unreadBytes: number): void {
    this.open = undefined;
    this.unreadBytes = unreadBytes;
    this.#memory.forget(this);
  }

  #queue(buffer: KeyBuffer): Unwritten | undefined {
    const unwritten = this.#unwrittenOf(buffer.bytes);
    unwritten.buffer = buffer;
    const saving = this.#owner.save(() => unwritten.buffer);
    if (saving === undefined) return undefined;
    this.#unwritten.add(unwritten);
    void saving.then(() => this.#drop(unwritten));
    return unwritten;
  }

  #unwrittenOf(bytes: number): Unwritten {
    const unwritten: Unwritten = {
      buffer: undefined,
      evict: () => {
        unwritten.release = this.#memory.keepForWrite(bytes);
        if (unwritten.release !== undefined) return;
        this.#drop(unwritten);
        this.unreadBytes = Number.POSITIVE_INFINITY;
      },
    };
    return unwritten;
  }

  #drop(unwritten: Unwritten): void {
    if (!this.#unwritten.delete(unwritten)) return;
    unwritten.buffer = undefined;
    unwritten.release?.();
    this.#memory.forget(unwritten);
  }
}

/** About the size of the records from this one on. It does not decode a stored batch. */
function bytesFrom(records: AppliedRecords, first: number): number {
  const { count, stored } = records;
  if (stored !== undefined) return (stored.recordBytes * (count - first)) / count;
  return Math.abs(records.ends[count - 1]! - records.starts[first]!);
}
