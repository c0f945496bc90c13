import { ProglogError } from "../base/errors.ts";

interface BudgetLimits {
  /** Bytes in flight in all partitions together. */
  readonly bytesMax: number;
  /** Bytes in flight in one partition. */
  readonly partitionBytesMax: number;
  /** Bytes of waiting proposals in all partitions together. */
  readonly waitingBytesMax: number;
  /** Waiting proposals in all partitions together. */
  readonly waitingCountMax: number;
}

/** A proposal that needs memory, and may have to wait for it. */
export interface BudgetWaiter {
  readonly bytes: number;
  /** Called after a wait when it has its memory. It must leave once. */
  start(): void;
}

/** Limits the rate at which partitions add to the journal. A method that returns true has counted the bytes. */
export interface RateLimit {
  /** For a leader's proposal, which otherwise waits. */
  tryPropose(partitionId: number, bytes: number): boolean;
  /** For the entries that a follower receives, which it otherwise drops. */
  tryReplicate(partitionId: number, bytes: number): boolean;
}

/**
 * Limits the memory that proposals hold until they are written.
 *
 * Each partition has its own share, and its proposals get memory in order. Partitions that wait for the common limit take
 * turns. A proposal that is larger than a limit gets its memory when no other one has any. Beyond the limits proposals
 * wait, and beyond the limits for waiting they are refused, so clients see the overload and memory does not run out.
 */
export class ProposalBudget {
  readonly limits: BudgetLimits;
  /** In all partitions together, as the next two. */
  inFlightBytes = 0;
  waitingCount = 0;
  waitingBytes = 0;
  /** Nothing gets memory at once: the next partition waits for the common limit, or {@link hold} was called. */
  isBlocked = false;
  #isHeld = false;
  /** Partitions with waiting proposals, the next one first. */
  readonly #waitingPartitions = new Set<PartitionBudget>();
  /** Set by {@link limitRate}. */
  rateLimit: RateLimit | undefined;
  /** Partitions whose next proposal the rate limit has refused. They rejoin the others at the next {@link limitRate}. */
  readonly #slowedPartitions = new Set<PartitionBudget>();
  #isAdmitting = false;
  #admitsAgain = false;

  constructor(limits: BudgetLimits) {
    this.limits = limits;
  }

  /** While held no proposal gets memory: all wait, or are refused. */
  hold(isHeld: boolean): void {
    if (this.#isHeld === isHeld) return;
    this.#isHeld = isHeld;
    if (isHeld) this.isBlocked = true;
    else this.admit();
  }

  /** Sets or removes the limit. Call it again whenever the limit may admit proposals that it has refused. */
  limitRate(limit: RateLimit | undefined): void {
    this.rateLimit = limit;
    for (const partition of this.#slowedPartitions) this.#waitingPartitions.add(partition);
    this.#slowedPartitions.clear();
    this.admit();
  }

  /** Counts the payloads that a follower has received. @returns false if it has to drop them */
  tryReplicate(partitionId: number, payloads: readonly Uint8Array[]): boolean {
    if (this.rateLimit === undefined) return true;
    const bytes = payloads.reduce((sum, { length }) => sum + length, 0);
    return bytes === 0 || this.rateLimit.tryReplicate(partitionId, bytes);
  }

  forPartition(partitionId = 0): PartitionBudget {
    return new PartitionBudget(this, partitionId);
  }

  /** Called by partitions when there is no memory for a proposal now. @throws RATE_LIMITED when too many wait */
  queue(partition: PartitionBudget, waiter: BudgetWaiter): void {
    const { bytes } = waiter;
    const { waitingBytesMax, waitingCountMax } = this.limits;
    const waitingCount = this.waitingCount;
    const waitingBytes = this.waitingBytes;
    const isOver = waitingCount > 0 && waitingBytes + bytes > waitingBytesMax;
    if (isOver || waitingCount >= waitingCountMax) {
      throw new ProglogError(
        "RATE_LIMITED",
        `Cannot accept ${bytes} more bytes: ${waitingCount} calls with ${waitingBytes} bytes are already queued`,
        { metadata: { waitingCount, waitingBytes } },
      );
    }
    if (!this.#fits(bytes)) this.isBlocked = true;
    partition.waiting.push(waiter);
    if (!this.#slowedPartitions.has(partition)) this.#waitingPartitions.add(partition);
    this.waitingBytes += bytes;
    this.waitingCount += 1;
  }

  /** Called by partitions when a proposal does not wait any more. */
  forget(partition: PartitionBudget, { bytes }: BudgetWaiter): void {
    this.waitingBytes -= bytes;
    this.waitingCount -= 1;
    if (partition.waiting.length > 0) return;
    this.#waitingPartitions.delete(partition);
    this.#slowedPartitions.delete(partition);
  }

  /** Starts waiting proposals. One of them may leave at once: then this makes another pass, without recursion. */
  admit(): void {
    this.#admitsAgain = true;
    if (this.#isAdmitting) return;
    this.#isAdmitting = true;
    try {
      while (this.#admitsAgain) {
        this.#admitsAgain = false;
        this.#admitRound();
      }
    } finally {
      this.#isAdmitting = false;
    }
  }

  /** Starts one proposal of each partition in turn, until a partition is stopped by the common limit. */
  #admitRound(): void {
    if (this.#isHeld) return;
    this.isBlocked = false;
    for (const partition of this.#waitingPartitions) {
      const [next] = partition.waiting;
      if (next === undefined) continue;
      if (!this.#fits(next.bytes)) {
        this.isBlocked = true;
        return;
      }
      if (!partition.fits(next.bytes)) continue;
      if (this.rateLimit?.tryPropose(partition.partitionId, next.bytes) === false) {
        this.#waitingPartitions.delete(partition);
        this.#slowedPartitions.add(partition);
        continue;
      }
      partition.waiting.shift();
      this.forget(partition, next);
      partition.enter(next.bytes);
      if (partition.waiting.length > 0) {
        // Behind the other partitions: the loop over the set reaches it again.
        this.#waitingPartitions.delete(partition);
        this.#waitingPartitions.add(partition);
      }
      next.start();
    }
  }

  #fits(bytes: number): boolean {
    return this.inFlightBytes === 0 || this.inFlightBytes + bytes <= this.limits.bytesMax;
  }
}

/** One partition's share of a {@link ProposalBudget}. */
export class PartitionBudget {
  /** Waiting proposals, in order. Used by the proposal budget. */
  readonly waiting: BudgetWaiter[] = [];
  readonly #proposalBudget: ProposalBudget;
  inFlightBytes = 0;
  readonly partitionId: number;

  constructor(proposalBudget: ProposalBudget, partitionId: number) {
    this.partitionId = partitionId;
    this.#proposalBudget = proposalBudget;
  }

  /**
   * @returns true when there is memory: the bytes are counted, and the caller has to {@link leave} once. False: the
   *   waiter is started later, in order.
   * @throws RATE_LIMITED when too many wait
   */
  request(waiter: BudgetWaiter): boolean {
    const { bytes } = waiter;
    const all = this.#proposalBudget;
    // This runs for each call. Calls of other methods would cost more than all of it.
    if (
      !all.isBlocked &&
      this.waiting.length === 0 &&
      (this.inFlightBytes === 0 || this.inFlightBytes + bytes <= all.limits.partitionBytesMax) &&
      (all.inFlightBytes === 0 || all.inFlightBytes + bytes <= all.limits.bytesMax) &&
      all.rateLimit?.tryPropose(this.partitionId, bytes) !== false
    ) {
      this.inFlightBytes += bytes;
      all.inFlightBytes += bytes;
      return true;
    }
    all.queue(this, waiter);
    return false;
  }

  fits(bytes: number): boolean {
    const { partitionBytesMax } = this.#proposalBudget.limits;
    return this.inFlightBytes === 0 || this.inFlightBytes + bytes <= partitionBytesMax;
  }

  /** Takes memory at once, also beyond the limits. */
  enter(bytes: number): void {
    this.inFlightBytes += bytes;
    this.#proposalBudget.inFlightBytes += bytes;
  }

  leave(bytes: number): void {
    this.inFlightBytes -= bytes;
    this.#proposalBudget.inFlightBytes -= bytes;
    this.#proposalBudget.admit();
  }

  /** Ends a wait: the waiter will not be started. */
  withdraw(waiter: BudgetWaiter): void {
    const place = this.waiting.indexOf(waiter);
    if (place < 0) return;
    this.waiting.splice(place, 1);
    this.#proposalBudget.forget(this, waiter);
    this.#proposalBudget.admit();
  }
}
