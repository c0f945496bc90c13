import type { Clock } from "../../base/environment.ts";
import { isUnavailable } from "../../client-core/servers.ts";
import { LogError, withMore } from "../log-error.ts";
import { type AppendedBatch, BatchSender } from "./batch-sender.ts";

/** The calls that the partitions of a topic make at a time. Outside browsers, each needs a connection. */
const CALLS_MAX = 32;
/** A call that takes longer probably waits for a leader. */
const SLOW_MS = 1_000;
/** The time for opening a producer, if the records can go elsewhere or there are none. */
const TEST_MS = 2_000;
/** A partition that has failed is tested again after this time. */
const RETEST_MS = 5_000;

/** Limits concurrent calls. A slow one no longer counts, so that partitions without a leader do not block the others. */
class CallLimit {
  readonly #waiting: (() => void)[] = [];
  #count = 0;

  async run<T>(clock: Clock, call: () => Promise<T>): Promise<T> {
    if (this.#count < CALLS_MAX) this.#count += 1;
    else await new Promise<void>((resolve) => this.#waiting.push(resolve));
    let isCounted = true;
    const release = () => {
      if (!isCounted) return;
      isCounted = false;
      const next = this.#waiting.shift();
      if (next === undefined) this.#count -= 1;
      else next();
    };
    const cancel = clock.schedule(SLOW_MS, release);
    try {
      return await call();
    } finally {
      cancel();
      release();
    }
  }
}

/** What the senders of one topic share. Retries have their own limit, so that they do not delay first attempts. */
export class CallLimits {
  readonly first = new CallLimit();
  readonly retries = new CallLimit();
}

/** The idempotent producer of one partition. */
export class PartitionSender extends BatchSender {
  /** Asked when a plain batch has failed without effect. If it returns true, the batch is not retried here. */
  givesUp = () => false;
  /** True if another partition is known to work, so that a slow start is not the fault of the connection. */
  isOtherOpen = () => false;
  /** Told whenever a call finds the partition unavailable. */
  onUnavailable = () => {};
  readonly #topicId: number;
  readonly #limits: CallLimits;
  #isPlain = false;
  /** When the last call failed, if it did. */
  #failedMs: number | undefined;
  /** When the call in flight began. */
  #calledMs: number | undefined;

  /** @param topicId keeps a batch out of a later topic of this name, whose partitions may have other keys */
  constructor(root: BatchSender, name: string, topicId: number, limits: CallLimits) {
    super(root.calls, { name }, root.timeoutMs);
    this.#topicId = topicId;
    this.#limits = limits;
  }

  /** False if its last call has failed, or it is slow to respond. */
  get isHealthy(): boolean {
    const nowMs = this.calls.clock.monotonicMs();
    return this.#failedMs === undefined && nowMs - (this.#calledMs ?? nowMs) < SLOW_MS;
  }

  /** Finds out in the background whether a partition that has failed works again, without putting records at risk. */
  retest(): void {
    const { clock } = this.calls;
    if (
      !this.isIdle ||
      clock.monotonicMs() - (this.#failedMs ?? Number.POSITIVE_INFINITY) < RETEST_MS
    )
      return;
    // `inTurn` handles the rejection, and `call` has noted the outcome.
    void this.inTurn(() => {
      this.#failedMs = clock.monotonicMs();
      this.producer.fence();
      return this.open(this.#failedMs + TEST_MS);
    });
  }

  override deliver(
    ...[records, conditions, endMs]: Parameters<BatchSender["deliver"]>
  ): Promise<AppendedBatch> {
    this.#isPlain = conditions?.unchanged === undefined;
    return super.deliver(records, { topicId: this.#topicId, ...conditions }, endMs);
  }

  protected override async call(method: string, request: Uint8Array, endMs: number) {
    const { clock, failureOf } = this.calls;
    const { producer } = this;
    const hasFailed = this.#failedMs !== undefined;
    const mayGiveUp = () => this.#isPlain && producer.canRenumber && this.givesUp();
    try {
      const answer = await this.#limits[hasFailed ? "retries" : "first"].run(clock, () => {
        const nowMs = clock.monotonicMs();
        if (nowMs >= endMs) throw this.expired();
        this.#calledMs = nowMs;
        const isTest = !producer.isOpen && mayGiveUp() && this.isOtherOpen();
        return super.call(method, request, isTest ? Math.min(endMs, nowMs + TEST_MS) : endMs);
      });
      this.#failedMs = undefined;
      return answer;
    } catch (thrown) {
      const error = failureOf(thrown);
      const isLate = error.code === "deadline_exceeded";
      if (!isLate && !isUnavailable(error)) throw thrown;
      this.#failedMs = clock.monotonicMs();
      this.onUnavailable();
      // If no server can be reached, another partition is no better.
      const isOwn = isLate || error.reason !== undefined;
      if (!isOwn || !mayGiveUp() || !producer.release(error)) throw thrown;
      throw withMore(error, { isRetryable: false, cause: GIVEN_UP });
    } finally {
      this.#calledMs = undefined;
    }
  }
}

const GIVEN_UP = Symbol();

/** True for the error of a batch that was not appended, and that {@link PartitionSender.givesUp} has released. */
export function isGivenUp(error: unknown): boolean {
  return error instanceof LogError && error.cause === GIVEN_UP;
}
