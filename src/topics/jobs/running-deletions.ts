import type { Clock } from "../../base/environment.ts";
import { hashOfKey, toNumber } from "../records/key-hash.ts";

/** A deletion that takes longer, or has failed, delays no erasure any more. */
const HOLD_MS_MAX = 10_000;

/**
 * The calls of `DeleteKeys` at a leader that have yet to cancel their jobs. They find those by reading them, so the erasure
 * waits for them. Otherwise a job would only be skipped, without being counted, and a running one would not be told.
 */
export class RunningDeletions {
  /** Only a running job holds a requested tombstone below this offset. The erasure removes the other jobs of its key. */
  uncanceledEnd = 0;
  readonly #clock: Clock;
  /** By the hash of the key or prefix, oldest first. */
  readonly #holds = new Map<number, { readonly from: number; readonly untilMs: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** None of their tombstones is below this offset. It is infinite if there are none. */
  get firstOffset(): number {
    this.#dropExpired();
    return this.#holds.values().next().value?.from ?? Number.POSITIVE_INFINITY;
  }

  /** @param from the end of the log */
  begin(key: Uint8Array, from: number): void {
    this.#dropExpired();
    const hash = toNumber(hashOfKey(key));
    const untilMs = this.#clock.monotonicMs() + HOLD_MS_MAX;
    if (!this.#holds.has(hash)) this.#holds.set(hash, { from, untilMs });
  }

  end(key: Uint8Array): void {
    this.#holds.delete(toNumber(hashOfKey(key)));
  }

  /** The call has no room to cancel all the jobs that its tombstones below `before` follow. */
  leaveToErasure(key: Uint8Array, before: number): void {
    this.end(key);
    this.uncanceledEnd = Math.max(this.uncanceledEnd, before);
  }

  #dropExpired(): void {
    for (const [hash, { untilMs }] of this.#holds) {
      if (untilMs > this.#clock.monotonicMs()) return;
      this.#holds.delete(hash);
    }
  }
}
