/**
 * The client's side of an idempotent producer, without I/O. It alone decides when a producer is reopened, from what
 * its `BatchQueue` reports.
 *
 * The server appends a batch only once, however often it is sent, as long as it carries the same epoch and sequence
 * number. Two rules follow:
 *
 * 1. A batch that may have been appended is retried only under its original number. It must not be renumbered in a new
 *    epoch, because the server would append it again.
 * 2. If the writer gives up such a batch, its number must not be used for other records, because the lost attempt may
 *    still arrive. The epoch ends instead, and opening the next one fences that attempt.
 *
 *                                 open
 *          closed  ---------------------------------->  open  <--+  acknowledge, markUnknown
 *                  <----------------------------------    |      |
 *                   callFailed, giveUp, release, fence    +------+
 *
 * Batches are acknowledged in order. The methods name a batch by its index among the unacknowledged ones, where 0 is the
 * oldest. A writer without a producer stays closed: its batches have no stamp, but their outcomes are still tracked.
 */
import type { ProducerStamp } from "../produce-request.ts";
import type { CallFailure } from "../servers.ts";

/** A producer as OpenProducer has opened it. */
export type ProducerEpoch = Omit<ProducerStamp, "sequence">;

/** Reasons for which a condition does not hold. */
export const FAILED_CONDITIONS: readonly unknown[] = [
  "OFFSET_MISMATCH",
  "KEY_CHANGED",
  "CONDITION_EXPIRED",
];

/** The topic does not have the producer's epoch and sequence: it has forgotten them, or another topic has its name. */
export const OUT_OF_STEP: readonly unknown[] = [
  "PRODUCER_UNKNOWN",
  "SEQUENCE_GAP",
  "SEQUENCE_TOO_OLD",
];

/** The reasons for which each kind of producer is reopened. */
const REOPENING_REASONS = {
  /** No other client uses its ID, so only a restored topic can have a higher epoch for it. */
  private: [...OUT_OF_STEP, "PRODUCER_FENCED"],
  /** Another client may open the same ID, and this one must then stay fenced. */
  shared: OUT_OF_STEP,
  /** The command line keeps a stream open, and finds the topic again when it reopens the producer. */
  streaming: ["TOPIC_REPLACED", "PRODUCER_UNKNOWN"] as readonly unknown[],
};

export type ProducerKind = keyof typeof REOPENING_REASONS;

export class ProducerState {
  readonly #reopeningReasons: readonly unknown[];
  /** This is undefined while the state is closed. */
  #producer: ProducerEpoch | undefined;
  /** The sequence number of the oldest unacknowledged batch. */
  #sequence = 0;
  /** The sequence numbers of the batches that may have been appended. Invariant: none is below `#sequence`. */
  readonly #unknown = new Set<number>();

  constructor(kind: ProducerKind) {
    this.#reopeningReasons = REOPENING_REASONS[kind];
  }

  get isOpen(): boolean {
    return this.#producer !== undefined;
  }

  /** True if the unacknowledged batches may be sent in another epoch: none of them can have been appended. */
  get canRenumber(): boolean {
    return this.#unknown.size === 0;
  }

  /** Starts an epoch, in which the unacknowledged batches are numbered from 0. Requires {@link canRenumber}. */
  open(producer: ProducerEpoch): void {
    this.#producer = producer;
    this.#sequence = 0;
  }

  /** Ends the epoch, and forgets the batches whose outcome is unknown. The writer must not send those again. */
  fence(): void {
    this.#producer = undefined;
    this.#unknown.clear();
  }

  /** Returns the stamp of an unacknowledged batch, or undefined while the state is closed. */
  stamp(index: number): ProducerStamp | undefined {
    return this.#producer && { ...this.#producer, sequence: this.#sequence + index };
  }

  /** Records that the server has acknowledged the oldest batch. */
  acknowledge(): void {
    this.#unknown.delete(this.#sequence);
    this.#sequence += 1;
  }

  /** Records that the batches from `start` up to, but not including, `end` were sent and their outcome is unknown. */
  markUnknown(start: number, end: number): void {
    for (let index = start; index < end; index += 1) this.#unknown.add(this.#sequence + index);
  }

  /** True if any attempt to send this batch had an unknown outcome. A later refusal does not change that. */
  mayBeAppended(index: number): boolean {
    return this.#unknown.has(this.#sequence + index);
  }

  /** True if this failure calls for a new epoch, and the unacknowledged batches can safely be sent in it. */
  needsReopening({ reason, mayBeDone }: CallFailure): boolean {
    return this.#reopeningReasons.includes(reason) && !mayBeDone && this.canRenumber;
  }

  /**
   * Records the failure of a call for the oldest `sentCount` batches, and closes the producer if it has to be reopened.
   * @returns true if another attempt may succeed
   */
  callFailed(failure: CallFailure, sentCount = 1): boolean {
    // If the producer is not open, the failure is that of OpenProducer, and the batch was not sent.
    if (this.isOpen && failure.mayBeDone) this.markUnknown(0, sentCount);
    if (!this.needsReopening(failure)) return failure.isRetryable;
    this.fence();
    return true;
  }

  /** Gives up the oldest batch after its last failure. @returns true if it may have been appended */
  giveUp({ reason }: CallFailure): boolean {
    if (!this.mayBeAppended(0)) return false;
    this.fence();
    // The server recognizes a retry before it checks conditions, so a failed condition proves that no attempt succeeded.
    return !FAILED_CONDITIONS.includes(reason);
  }

  /**
   * Gives up the oldest batch after a failed call, so that another partition can take its records.
   * @returns false, and changes nothing, if the batch may have been appended
   */
  release({ mayBeDone }: CallFailure): boolean {
    if (!this.canRenumber || (this.isOpen && mayBeDone)) return false;
    this.fence();
    return true;
  }
}
