import { readFileSync } from "node:fs";
import type { Clock, Logger } from "../base/environment.ts";
import { KIB, MIB, printSize } from "../base/units.ts";

/** Pressure is high when less than this is left: room for the garbage between two collections, and for new connections. */
const RESERVE_BYTES_MIN = 48 * MIB;
const RESERVE_PART = 0.1;

const WARNING_INTERVAL_MS = 60_000;

/** Tells whether the process is close to the size at which the operating system kills it (ADR 40). */
export class MemoryPressure {
  isHigh = false;
  readonly #availableBytes: number;
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #usedBytes: () => number | undefined;
  #nextWarningMs = Number.NEGATIVE_INFINITY;

  /**
   * @param availableBytes the limit that the operating system enforces
   * @param usedBytes returns undefined if the size cannot be read
   */
  constructor(availableBytes: number, clock: Clock, logger: Logger, usedBytes = anonymousBytes) {
    this.#availableBytes = availableBytes;
    this.#clock = clock;
    this.#logger = logger;
    this.#usedBytes = usedBytes;
  }

  /** @param isCollected garbage has just been collected. Only then can the pressure become high */
  update(isCollected: boolean): void {
    if (!isCollected && !this.isHigh) return;
    const bytes = this.#usedBytes();
    if (bytes === undefined) return;
    const reserveBytes = Math.max(RESERVE_BYTES_MIN, RESERVE_PART * this.#availableBytes);
    this.isHigh = bytes + reserveBytes > this.#availableBytes;
    if (this.isHigh) this.#warn(bytes);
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
function anonymousBytes(): number | undefined {
  try {
    const kibibytes = /^RssAnon:\s*(\d+)/m.exec(readFileSync("/proc/self/status", "utf8"))?.[1];
    return kibibytes === undefined ? undefined : Number(kibibytes) * KIB;
  } catch {
    return undefined;
  }
}
