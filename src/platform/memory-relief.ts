import type { Clock } from "../base/environment.ts";
import { MIB } from "../base/units.ts";
import { watchAllocations } from "./allocations.ts";
import { anonymousBytes, type MemoryCeiling } from "./memory-ceiling.ts";
import { BUN } from "./runtime.ts";

/** Interval of the checks. */
const INTERVAL_MS = 100;

/**
 * A collection is requested when the process has grown, since the last one, by this part of the memory that it has left,
 * within the following bounds.
 */
const GROWTH_PART = 1 / 16;
const GROWTH_BYTES_MIN = 32 * MIB;
const GROWTH_BYTES_MAX = 128 * MIB;

/** A synchronous collection runs when the process has grown this many times as much despite the concurrent ones. */
const WAITED_GROWTH_FACTOR = 2;

/**
 * Growth that is older than this does not count toward it, unless memory is tight. Caches and old garbage cause such slow
 * growth under a steady load, and the runtime's own full collections keep up with it. After this time, the least growth
 * also suffices for a concurrent collection, so that a process which has become idle does not keep its garbage.
 */
const GROWTH_MS_MAX = 5_000;

/**
 * Above this part of its memory limit, a process is checked more often. If it is so large even without mapped files, it is
 * collected synchronously when it grows at all. The executable alone takes a quarter of the smallest limit.
 */
const TIGHT_PART = 0.7;
const TIGHT_GROWTH_BYTES_MAX = 4 * MIB;
const TIGHT_INTERVAL_MS = 20;

/** Above this part of its memory limit, mapped files count too, and a process is also checked while it allocates. */
const URGENT_PART = 0.8;

/** A process is not expected to grow by more than this between two timed checks. */
const BURST_BYTES_MAX = 256 * MIB;

/** What is used of the runtime; replaced in tests. */
interface MemorySource {
  rssBytes(): number;
  /** The same without mapped files, where that is known. */
  anonymousBytes?(): number | undefined;
  /** Collects garbage: synchronously, or soon. Undefined where the runtime does that in time by itself. */
  readonly collect: ((waits: boolean) => void) | undefined;
}

/**
 * Limits the memory of a process with much short-lived data.
 *
 * Batches live in array buffers, of which Bun's collector sees little: with 8 calls of 1 MiB in flight the process grew
 * to 4 times what it needed before it collected (Bun 1.4.5; bench/data-size.ts). So a collection is requested after
 * much was allocated. It runs concurrently. A synchronous one stops the program for 100 ms and more, and only runs when
 * garbage comes faster than it is collected. What is left afterwards is in use, so further growth is measured from
 * there.
 *
 * @param limitBytes that the process must stay below
 * @param ceiling is updated with every check
 * @returns a function that stops the checks
 */
export function relieveMemory(
  clock: Clock,
  source: MemorySource = runtimeMemory(),
  limitBytes = Number.POSITIVE_INFINITY,
  ceiling?: MemoryCeiling,
): () => void {
  const { collect } = source;
  if (collect === undefined) return () => {};
  /** Memory after the last requested, and the last synchronous collection; or less, if it has shrunk since. */
  let askedBytes = source.rssBytes();
  let waitedBytes = askedBytes;
  /** When the growth from `waitedBytes` began. */
  let sinceMs = clock.monotonicMs();
  let askedMs = sinceMs;
  let isTight = false;
  const isPressed = (bytes: number) =>
    bytes > URGENT_PART * limitBytes ||
    (source.anonymousBytes?.() ?? bytes) > TIGHT_PART * limitBytes;
  const look = () => {
    const bytes = source.rssBytes();
    askedBytes = Math.min(askedBytes, bytes);
    isTight = bytes > TIGHT_PART * limitBytes;
    const nowMs = clock.monotonicMs();
    if (bytes <= waitedBytes || (!isTight && nowMs - sinceMs > GROWTH_MS_MAX))
      [waitedBytes, sinceMs] = [bytes, nowMs];
    const grownBytes = bytes - waitedBytes;
    const growthBytesMax = growthWithin(limitBytes - bytes);
    const askedGrowthBytesMax = nowMs - askedMs > GROWTH_MS_MAX ? GROWTH_BYTES_MIN : growthBytesMax;
    const waits =
      grownBytes >= WAITED_GROWTH_FACTOR * growthBytesMax ||
      (isTight && grownBytes >= TIGHT_GROWTH_BYTES_MAX && isPressed(bytes));
    if (waits || bytes - askedBytes >= askedGrowthBytesMax) {
      collect(waits);
      [askedBytes, askedMs] = [source.rssBytes(), nowMs];
      if (waits) [waitedBytes, sinceMs] = [askedBytes, nowMs];
    }
    ceiling?.update(waits);
  };
  let cancel = () => {};
  const repeat = (delayMs: number) => {
    cancel = clock.schedule(delayMs, () => {
      const startMs = clock.monotonicMs();
      look();
      // Collections may take half of the time at most.
      const tookMs = clock.monotonicMs() - startMs;
      repeat(isTight ? Math.max(TIGHT_INTERVAL_MS, tookMs) : INTERVAL_MS);
    });
  };
  repeat(INTERVAL_MS);
  const endWatch = watchAllocations(() => {
    // The first comparison saves a system call while the limit is far away.
    if (askedBytes + BURST_BYTES_MAX > limitBytes && source.rssBytes() > URGENT_PART * limitBytes)
      look();
  });
  return () => {
    cancel();
    endWatch();
  };
}

/** An unknown limit counts as a small one. */
function growthWithin(leftBytes: number): number {
  if (!Number.isFinite(leftBytes)) return GROWTH_BYTES_MIN;
  return Math.min(GROWTH_BYTES_MAX, Math.max(GROWTH_BYTES_MIN, GROWTH_PART * leftBytes));
}

function runtimeMemory(): MemorySource {
  return {
    rssBytes: () => {
      try {
        return process.memoryUsage.rss();
      } catch {
        // The runtime reads a file for it, and the machine may have none left to open.
        return 0;
      }
    },
    anonymousBytes,
    collect: BUN && ((waits) => BUN?.gc(waits)),
  };
}
