/*
 * Limits how many records the members of one worker begin in any period. A member waits before it receives, so that it holds
 * no records meanwhile:
 *
 * 1. `reserve` waits for room, and keeps the other members from asking for the same room. A reservation soon lapses, because
 *    its Receive may wait for records or for a leader.
 * 2. `take` enforces the limit when the work begins. The member releases the records for which it finds no room.
 */
import type { Clock } from "../base/environment.ts";
import { Serial } from "../base/serial.ts";
import { waitFor } from "../base/wait.ts";

const RESERVED_MS = 500;

interface Member {
  /** Sends its settlements. */
  drain(): Promise<void>;
}

interface Share {
  count: number;
  readonly endMs: number;
}

export class RateLimit {
  readonly #clock: Clock;
  readonly #periodMs: number;
  /** Both are in the order in which they end. */
  readonly #taken = new Set<Share>();
  readonly #reserved = new Map<Member, Share>();
  #room: number;
  readonly #turns = new Serial();
  #waitingCount = 0;
  #changed = Promise.withResolvers<void>();

  constructor(clock: Clock, records: number, periodMs: number) {
    this.#clock = clock;
    this.#room = records;
    this.#periodMs = periodMs;
  }

  /** Whether no record may begin now. */
  get isReached(): boolean {
    this.#expire();
    return this.#room === 0;
  }

  /** @returns how many records to ask for, from 1 to `wanted` @throws the signal's reason */
  async reserve(member: Member, wanted: number, signal: AbortSignal): Promise<number> {
    this.cancel(member);
    const atOnce = this.#waitingCount === 0 ? this.#tryReserve(member, wanted) : 0;
    if (atOnce > 0) return atOnce;
    // The leases of the records that it has finished could end during the wait.
    await member.drain();
    this.#waitingCount += 1;
    try {
      return await this.#turns.run(async () => {
        for (;;) {
          signal.throwIfAborted();
          const count = this.#tryReserve(member, wanted);
          if (count > 0) return count;
          await this.#whenChanged(signal);
        }
      });
    } finally {
      this.#waitingCount -= 1;
    }
  }

  /** Ends the member's reservation. */
  cancel(member: Member): void {
    if (this.#reserved.delete(member)) this.#changed.resolve();
  }

  /** @returns how many of `wanted` records may begin now */
  take(member: Member, wanted: number): number {
    const nowMs = this.#expire();
    const count = Math.min(wanted, this.#room);
    if (count === 0) return 0;
    this.#room -= count;
    this.#taken.add({ count, endMs: nowMs + this.#periodMs });
    const reserved = this.#reserved.get(member);
    if (reserved) reserved.count -= count;
    this.#changed.resolve();
    return count;
  }

  #tryReserve(member: Member, wanted: number): number {
    const endMs = this.#expire() + RESERVED_MS;
    let free = this.#room;
    for (const { count } of this.#reserved.values()) free -= count;
    const count = Math.min(wanted, free);
    if (count > 0) this.#reserved.set(member, { count, endMs });
    return count;
  }

  /** @returns the time */
  #expire(): number {
    const nowMs = this.#clock.monotonicMs();
    for (const share of this.#taken) {
      if (share.endMs > nowMs) break;
      this.#taken.delete(share);
      this.#room += share.count;
    }
    for (const [member, { endMs }] of this.#reserved) {
      if (endMs > nowMs) break;
      this.#reserved.delete(member);
    }
    return nowMs;
  }

  async #whenChanged(signal: AbortSignal): Promise<void> {
    const [[taken], [reserved]] = [this.#taken, this.#reserved.values()];
    const endMs = Math.min(taken?.endMs ?? Infinity, reserved?.endMs ?? Infinity);
    this.#changed = Promise.withResolvers();
    const leftMs = Math.max(1, endMs - this.#clock.monotonicMs());
    await waitFor(this.#clock, leftMs, this.#changed.promise, signal);
  }
}
