/**
 * Distributes the appends to a topic over its partitions. This code is loaded when a server first refuses an append with
 * PARTITION_REQUIRED, or a call names a partition.
 *
 *     Appender of the topic --> queue --> an appender for each partition in use, with its own batches and producer
 *                                 ^                |
 *                                 +----------------+   records without a key that a partition could not take,
 *                                                      and all records if the topic was replaced
 *
 * The records of a key stay in order because they take one appender. After a replacement, nothing leaves the queue until
 * every old appender has returned its records, which go first.
 */
import { partitionName } from "../../base/partitions.ts";
import { pause } from "../../base/pause.ts";
import { layoutOf, type PartitionLayout } from "../../client-core/partition-layout.ts";
import { type LogError, withMore } from "../log-error.ts";
import {
  inPartition,
  noSuchPartition,
  partitionRequired,
  wrongPartition,
} from "../partition-errors.ts";
import { withRetries } from "../transport/retry.ts";
import { Appender, WAITING_BYTES_MAX } from "./appender.ts";
import type { BatchSender } from "./batch-sender.ts";
import * as extras from "./extras.ts";
import { CallLimits, isGivenUp, PartitionSender } from "./partition-sender.ts";
import { placeOf } from "./placement.ts";
import type { Partitions, Waiting } from "./waiting.ts";

/** That of a topic with one partition. */
const UNPARTITIONED = { topicId: 0, partitionCount: 1, isByKey: true };

/** The topic is not the one whose layout was used. */
export const REPLACED: readonly unknown[] = [
  "TOPIC_REPLACED",
  "TOPIC_NOT_FOUND",
  "PARTITION_REQUIRED",
];
/** The wait for a server that still reports the layout that another one has refused. */
const OUTDATED_MS = 100;

/** @param sender that of the topic's own name @param required its refusal, which has the layout */
export function partitionsOf(sender: BatchSender, required?: LogError): PartitionedAppends {
  sender.partitions ??= new PartitionedAppends(sender, required && layoutOf(required.metadata));
  return sender.partitions as PartitionedAppends;
}

export class PartitionedAppends implements Partitions {
  readonly root: BatchSender;
  readonly limits = new CallLimits();
  /** Undefined while it has to be found. */
  #layout: PartitionLayout | undefined;
  #finding: Promise<PartitionLayout> | undefined;
  #retiredId: number | undefined;
  readonly #appenders = new Map<number, PartitionAppender>();
  /** The records that appenders have given back, and the newer ones. */
  #returned: Waiting[] = [];
  #queue: Waiting[] = [];
  #routing: Promise<void> | undefined;
  /** The partition that took the last records without a key. */
  #turn: number;

  constructor(root: BatchSender, layout: PartitionLayout | undefined) {
    this.root = root;
    this.#layout = layout;
    this.#turn = root.calls.random.safeInteger() % 2 ** 30;
  }

  add(records: readonly Waiting[]): void {
    this.#hold(this.#queue, records);
  }

  /** Takes back records that an appender has not appended. */
  takeBack(records: readonly Waiting[]): void {
    this.#hold(this.#returned, records);
  }

  async whenIdle(): Promise<void> {
    do {
      await this.#routing;
      await this.#whenAppendersIdle();
    } while (
      this.#routing !== undefined ||
      [...this.#appenders.values()].some((appender) => !appender.isIdle)
    );
  }

  /** @throws {LogError} */
  async layout(): Promise<PartitionLayout> {
    while (this.#layout === undefined) {
      this.#finding ??= this.#find().finally(() => {
        this.#finding = undefined;
      });
      await this.#finding;
    }
    return this.#layout;
  }

  isCurrent(layout: PartitionLayout): boolean {
    return layout === this.#layout;
  }

  /** Forgets a layout that has proved to be outdated. */
  retire(layout: PartitionLayout): void {
    if (!this.isCurrent(layout)) return;
    this.#layout = undefined;
    this.#retiredId = layout.topicId;
  }

  /** The appender of an outdated layout is not kept. The server refuses what it sends. */
  appenderOf(layout: PartitionLayout, partition: number): PartitionAppender {
    if (!this.isCurrent(layout)) return new PartitionAppender(this, layout, partition);
    const appender =
      this.#appenders.get(partition) ?? new PartitionAppender(this, layout, partition);
    this.#appenders.set(partition, appender);
    return appender;
  }

  /** True if a partition other than this one can probably take records. */
  hasOther({ partitionCount }: PartitionLayout, partition: number): boolean {
    if (this.#appenders.size < partitionCount) return true;
    return [...this.#appenders].some(
      ([other, { sender }]) => other !== partition && sender.isHealthy,
    );
  }

  /** True if any partition is known to work. */
  hasOpen(): boolean {
    for (const { sender } of this.#appenders.values())
      if (sender.producer.isOpen && sender.isHealthy) return true;
    return false;
  }

  #hold(list: Waiting[], records: readonly Waiting[]): void {
    for (const one of records) {
      one.isSent = false;
      this.root.waitingBytes += one.memoryBytes;
      list.push(one);
    }
    this.#routing ??= this.#route();
  }

  /** Never rejects. */
  async #route(): Promise<void> {
    do {
      const queuedCount = this.#queue.length;
      try {
        const layout = await this.layout();
        const judgedCount = this.#queue.length;
        // Only a layout that is newer than a record may refuse it: the topic may have been replaced.
        if (this.#refusesAny(layout) && (await this.#ask()).topicId !== layout.topicId)
          this.retire(layout);
        if (this.isCurrent(layout)) this.#dispatch(layout, this.#take(judgedCount));
      } catch (thrown) {
        // Later records have time left for another attempt.
        const error = withMore(this.root.calls.failureOf(thrown), { mayBeDone: false });
        for (const one of this.#take(queuedCount)) one.reject(error);
      }
    } while (this.#returned.length + this.#queue.length > 0);
    this.#routing = undefined;
  }

  /** Removes the returned records, and the first ones of the queue. */
  #take(queuedCount: number): Waiting[] {
    const taken = this.#returned.concat(this.#queue.slice(0, queuedCount));
    this.#returned = [];
    this.#queue = this.#queue.slice(queuedCount);
    for (const { memoryBytes } of taken) this.root.waitingBytes -= memoryBytes;
    return taken;
  }

  #refusesAny(layout: PartitionLayout): boolean {
    const isRefused = (one: Waiting) =>
      !one.isDropped && this.#refusalOf(layout, one) !== undefined;
    return this.#returned.some(isRefused) || this.#queue.some(isRefused);
  }

  #dispatch(layout: PartitionLayout, records: readonly Waiting[]): void {
    let spread: number | undefined;
    for (const one of records) {
      if (one.isDropped) continue;
      try {
        const refusal = this.#refusalOf(layout, one);
        if (refusal !== undefined) throw refusal;
        let partition = one.partition ?? placeOf(one, layout.partitionCount)?.partition;
        if (partition === undefined) partition = spread ??= this.#next(layout);
        this.appenderOf(layout, partition).accept(one);
      } catch (thrown) {
        one.reject(thrown);
      }
    }
  }

  /** Why a topic with this layout cannot take the record, if it cannot. */
  #refusalOf(layout: PartitionLayout, one: Waiting): LogError | undefined {
    const { name } = this.root.topic;
    const { partitionCount, isByKey } = layout;
    const { partition } = one;
    if (partition === undefined) {
      if (one.nextOffset === undefined || partitionCount === 1) return undefined;
      return partitionRequired(name, layout, "append with ifNextOffset");
    }
    if (partition >= partitionCount) return noSuchPartition(name, partition, partitionCount);
    const placed = isByKey ? placeOf(one, partitionCount) : undefined;
    // The server would refuse the whole batch, with the records of other callers.
    const isWrong = placed?.selector instanceof Uint8Array && placed.partition !== partition;
    return isWrong ? wrongPartition(name, placed, partition) : undefined;
  }

  /** Takes the partitions in turn. It prefers an idle one, and then any that works. */
  #next({ partitionCount }: PartitionLayout): number {
    let busy: number | undefined;
    for (let step = 1; step <= partitionCount; step += 1) {
      const partition = (this.#turn + step) % partitionCount;
      const appender = this.#appenders.get(partition);
      if (appender?.sender.isHealthy === false) {
        appender.sender.retest();
        continue;
      }
      if (appender === undefined || appender.isIdle) {
        this.#turn = partition;
        return partition;
      }
      busy ??= partition;
    }
    this.#turn = busy ?? (this.#turn + 1) % partitionCount;
    return this.#turn;
  }

  async #find(): Promise<PartitionLayout> {
    await this.#whenAppendersIdle();
    this.#appenders.clear();
    const layout = await this.#ask();
    if (layout.topicId === this.#retiredId) await pause(this.root.calls.clock, OUTDATED_MS);
    this.#layout = layout;
    return layout;
  }

  /** Asks a server for the layout: it opens a producer on the topic's own name, which only a topic with one partition accepts. */
  async #ask(): Promise<PartitionLayout> {
    const { root } = this;
    const never = new AbortController().signal;
    try {
      await withRetries(
        root.calls,
        root.timeoutMs,
        never,
        () => true,
        () => root.fence(),
      );
      return { ...UNPARTITIONED };
    } catch (thrown) {
      const { reason, metadata } = root.calls.failureOf(thrown);
      if (reason !== "PARTITION_REQUIRED") throw thrown;
      return layoutOf(metadata);
    }
  }

  async #whenAppendersIdle(): Promise<void> {
    for (const appender of this.#appenders.values()) {
      await appender.whenIdle();
      await appender.sender.whenIdle();
    }
  }
}

/** The appends to one partition. */
class PartitionAppender extends Appender {
  declare readonly sender: PartitionSender;
  readonly #owner: PartitionedAppends;
  readonly #layout: PartitionLayout;
  readonly #partition: number;
  #inFlight: readonly Waiting[] = [];

  constructor(owner: PartitionedAppends, layout: PartitionLayout, partition: number) {
    const { root, limits } = owner;
    const isPartitioned = layout.partitionCount > 1;
    const name = isPartitioned ? partitionName(root.topic.name, partition) : root.topic.name;
    super(
      new PartitionSender(root, name, layout.topicId, limits),
      async () => ({ partitionsOf }),
      root,
    );
    this.#owner = owner;
    this.#layout = layout;
    this.#partition = partition;
    this.extras = isPartitioned
      ? { ...extras, resultsOf: (batch, count) => extras.resultsOf(batch, count, partition) }
      : extras;
    this.sender.givesUp = () =>
      this.#inFlight.some(this.#isMovable) && owner.hasOther(layout, partition);
    this.sender.isOtherOpen = () => owner.hasOpen();
    this.sender.onUnavailable = () => this.#releaseWaiting();
  }

  get isIdle(): boolean {
    return this.waiting.length + this.#inFlight.length === 0;
  }

  /** @throws {LogError} if the partition fails, and the others need the rest of the topic's buffer */
  accept(one: Waiting): void {
    const isTight = one.memoryBytes > 0 && this.#owner.root.waitingBytes > WAITING_BYTES_MAX / 2;
    if (isTight && this.sender.isFailing && !this.isIdle) throw this.#named(this.sender.expired());
    this.push(one);
  }

  protected override async send(records: readonly Waiting[]): Promise<void> {
    const owner = this.#owner;
    if (!owner.isCurrent(this.#layout)) return owner.takeBack(records);
    // The batches in flight count too, because there may be one for each partition.
    const memoryBytes = records.reduce((sum, one) => sum + one.memoryBytes, 0);
    owner.root.waitingBytes += memoryBytes;
    this.#inFlight = records;
    try {
      const strict = records.findLast(({ extendedEndMs }) => extendedEndMs === undefined);
      await this.deliver(records, strict?.endMs ?? records.at(-1)?.extendedEndMs);
    } catch (thrown) {
      const error = thrown as LogError;
      for (const one of records) one.isSent = error.mayBeDone;
      if (isGivenUp(error)) {
        this.requeue(records.filter((one) => !this.#isMovable(one)));
        owner.takeBack(records.filter(this.#isMovable));
      } else if (REPLACED.includes(error.reason) && !error.mayBeDone) {
        owner.retire(this.#layout);
        owner.takeBack(records);
      } else this.refuse(records, this.#named(error));
    }
    this.#inFlight = [];
    owner.root.waitingBytes -= memoryBytes;
  }

  readonly #isMovable = (one: Waiting): boolean =>
    one.partition === undefined && placeOf(one, this.#layout.partitionCount) === undefined;

  /** Gives back the waiting records that another partition can take. */
  #releaseWaiting(): void {
    const movable = this.waiting.filter(this.#isMovable);
    if (movable.length === 0 || !this.#owner.hasOther(this.#layout, this.#partition)) return;
    this.waiting = this.waiting.filter((one) => !this.#isMovable(one));
    for (const { memoryBytes } of movable) this.#owner.root.waitingBytes -= memoryBytes;
    this.#owner.takeBack(movable);
  }

  #named(error: LogError): LogError {
    const { name } = this.#owner.root.topic;
    return this.#layout.partitionCount > 1 ? inPartition(error, name, this.#partition) : error;
  }
}
