import type { Clock } from "../../base/environment.ts";
import { Semaphore } from "../../base/semaphore.ts";
import { MIB } from "../../base/units.ts";

/** One read may run for each such part of the budget, so that the decoded batches of all reads fit into their cache. */
const BYTES_PER_READ = 4 * MIB;
const READS_MIN = 2;

/** A read that takes longer, for example because it waits for a repair, lets the next one begin. */
const TURN_MS_MAX = 1_000;

/** A cache that was not used for this long leaves its memory to the others. */
const IDLE_MS = 30_000;

/** See `ReadAhead`. */
interface Cache {
  readonly bytes: number;
  shrink(bytesMax: number): void;
}

/**
 * Bounds the memory with which all consumer groups of a node read from files: it limits how many of them read at the
 * same time, and divides a budget equally among their caches.
 */
export class BacklogMemory {
  readonly #bytesMax: number;
  readonly #clock: Clock;
  readonly #reads: Semaphore;
  /** The least recently used cache is first. */
  readonly #caches = new Map<Cache, { readonly bytes: number; readonly usedMs: number }>();
  #bytes = 0;

  constructor(bytesMax: number, clock: Clock) {
    this.#bytesMax = bytesMax;
    this.#clock = clock;
    this.#reads = new Semaphore(Math.max(READS_MIN, Math.floor(bytesMax / BYTES_PER_READ)));
  }

  /** Whether a read would have to wait for its turn. */
  get isBusy(): boolean {
    return this.#reads.isExhausted;
  }

  /** Runs `read` when few others are running. Before it waits for anything else, the caller must drop what it does not deliver. */
  async inTurn<T>(read: () => Promise<T>): Promise<T> {
    let giveBack: (() => void) | undefined = await this.#reads.take(1);
    const endTurn = () => {
      giveBack?.();
      giveBack = undefined;
    };
    const cancel = this.#clock.schedule(TURN_MS_MAX, endTurn);
    try {
      return await read();
    } finally {
      cancel();
      endTurn();
    }
  }

  /** The bytes that a cache may hold. */
  shareOf(cache: Cache): number {
    return this.#bytesMax / (this.#caches.size + (this.#caches.has(cache) ? 0 : 1));
  }

  /** Counts a cache that has just been used. If the budget is exceeded, the caches that exceed their share shrink. */
  count(used: Cache): void {
    const nowMs = this.#clock.monotonicMs();
    this.#bytes += used.bytes - (this.#caches.get(used)?.bytes ?? 0);
    this.#caches.delete(used);
    if (used.bytes > 0) this.#caches.set(used, { bytes: used.bytes, usedMs: nowMs });
    for (const [cache, { bytes, usedMs }] of this.#caches) {
      const isIdle = nowMs - usedMs >= IDLE_MS;
      if (!isIdle && this.#bytes <= this.#bytesMax) return;
      cache.shrink(isIdle ? 0 : this.shareOf(cache));
      this.#bytes += cache.bytes - bytes;
      if (cache.bytes > 0) this.#caches.set(cache, { bytes: cache.bytes, usedMs });
      else this.#caches.delete(cache);
    }
  }
}
