import { MIB } from "../base/units.ts";

/** How long a proposal should wait behind those before it. */
const QUEUE_MS = 50;

/** Less than a batch of Kafka's default size, so that a saturated leader has only one in flight. */
const BYTES_MIN = MIB / 2;

/** The rate is averaged over this multiple of the target latency, because proposals finish in bursts. */
const AVERAGED_TARGETS = 4;

/**
 * The bytes that a node should have in flight: as many as its disks and links have recently finished within the target
 * latency. More would only lengthen the queues that all topics share. By Little's law, the window grows while proposals
 * take less than the target, and shrinks while they take longer.
 */
export class DrainWindow {
  bytes = BYTES_MIN;
  #drainedBytes = 0;
  /** The lowest latencies so far, which are not caused by queues. Only that of replicated entries includes the links. */
  readonly #fastestMs: { local?: number; replicated?: number } = {};

  drained(bytes: number): void {
    this.#drainedBytes += bytes;
  }

  /** An entry was applied this long after it was made. */
  committed(latencyMs: number, isReplicated: boolean): void {
    const kind = isReplicated ? "replicated" : "local";
    this.#fastestMs[kind] = Math.min(this.#fastestMs[kind] ?? latencyMs, latencyMs);
  }

  /** Even without a queue, an entry waits for the flush in progress before its own. */
  get targetMs(): number {
    return QUEUE_MS + 2 * (this.#fastestMs.replicated ?? this.#fastestMs.local ?? 0);
  }

  /** @param elapsedMs since the previous call */
  adjust(elapsedMs: number, targetMs: number): void {
    const pastMs = AVERAGED_TARGETS * targetMs;
    const bytes = (this.bytes * pastMs + this.#drainedBytes * targetMs) / (pastMs + elapsedMs);
    this.bytes = Math.max(BYTES_MIN, bytes);
    this.#drainedBytes = 0;
  }
}
