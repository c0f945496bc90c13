import { ProglogError } from "../base/errors.ts";
import { KIB } from "../base/units.ts";
import { allowanceOf, DrainWindow, type PathLatency } from "./drain-window.ts";

/** A topic may have this much in flight whatever the window, so that small appends do not wait for an import. */
const TOPIC_RESERVE_BYTES = 128 * KIB;

/** A partition that finishes nothing for this many ticks is stalled. A saturated disk takes much less. */
const STALLED_TICKS = 50;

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

/** Entries wait for a follower without their payloads, so they need no memory. */
const ONLY_WINDOW: BudgetLimits = {
  bytesMax: Number.POSITIVE_INFINITY,
  partitionBytesMax: Number.POSITIVE_INFINITY,
  waitingBytesMax: Number.POSITIVE_INFINITY,
  waitingCountMax: Number.POSITIVE_INFINITY,
};

/** How long a proposal should wait behind those before it. */
export const QUEUE_MS = 50;

/** A follower's queue may be longer, so that it can catch up under load. */
const FOLLOWER_QUEUE_MS = 4 * QUEUE_MS;

/** The latencies of the disks that a node's proposals must reach. */
export interface NodeLatencies {
  /** @param nodeId undefined for this node */
  latencyOf(nodeId?: string): PathLatency;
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

/** What the active partitions of one topic share. */
interface TopicAccount {
  readonly name: string;
  readonly active: Set<PartitionFlow>;
  /** Those with waiting proposals, the next one first. */
  readonly waiting: Set<PartitionFlow>;
  /** The bytes in flight in those that make progress, and in those that are stalled. */
  movingBytes: number;
  stalledBytes: number;
}

/**
 * How much of the window a topic takes from the others. Reserves do not count, or small appends could keep the window full
 * for ever. Nor does a topic with a stalled partition, whose other partitions may stall one after the other.
 */
function windowBytesOf({ movingBytes, stalledBytes }: TopicAccount): number {
  return stalledBytes > 0 ? 0 : Math.max(0, movingBytes - TOPIC_RESERVE_BYTES);
}

/**
 * Limits the proposals that are in flight, until they are written: by their memory, and by the time that they take to drain
 * ({@link DrainWindow}). Overload therefore waits here, where topics take turns, and not in the journals and on the links,
 * which serve in the order of arrival (ADR 83).
 *
 * A partition's proposals start in order. One that is larger than a limit starts when no other one is in flight. Beyond the
 * limits proposals wait, and beyond the limits for waiting they are refused, so memory does not run out.
 */
export class FlowControl {
  readonly limits: BudgetLimits;
  readonly window: DrainWindow;
  /** In a follower's budget: its acknowledgements since the last tick for which a commit has waited. */
  decisiveCount = 0;
  /** The mean allowance of the followers for which commits have last waited. */
  #followersMs = 0;
  /** In all partitions together, as the next three. */
  inFlightBytes = 0;
  #windowBytes = 0;
  waitingCount = 0;
  waitingBytes = 0;
  /** Nothing gets memory at once: the next partition waits for the common limit, or {@link hold} was called. */
  isBlocked = false;
  #isHeld = false;
  readonly #topicOf: (partitionId: number) => string;
  /** The topics with partitions that have had proposals since the last tick. */
  readonly #topics = new Map<string, TopicAccount>();
  readonly #followers = new Map<string, FlowControl>();
  /** Topics with waiting proposals, the next one first. */
  readonly #waitingTopics = new Set<TopicAccount>();
  /** Set by {@link limitRate}. */
  rateLimit: RateLimit | undefined;
  /** Partitions whose next proposal the rate limit has refused. They rejoin the others at the next {@link limitRate}. */
  readonly #slowedPartitions = new Set<PartitionFlow>();
  #isAdmitting = false;
  #admitsAgain = false;

  constructor(
    limits: BudgetLimits,
    topicOf: (partitionId: number) => string = String,
    queueMs = QUEUE_MS,
  ) {
    this.limits = limits;
    this.window = new DrainWindow(queueMs);
    this.#topicOf = topicOf;
  }

  isWindowFullFor(topic: TopicAccount): boolean {
    return Math.max(this.#windowBytes, topic.movingBytes) >= this.window.bytes;
  }

  /** Call it at each tick of the node. */
  tick(elapsedMs: number, latencies?: NodeLatencies): void {
    if (latencies !== undefined) this.#setTargets(latencies);
    this.window.adjust(elapsedMs);
    for (const budget of this.#followers.values()) budget.tick(elapsedMs);
    for (const { name, active } of this.#topics.values()) {
      for (const partition of active) partition.tick();
      if (active.size === 0) this.#topics.delete(name);
    }
    this.admit();
  }

  /** A slow or distant follower raises the node's target only as far as commits have to wait for it. */
  #setTargets(latencies: NodeLatencies): void {
    let sumMs = 0;
    let count = 0;
    for (const [nodeId, budget] of this.#followers) {
      budget.window.allowanceMs = allowanceOf(latencies.latencyOf(nodeId));
      sumMs += budget.decisiveCount * budget.window.allowanceMs;
      count += budget.decisiveCount;
      budget.decisiveCount = 0;
    }
    if (count > 0 || this.inFlightBytes === 0) this.#followersMs = sumMs / Math.max(1, count);
    this.window.allowanceMs = Math.max(allowanceOf(latencies.latencyOf()), this.#followersMs);
  }

  /**
   * The budget for the entries that were sent to another node and are not in its journal yet. A majority does not wait for
   * its slowest follower, so the window of the proposals does not limit the queue there.
   */
  forFollower(nodeId: string): FlowControl {
    const budget =
      this.#followers.get(nodeId) ?? new FlowControl(ONLY_WINDOW, this.#topicOf, FOLLOWER_QUEUE_MS);
    this.#followers.set(nodeId, budget);
    return budget;
  }

  /** Called by a partition that becomes active. */
  join(partition: PartitionFlow): TopicAccount {
    const name = partition.topicName;
    const topic = this.#topics.get(name) ?? {
      name,
      active: new Set(),
      waiting: new Set(),
      movingBytes: 0,
      stalledBytes: 0,
    };
    this.#topics.set(name, topic);
    topic.active.add(partition);
    return topic;
  }

  /** Called by partitions with the changes of their bytes in flight. */
  count(topic: TopicAccount, movingBytes: number, stalledBytes: number): void {
    this.#windowBytes -= windowBytesOf(topic);
    topic.movingBytes += movingBytes;
    topic.stalledBytes += stalledBytes;
    this.#windowBytes += windowBytesOf(topic);
    this.inFlightBytes += movingBytes + stalledBytes;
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
    for (const partition of this.#slowedPartitions) this.#enqueue(partition);
    this.#slowedPartitions.clear();
    this.admit();
  }

  /** Counts the payloads that a follower has received. @returns false if it has to drop them */
  tryReplicate(partitionId: number, payloads: readonly Uint8Array[]): boolean {
    if (this.rateLimit === undefined) return true;
    const bytes = payloads.reduce((sum, { length }) => sum + length, 0);
    return bytes === 0 || this.rateLimit.tryReplicate(partitionId, bytes);
  }

  /** @param onDelay called after each tick in which the partition had bytes in flight, and finished none */
  forPartition(partitionId = 0, onDelay = () => {}): PartitionFlow {
    return new PartitionFlow(this, partitionId, this.#topicOf(partitionId), onDelay);
  }

  /** Called by partitions when there is no memory for a proposal now. @throws RATE_LIMITED when too many wait */
  queue(partition: PartitionFlow, waiter: BudgetWaiter): void {
    const { bytes } = waiter;
    const { bytesMax, waitingBytesMax, waitingCountMax } = this.limits;
    const waitingCount = this.waitingCount;
    const waitingBytes = this.waitingBytes;
    // The memory that the window leaves unused is available for waiting, so the window never causes a refusal.
    const [first = waiter] = partition.waiting;
    const spareBytes = partition.fitsWindow(first.bytes)
      ? 0
      : Math.max(0, bytesMax - this.inFlightBytes);
    const excessBytes = waitingBytes + bytes - spareBytes;
    const isOver = waitingCount > 0 && excessBytes > waitingBytesMax;
    if (isOver || (waitingCount >= waitingCountMax && excessBytes >= 0)) {
      const limit = isOver ? `${waitingBytesMax + spareBytes} bytes` : `${waitingCountMax} calls`;
      throw new ProglogError(
        "RATE_LIMITED",
        `Cannot accept ${bytes} more bytes: ${waitingCount} calls with ${waitingBytes} bytes are already queued, and the limit is ${limit}`,
        { metadata: { waitingCount, waitingBytes } },
      );
    }
    if (!this.#fits(bytes)) this.isBlocked = true;
    partition.waiting.push(waiter);
    if (!this.#slowedPartitions.has(partition)) this.#enqueue(partition);
    this.waitingBytes += bytes;
    this.waitingCount += 1;
  }

  /** Called by partitions when a proposal does not wait any more. */
  forget(partition: PartitionFlow, { bytes }: BudgetWaiter): void {
    this.waitingBytes -= bytes;
    this.waitingCount -= 1;
    if (partition.waiting.length > 0) return;
    this.#dequeue(partition);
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

  /** Starts one proposal of each topic in turn, until one is stopped by the common limit. */
  #admitRound(): void {
    if (this.#isHeld) return;
    this.isBlocked = false;
    for (const topic of this.#waitingTopics) {
      this.#admitOne(topic);
      if (this.isBlocked) return;
    }
  }

  /** Starts the proposal of the topic's first partition that has room. */
  #admitOne(topic: TopicAccount): void {
    for (const partition of topic.waiting) {
      const [next] = partition.waiting;
      if (next === undefined) continue;
      if (!this.#fits(next.bytes)) {
        this.isBlocked = true;
        return;
      }
      if (this.isWindowFullFor(topic) && topic.movingBytes >= TOPIC_RESERVE_BYTES) return;
      if (!partition.fits(next.bytes)) continue;
      this.#dequeue(partition);
      if (this.rateLimit?.tryPropose(partition.partitionId, next.bytes) === false) {
        this.#slowedPartitions.add(partition);
        continue;
      }
      partition.waiting.shift();
      this.forget(partition, next);
      partition.enter(next.bytes);
      // The partition and its topic move behind the others, where the loop over the topics reaches them again.
      if (partition.waiting.length > 0) this.#enqueue(partition);
      if (this.#waitingTopics.delete(topic)) this.#waitingTopics.add(topic);
      next.start();
      return;
    }
  }

  #enqueue(partition: PartitionFlow): void {
    const topic = partition.activate();
    topic.waiting.add(partition);
    this.#waitingTopics.add(topic);
  }

  #dequeue(partition: PartitionFlow): void {
    const topic = partition.activate();
    topic.waiting.delete(partition);
    if (topic.waiting.size === 0) this.#waitingTopics.delete(topic);
  }

  #fits(bytes: number): boolean {
    return this.inFlightBytes === 0 || this.inFlightBytes + bytes <= this.limits.bytesMax;
  }
}

/** One partition's share of a {@link FlowControl}. */
export class PartitionFlow {
  /** Waiting proposals, in order. Used by the flow control. */
  readonly waiting: BudgetWaiter[] = [];
  readonly #flowControl: FlowControl;
  inFlightBytes = 0;
  readonly partitionId: number;
  readonly topicName: string;
  readonly #onDelay: () => void;
  /** Undefined while the partition is not active. */
  #topic: TopicAccount | undefined;
  /** The ticks for which it has had bytes in flight, and has finished none. */
  #busyTicks = 0;
  #isStalled = false;

  constructor(
    flowControl: FlowControl,
    partitionId: number,
    topicName: string,
    onDelay: () => void,
  ) {
    this.partitionId = partitionId;
    this.topicName = topicName;
    this.#flowControl = flowControl;
    this.#onDelay = onDelay;
  }

  /** Makes the partition active, until a tick finds it without proposals. */
  activate(): TopicAccount {
    this.#topic ??= this.#flowControl.join(this);
    return this.#topic;
  }

  /** Called by the flow control while the partition is active. */
  tick(): void {
    if (this.inFlightBytes > 0) {
      this.#busyTicks += 1;
      if (this.#busyTicks >= STALLED_TICKS) this.stall();
      if (this.#busyTicks > 1) this.#onDelay();
    } else if (this.waiting.length === 0) {
      this.#topic?.active.delete(this);
      this.#topic = undefined;
    }
  }

  /** Takes the bytes in flight out of the window until some of them finish. */
  stall(): void {
    if (this.#isStalled) return;
    this.#isStalled = true;
    this.#flowControl.count(this.activate(), -this.inFlightBytes, this.inFlightBytes);
  }

  #resume(): void {
    if (this.#isStalled)
      this.#flowControl.count(this.activate(), this.inFlightBytes, -this.inFlightBytes);
    this.#isStalled = false;
    this.#busyTicks = 0;
  }

  /**
   * @returns true when there is memory: the bytes are counted, and the caller has to {@link leave} once. False: the
   *   waiter is started later, in order.
   * @throws RATE_LIMITED when too many wait
   */
  request(waiter: BudgetWaiter): boolean {
    const { bytes } = waiter;
    const all = this.#flowControl;
    this.activate();
    if (
      !all.isBlocked &&
      this.waiting.length === 0 &&
      this.fits(bytes) &&
      (all.inFlightBytes === 0 || all.inFlightBytes + bytes <= all.limits.bytesMax) &&
      all.rateLimit?.tryPropose(this.partitionId, bytes) !== false
    ) {
      this.enter(bytes);
      return true;
    }
    all.queue(this, waiter);
    return false;
  }

  fits(bytes: number): boolean {
    const { partitionBytesMax } = this.#flowControl.limits;
    const hasMemory = this.inFlightBytes === 0 || this.inFlightBytes + bytes <= partitionBytesMax;
    return hasMemory && this.fitsWindow(bytes);
  }

  /** The last proposal may exceed the window. A stalled partition has a window of its own. */
  fitsWindow(bytes: number): boolean {
    const all = this.#flowControl;
    const topic = this.#topic;
    if (this.inFlightBytes >= all.window.bytes) return false;
    return (
      topic === undefined ||
      topic.movingBytes + bytes <= TOPIC_RESERVE_BYTES ||
      !all.isWindowFullFor(topic)
    );
  }

  /** In a follower's budget: it has acknowledged entries that were not committed yet. */
  countDecisive(): void {
    this.#flowControl.decisiveCount += 1;
  }

  /** Takes memory at once, also beyond the limits. */
  enter(bytes: number): void {
    const stalledBytes = this.#isStalled ? bytes : 0;
    this.inFlightBytes += bytes;
    this.#flowControl.count(this.activate(), bytes - stalledBytes, stalledBytes);
  }

  /** Returns the memory of proposals that were written. */
  finish(bytes: number): void {
    this.#resume();
    this.#flowControl.window.drained(bytes);
    this.leave(bytes);
  }

  /** Returns memory without counting it as progress. */
  leave(bytes: number): void {
    this.enter(-bytes);
    if (this.inFlightBytes === 0) this.#resume();
    this.#flowControl.admit();
  }

  /** Ends a wait: the waiter will not be started. */
  withdraw(waiter: BudgetWaiter): void {
    const place = this.waiting.indexOf(waiter);
    if (place < 0) return;
    this.waiting.splice(place, 1);
    this.#flowControl.forget(this, waiter);
    this.#flowControl.admit();
  }
}
