import { QUIET_MARGIN_US } from "../../archive/transaction-cuts.ts";
import type { LocalNode } from "../replicas/reconciler.ts";
import type { LedArchive } from "./led-archive.ts";

/** Occasional transactions make idle topics write at most one head in this time. */
const INTERVAL_MS_MIN = 600_000;

/**
 * An unchanged topic is not uploaded, so its archive does not show that later transactions did not use it. When
 * transactions pause, every topic therefore gets one more head, which proves to a restore that it splits none.
 */
export class QuietHeads {
  readonly #node: LocalNode;
  #requestedUs = 0;
  #nextRequestMs = Number.NEGATIVE_INFINITY;

  constructor(node: LocalNode) {
    this.#node = node;
  }

  /** @param isLast the cluster may be stopping, so there may be no later round */
  request(topics: readonly LedArchive[], isLast = false): void {
    const { clock, replicas } = this.#node;
    if (!isLast && clock.monotonicMs() < this.#nextRequestMs) return;
    let usedUs = 0;
    for (const { partition } of replicas.topics()) {
      const { lastUseUs, openCount } = partition.machine.state.transactions;
      if (openCount > 0) return;
      usedUs = Math.max(usedUs, lastUseUs);
    }
    if (usedUs === this.#requestedUs || clock.wallUs() < usedUs + QUIET_MARGIN_US) return;
    this.#requestedUs = usedUs;
    this.#nextRequestMs = clock.monotonicMs() + INTERVAL_MS_MIN;
    for (const led of topics) led.wantedUs = usedUs + QUIET_MARGIN_US;
  }
}
