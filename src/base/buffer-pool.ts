import { EMPTY_BYTES } from "./bytes.ts";
import type { Clock } from "./environment.ts";
import { assert } from "./errors.ts";
import { KIB, MIB } from "./units.ts";

/** Smaller buffers cost no more to allocate than to reuse. */
const POOLED_BYTES_MIN = 8 * KIB;

/** One buffer takes at most this part of a pool. */
const BUFFER_PART_MAX = 1 / 4;

/** A buffer that nobody has taken for this long, or up to twice as long, is left to the garbage collector. */
const IDLE_MS = 2_000;

/** What a poisoning pool writes over a buffer. It is valid neither as a protobuf tag nor as the version of a format. */
export const POISON = 0xdf;

/** Returns exactly `byteCount` bytes of any content, or undefined if the caller is to allocate them itself. */
export type Allocate = (byteCount: number) => Uint8Array | undefined;

/** The free buffers of one capacity. */
interface FreeList {
  /** The most recently released one is last. */
  readonly buffers: ArrayBuffer[];
  /** So many of the first ones have not been taken since the last trim. */
  idleCount: number;
}

/**
 * Reuses the large buffers of appends, because new memory costs a page fault for every 4 KiB. ADR 50 lists the holders
 * of each kind of buffer.
 *
 * The pool knows only its free buffers. A buffer that is never released is collected like any other, so code that is in
 * doubt, such as a failure path, does nothing.
 */
export class BufferPool {
  /** For tests: buffers of every size are pooled, and are overwritten with {@link POISON} while they are free. */
  readonly isPoisoning: boolean;
  readonly #bytesMax: number;
  /** By capacity. */
  readonly #free = new Map<number, FreeList>();
  #freeBytes = 0;

  /** @param bytesMax of all free buffers. Those in use count in the budgets of their holders */
  constructor(bytesMax: number, isPoisoning: boolean) {
    this.#bytesMax = bytesMax;
    this.isPoisoning = isPoisoning;
  }

  get freeBytes(): number {
    return this.#freeBytes;
  }

  /** The memory that a buffer of `byteCount` bytes takes, up to a quarter more; undefined if that size is not pooled. */
  capacityFor(byteCount: number): number | undefined {
    const bytesMin = this.isPoisoning ? 1 : POOLED_BYTES_MIN;
    if (byteCount < bytesMin || byteCount > this.#bytesMax * BUFFER_PART_MAX) return undefined;
    const step = 2 ** Math.max(0, 29 - Math.clz32(byteCount));
    return Math.ceil(byteCount / step) * step;
  }

  /**
   * Returns a buffer with one holder, the caller; undefined if that size is not pooled. It still has the bytes of its
   * last use, so the caller must write every byte that it passes on.
   */
  take(byteCount: number): PooledBuffer | undefined {
    const capacity = this.capacityFor(byteCount);
    if (capacity === undefined) return undefined;
    return new PooledBuffer(this.#pop(capacity) ?? this.#allocate(capacity), byteCount, this.#put);
  }

  /** Drops idle buffers periodically. @returns a function that ends this */
  trimWhenIdle(clock: Clock): () => void {
    const trim = () => {
      for (const [capacity, list] of this.#free) {
        this.#freeBytes -= capacity * list.buffers.splice(0, list.idleCount).length;
        list.idleCount = list.buffers.length;
      }
      cancel = clock.schedule(IDLE_MS, trim);
    };
    let cancel = clock.schedule(IDLE_MS, trim);
    return () => cancel();
  }

  #pop(capacity: number): ArrayBuffer | undefined {
    const list = this.#free.get(capacity);
    const memory = list?.buffers.pop();
    if (list === undefined || memory === undefined) return undefined;
    list.idleCount = Math.min(list.idleCount, list.buffers.length);
    this.#freeBytes -= capacity;
    return memory;
  }

  #allocate(capacity: number): ArrayBuffer {
    const memory = new ArrayBuffer(capacity);
    if (this.isPoisoning) new Uint8Array(memory).fill(POISON);
    return memory;
  }

  readonly #put = (memory: ArrayBuffer): void => {
    if (this.isPoisoning) new Uint8Array(memory).fill(POISON);
    const capacity = memory.byteLength;
    if (this.#freeBytes + capacity > this.#bytesMax) return;
    this.#freeBytes += capacity;
    const list = this.#free.get(capacity);
    if (list === undefined) this.#free.set(capacity, { buffers: [memory], idleCount: 0 });
    else list.buffers.push(memory);
  };
}

/** The pool of a node or an API server that is given none: those of tests and simulations. */
export function poisoningPool(): BufferPool {
  return new BufferPool(4 * MIB, true);
}

/**
 * One use of a buffer of a {@link BufferPool}. It counts the holders of {@link bytes} and of all views of them. When
 * the last holder has released it, the memory belongs to the next user.
 */
export class PooledBuffer {
  /** The memory that it takes, which budgets must count. */
  readonly capacity: number;
  readonly #onFree: (memory: ArrayBuffer) => void;
  /** Undefined when it has been freed or detached. */
  #bytes: Uint8Array<ArrayBuffer> | undefined;
  #holderCount = 1;

  constructor(memory: ArrayBuffer, byteCount: number, onFree: (memory: ArrayBuffer) => void) {
    this.capacity = memory.byteLength;
    this.#bytes = new Uint8Array(memory, 0, byteCount);
    this.#onFree = onFree;
  }

  /** Empty when it has been freed or detached. */
  get bytes(): Uint8Array {
    return this.#bytes ?? EMPTY_BYTES;
  }

  /** Whether so many of its bytes may keep it in use. Fewer must be copied, because budgets count only their size. */
  isWorthHolding(byteCount: number): boolean {
    return 2 * byteCount > this.capacity;
  }

  /** Adds a holder. Only a holder may call this. */
  retain(): void {
    assert(this.#holderCount > 0, "A buffer was retained after its release");
    this.#holderCount += 1;
  }

  /** Removes a holder, which must not use the bytes or any view of them afterwards. */
  release(): void {
    assert(this.#holderCount > 0, "A buffer was released more often than it was held");
    this.#holderCount -= 1;
    const bytes = this.#bytes;
    if (this.#holderCount > 0 || bytes === undefined) return;
    this.#bytes = undefined;
    this.#onFree(bytes.buffer);
  }

  /**
   * Takes the memory out of the pool for good, so that its views stay valid for as long as they are referenced. A holder
   * calls this before it passes a view to code that does not release it.
   */
  detach(): void {
    assert(this.#holderCount > 0, "A buffer was detached after its release");
    this.#bytes = undefined;
  }
}
