/** How fast a bucket fills, and how many tokens it holds. It may change between calls. */
export interface Refill {
  readonly perMs: number;
  readonly capacity: number;
}

/** A token bucket that can be overdrawn. */
export class TokenBucket {
  /** The number of tokens at that time. */
  #tokens = 0;
  #atMs: number;

  /** @param emptyMs when the bucket begins to fill, which may be in the future */
  constructor(emptyMs: number) {
    this.#atMs = emptyMs;
  }

  /** When the bucket was last used, or else began to fill. */
  get usedMs(): number {
    return this.#atMs;
  }

  tokens({ perMs, capacity }: Refill, nowMs: number): number {
    return Math.min(capacity, this.#tokens + (nowMs - this.#atMs) * perMs);
  }

  /** Returns the time until the bucket has a whole token. */
  waitMs(refill: Refill, nowMs: number): number {
    return Math.max(0, Math.ceil((1 - this.tokens(refill, nowMs)) / refill.perMs));
  }

  /** Whether the bucket is not full, and has lacked a whole token during the last second. */
  isDepleted(refill: Refill, nowMs: number): boolean {
    const earlierMs = Math.max(this.#atMs, nowMs - 1_000);
    return this.tokens(refill, earlierMs) < 1 && this.tokens(refill, nowMs) < refill.capacity;
  }

  /** A negative count returns tokens. */
  take(count: number, refill: Refill, nowMs: number): void {
    this.#tokens = this.tokens(refill, nowMs) - count;
    this.#atMs = nowMs;
  }
}
