import { readFileSync } from "node:fs";
import { KIB, MIB } from "../base/units.ts";

/** Pressure is high when less than this is left: room for the garbage between two collections, and for new connections. */
const RESERVE_BYTES_MIN = 48 * MIB;
const RESERVE_PART = 0.1;

/** Tells whether the process is close to the size at which the operating system kills it (ADR 40). */
export class MemoryPressure {
  isHigh = false;
  readonly #thresholdBytes: number;
  readonly #usedBytes: () => number | undefined;

  /**
   * @param availableBytes the limit that the operating system enforces
   * @param usedBytes returns undefined if the size cannot be read
   */
  constructor(availableBytes: number, usedBytes = anonymousBytes) {
    this.#thresholdBytes =
      availableBytes - Math.max(RESERVE_BYTES_MIN, RESERVE_PART * availableBytes);
    this.#usedBytes = usedBytes;
  }

  /** @param isCollected garbage has just been collected. Only then can the pressure become high */
  update(isCollected: boolean): void {
    if (!isCollected && !this.isHigh) return;
    const bytes = this.#usedBytes();
    if (bytes !== undefined) this.isHigh = bytes > this.#thresholdBytes;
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
