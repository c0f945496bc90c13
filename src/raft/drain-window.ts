import { MIB } from "../base/units.ts";

/** Less than a batch of Kafka's default size, so that a saturated leader has only one in flight. */
const BYTES_MIN = MIB / 2;

/** The rate is averaged over the target latency and this multiple of the time in the queue, because proposals finish in bursts. */
const AVERAGED_QUEUES = 3;

/** The latencies of the way to a disk. They are measured beside the queues, so they do not depend on any window. */
export interface PathLatency {
  readonly syncMs: number;
  /** 0 for the node's own disk. */
  readonly roundTripMs: number;
}

/**
 * Twice the time that an entry takes without a queue, which includes the flush in progress before its own. The factor lets a
 * window grow quickly while the disks and links have more capacity.
 */
export function allowanceOf({ syncMs, roundTripMs }: PathLatency): number {
  return 2 * (2 * syncMs + roundTripMs);
}

/**
 * The bytes that a node should have in flight: as many as its disks and links have recently finished within the target
 * latency. More would only lengthen the queues that all topics share. By Little's law, the window grows while proposals
 * take less than the target, and shrinks while they take longer.
 */
export class DrainWindow {
  bytes = BYTES_MIN;
  /** The part of the target that is due to the disks and links: see {@link allowanceOf}. */
  allowanceMs = 0;
  readonly #queueMs: number;
  #drainedBytes = 0;

  /** @param queueMs how long a proposal should wait behind those before it */
  constructor(queueMs: number) {
    this.#queueMs = queueMs;
  }

  drained(bytes: number): void {
    this.#drainedBytes += bytes;
  }

  get targetMs(): number {
    return this.#queueMs + this.allowanceMs;
  }

  /** @param elapsedMs since the previous call */
  adjust(elapsedMs: number): void {
    const { targetMs } = this;
    const pastMs = targetMs + AVERAGED_QUEUES * this.#queueMs;
    const bytes = (this.bytes * pastMs + this.#drainedBytes * targetMs) / (pastMs + elapsedMs);
    this.bytes = Math.max(BYTES_MIN, bytes);
    this.#drainedBytes = 0;
  }
}
