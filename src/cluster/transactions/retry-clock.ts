import type { LocalNode } from "../local-node.ts";

/** Allows for the time that a retry has spent in the network, and for small errors of clocks. */
const MARGIN_MS = 2_000;
const STEP_US_MIN = 1_000_000;

/** Converts the age of a retry to the wall-clock times with which commits are stored. */
export class RetryClock {
  readonly #node: LocalNode;
  /** The last observation, and the wall clock less the monotonic clock at that time. */
  #last = { atMs: 0, differenceUs: Number.POSITIVE_INFINITY };
  /** The last observation after which the wall clock has stepped ahead. */
  #beforeStepMs = Number.NEGATIVE_INFINITY;

  constructor(node: LocalNode) {
    this.#node = node;
  }

  /** Must be called before each commit is proposed, and at each sweep, because a follower may get the retry. */
  observe(): void {
    const { clock } = this.#node;
    const atMs = clock.monotonicMs();
    const differenceUs = clock.wallUs() - atMs * 1_000;
    if (differenceUs - this.#last.differenceUs > STEP_US_MIN) this.#beforeStepMs = this.#last.atMs;
    this.#last = { atMs, differenceUs };
  }

  /** Whether a wall-clock time lies between the first attempt and now. The age is rounded up to a millisecond. */
  isSince(firstAttemptMs: number, timeUs: number): boolean {
    const { clock } = this.#node;
    const ageMs = (clock.wallUs() - timeUs) / 1_000;
    return ageMs >= 0 && ageMs + 1 < clock.monotonicMs() - firstAttemptMs;
  }

  /** The earliest time that any leader can have given to a commit since `firstAttemptMs`; 0 if that is unknown. */
  earliestUs(firstAttemptMs: number): number {
    this.observe();
    const sinceMs = firstAttemptMs - MARGIN_MS;
    if (sinceMs <= this.#beforeStepMs) return 0;
    const slowestUs = Math.min(0, ...this.#node.directory.clockOffsetsUs());
    return sinceMs * 1_000 + this.#last.differenceUs + slowestUs;
  }
}
