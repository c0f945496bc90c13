import { readFileSync } from "node:fs";
import type { Budget } from "../base/budget.ts";
import type { Clock, Logger } from "../base/environment.ts";
import { KIB, MIB, printSize } from "../base/units.ts";

/** This much stays free for the garbage between two collections, for new connections, and for the reserves of the budgets. */
const MARGIN_BYTES_MIN = 48 * MIB;
const MARGIN_PART = 0.1;

const WARNING_INTERVAL_MS = 60_000;

/**
 * Shrinks the memory that requests share to what the process can still get before the operating system kills it.
 * Partitions, connections and copies are in no budget, so only a measurement can tell how much that is (ADR 40).
 */
export class MemoryCeiling {
  readonly #shared: Budget;
  readonly #sharedBytesMax: number;
  readonly #availableBytes: number;
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #usedBytes: () => number | undefined;
  #nextWarningMs = Number.NEGATIVE_INFINITY;

  /**
   * @param availableBytes the limit that the operating system enforces
   * @param usedBytes returns undefined if the size cannot be read
   */
  constructor(
    shared: Budget,
    availableBytes: number,
    clock: Clock,
    logger: Logger,
    usedBytes = anonymousBytes,
  ) {
    this.#shared = shared;
    this.#sharedBytesMax = shared.bytesMax;
    this.#availableBytes = availableBytes;
    this.#clock = clock;
    this.#logger = logger;
    this.#usedBytes = usedBytes;
  }

  /** @param isCollected garbage has just been collected. Only then can the budget shrink */
  update(isCollected: boolean): void {
    const shared = this.#shared;
    if (!isCollected && shared.bytesMax === this.#sharedBytesMax) return;
    const bytes = this.#usedBytes();
    if (bytes === undefined) return;
    const marginBytes = Math.max(MARGIN_BYTES_MIN, MARGIN_PART * this.#availableBytes);
    const leftBytes = Math.floor(this.#availableBytes - marginBytes - bytes);
    const bytesMin = isCollected ? 0 : shared.bytesMax;
    shared.resize(Math.min(this.#sharedBytesMax, Math.max(bytesMin, shared.bytes + leftBytes)));
    if (isCollected && leftBytes < 0) this.#warn(bytes);
  }

  #warn(usedBytes: number): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs < this.#nextWarningMs) return;
    this.#nextWarningMs = nowMs + WARNING_INTERVAL_MS;
    this.#logger.warn(
      "The server is almost out of memory, and accepts fewer requests at a time. Give it more memory",
      { used: printSize(usedBytes), memory: printSize(this.#availableBytes) },
    );
  }
}

/** The resident memory without mapped files, such as the executable, whose pages the kernel can evict. Linux only. */
export function anonymousBytes(): number | undefined {
  if (process.platform !== "linux") return undefined;
  try {
    const kibibytes = /^RssAnon:\s*(\d+)/m.exec(readFileSync("/proc/self/status", "utf8"))?.[1];
    return kibibytes === undefined ? undefined : Number(kibibytes) * KIB;
  } catch {
    return undefined;
  }
}
