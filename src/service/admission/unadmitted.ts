import type { Budget } from "../../base/budget.ts";
import type { Channel } from "../context.ts";

const OWNER = "strangers";

/**
 * The open requests that are not admitted calls: those for pages, refused calls, and calls whose caller is not known yet.
 * Such requests normally end at once. When there are too many, the oldest is one whose client does not read, so it is reset.
 */
export class UnadmittedRequests {
  readonly #budget: Budget;
  readonly #countMax: number;
  /** The memory of each request, oldest first. */
  readonly #open = new Map<Channel, number>();

  constructor(countMax: number, budget: Budget) {
    this.#countMax = countMax;
    this.#budget = budget;
  }

  /** Counts a request until it is closed. @param bytes its memory beside its headers. It replaces an earlier figure */
  add(channel: Channel, bytes: number): void {
    const known = this.#open.get(channel);
    const allBytes = bytes + (channel.headerBytes ?? 0);
    this.#open.set(channel, allBytes);
    this.#budget.add(OWNER, allBytes - (known ?? 0));
    if (known === undefined) channel.whenClosed({ onClosed: () => this.delete(channel) });
    for (const oldest of this.#open.keys()) {
      if (this.#open.size <= this.#countMax && this.#budget.freeBytes >= 0) return;
      // A single response may be larger than the budget.
      if (oldest === channel) continue;
      this.delete(oldest);
      oldest.reset();
    }
  }

  delete(channel: Channel): void {
    this.#budget.release(OWNER, this.#open.get(channel) ?? 0);
    this.#open.delete(channel);
  }
}
