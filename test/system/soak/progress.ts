import { setTimeout as pause } from "node:timers/promises";
import { Unread, type Workload } from "./workload.ts";

const STALL_MS_MAX = 300_000;

/** Repeats the rounds of a workload, and counts how they end. */
export class Progress {
  readonly name: string;
  rounds = 0;
  errors = 0;
  #unread = 0;
  #lastMs = performance.now();
  #longestMs = 0;

  constructor(name: string) {
    this.name = name;
  }

  /** Resolves after `endMs`, when the last round has ended. */
  async run({ intervalMs, round }: Workload, endMs: number, say: (line: string) => void) {
    for (let number = 0; performance.now() < endMs; number += 1) {
      const next = pause(intervalMs);
      try {
        await round(`${this.name}-${number}`);
        this.rounds += 1;
        this.#longestMs = this.stallMs;
        this.#lastMs = performance.now();
      } catch (error) {
        if (error instanceof Unread) this.#unread += 1;
        else this.errors += 1;
        say(`${this.name}: ${error instanceof Unread ? `not read: ${error.message}` : error}`);
      }
      await next;
    }
  }

  /** The longest time without a successful round. */
  get stallMs(): number {
    return Math.max(this.#longestMs, performance.now() - this.#lastMs);
  }

  get isStalled(): boolean {
    return this.stallMs > STALL_MS_MAX;
  }

  get failure(): string | undefined {
    if (this.#unread > 0) return `${this.name} did not read acknowledged records`;
    return this.rounds === 0 || this.isStalled ? `${this.name} made no progress` : undefined;
  }
}
