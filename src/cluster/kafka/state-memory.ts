import type { Clock, Logger } from "../../base/environment.ts";
import { ProglogError } from "../../base/errors.ts";
import { printSize } from "../../base/units.ts";
import { type HasLevel, KAFKA_IDLE_PRODUCERS_LEVEL } from "../../metadata/feature-levels.ts";
import { KAFKA_PRODUCER_BYTES } from "../../topics/kafka-producers.ts";
import { firstIdOf, partitionOf } from "../../topics/partitioning.ts";
import { COMMIT_ID_BYTES } from "../../topics/transactions/decisions.ts";
import { ABORTED_RANGES_KEPT } from "../../topics/transactions/eraser.ts";
import { RANGE_BYTES } from "../../topics/transactions/table.ts";
import type { LocalTopic, TopicPartition } from "../replicas/topic-partition.ts";

/** When memory is short, a producer is forgotten after this time without a batch. Clients stop retrying much sooner. */
export const PRODUCER_IDLE_MS = 15 * 60_000;
/** Memory is short when producers use more than this part of their budget. */
const SHORT_PART = 1 / 8;

/** The replicas are counted again after this time. Until then, what was admitted is added to the last count. */
const COUNT_MS = 250;
/** At most one refusal of each kind is logged in this time. */
const LOG_MS = 10_000;
const PROPOSAL_BYTES = 256;

/** The budgets of open and aborted transactions, of Kafka's transactional IDs, and of the IDs of native transactions. */
const TRANSACTIONS_PART = 1 / 2;
const TRANSACTIONAL_IDS_PART = 1 / 2;
const COMMIT_IDS_PART = 1 / 4;
/** Aborted records are erased early when their ranges use more than this part. */
const ABORTED_PART = TRANSACTIONS_PART / 4;

interface LocalReplica {
  readonly entry: LocalTopic;
  readonly partition: TopicPartition;
}

interface Options {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly hasLevel: HasLevel;
  /** For offsets, and as much again for producers. Transactions have the parts of it that are named above. */
  readonly bytesMax: number;
  replicas(): readonly LocalReplica[];
}

/** One kind of state in all replicas of a node. A topic may use as much as it leaves free, so none can take it all. */
class StateBudget {
  readonly #options: Options;
  readonly #what: string;
  readonly #remedy: string;
  readonly #bytesOf: (replica: LocalReplica) => number;
  readonly #byTopic = new Map<number, number>();
  #bytes = 0;
  #countedMs = Number.NEGATIVE_INFINITY;
  #loggedMs = Number.NEGATIVE_INFINITY;

  constructor(
    options: Options,
    what: string,
    remedy: string,
    bytesOf: (replica: LocalReplica) => number,
  ) {
    this.#options = options;
    this.#what = what;
    this.#remedy = remedy;
    this.#bytesOf = bytesOf;
  }

  get bytes(): number {
    const nowMs = this.#options.clock.monotonicMs();
    if (nowMs - this.#countedMs < COUNT_MS) return this.#bytes;
    this.#countedMs = nowMs;
    this.#byTopic.clear();
    this.#bytes = 0;
    for (const replica of this.#options.replicas()) this.#add(replica, this.#bytesOf(replica));
    return this.#bytes;
  }

  /** @returns why the replica may not grow by so many bytes; undefined if it may, and they are counted */
  admit(replica: LocalReplica, bytes: number): string | undefined {
    if (bytes <= 0) return undefined;
    const { bytesMax, clock, logger } = this.#options;
    const freeBytes = bytesMax - this.bytes - bytes;
    const { id, name: topic } = topicOf(replica);
    if ((this.#byTopic.get(id) ?? 0) + bytes <= freeBytes) return void this.#add(replica, bytes);
    const why = `the topic has used its share of the ${printSize(bytesMax)} of memory for ${this.#what}; ${this.#remedy}, or raise --memory-limit`;
    if (clock.monotonicMs() - this.#loggedMs >= LOG_MS) {
      this.#loggedMs = clock.monotonicMs();
      logger.warn("Refused more state of Kafka's clients", { topic, why });
    }
    return why;
  }

  #add(replica: LocalReplica, bytes: number): void {
    if (bytes === 0) return;
    const { id } = topicOf(replica);
    this.#byTopic.set(id, (this.#byTopic.get(id) ?? 0) + bytes);
    this.#bytes += bytes;
  }
}

/**
 * Bounds the memory of the committed offsets, idempotent producers and transactions that clients leave in partitions. That
 * state is replicated, so a replica cannot refuse or drop any of it. The leader of a partition decides before it proposes,
 * by what all replicas on its own node hold.
 */
export class KafkaStateMemory {
  readonly #options: Options;
  readonly #offsets: StateBudget;
  readonly #producers: StateBudget;
  readonly #transactions: StateBudget;
  readonly #commitIds: StateBudget;
  #isForgetting = false;

  constructor(options: Options) {
    this.#options = options;
    this.#offsets = new StateBudget(
      options,
      "the offsets of Kafka's groups",
      "delete unused groups",
      ({ partition }) => partition.machine.state.kafkaOffsets.memoryBytes,
    );
    this.#producers = new StateBudget(
      options,
      "Kafka's idempotent producers",
      "reuse producers",
      ({ partition }) => partition.machine.state.kafkaProducers.count * KAFKA_PRODUCER_BYTES,
    );
    this.#transactions = new StateBudget(
      { ...options, bytesMax: options.bytesMax * TRANSACTIONS_PART },
      "open and aborted transactions",
      "use fewer concurrent transactions",
      ({ partition }) => partition.machine.state.transactions.memoryBytes,
    );
    this.#commitIds = new StateBudget(
      { ...options, bytesMax: options.bytesMax * COMMIT_IDS_PART },
      "the IDs of committed transactions, so retries are recognized for a shorter time",
      "use fewer and larger transactions",
      ({ partition }) => partition.machine.state.decisions.memoryBytes,
    );
  }

  get transactionalIdBytesMax(): number {
    return Math.floor(this.#options.bytesMax * TRANSACTIONAL_IDS_PART);
  }

  /** The aborted ranges that a partition may keep now. If memory is short, those that have any get equal shares. */
  abortedRangesMax(): number {
    const counts = this.#options
      .replicas()
      .map(({ partition }) => partition.machine.state.transactions.aborted.rangeCount)
      .filter((count) => count > 0);
    const totalMax = (this.#options.bytesMax * ABORTED_PART) / RANGE_BYTES;
    if (counts.reduce((sum, count) => sum + count, 0) <= totalMax) return ABORTED_RANGES_KEPT;
    return Math.min(ABORTED_RANGES_KEPT, totalMax / counts.length);
  }

  /** @throws TRANSACTION_LIMIT */
  admitTransaction(replica: LocalReplica, bytes: number): void {
    const why = this.#transactions.admit(replica, bytes);
    if (why === undefined) return;
    const metadata = { topic: replica.entry.name, limit: "memory", outcome: "none" };
    const message = `Cannot use topic "${metadata.topic}" in a transaction: ${why}`;
    throw new ProglogError("TRANSACTION_LIMIT", message, { metadata });
  }

  /** Whether the partition may remember one more ID of a native transaction. */
  admitCommitId(replica: LocalReplica): boolean {
    return this.#commitIds.admit(replica, COMMIT_ID_BYTES) === undefined;
  }

  /** A commit that replaces an offset, with no longer metadata, is always admitted. @returns why it is not */
  admitOffset(replica: LocalReplica, group: string, metadata: string): string | undefined {
    const { kafkaOffsets } = replica.partition.machine.state;
    return this.#offsets.admit(replica, kafkaOffsets.growthBy(group, metadata));
  }

  /** A producer that the partition knows is always admitted. @throws RATE_LIMITED */
  admitProducer(replica: LocalReplica, id: string): void {
    const { kafkaProducers, restore } = replica.partition.machine.state;
    const storedId =
      restore === undefined ? id : kafkaProducers.idAfterRestore(id, restore.epochFloor);
    // Where idle producers cannot be forgotten, a refusal would last for ever.
    if (kafkaProducers.has(storedId) || !this.#options.hasLevel(KAFKA_IDLE_PRODUCERS_LEVEL)) return;
    const why = this.#producers.admit(replica, KAFKA_PRODUCER_BYTES);
    if (why === undefined) return;
    const topic = replica.entry.name;
    const message = `Cannot append to topic "${topic}" with a new producer: ${why}`;
    throw new ProglogError("RATE_LIMITED", message, { metadata: { topic, outcome: "none" } });
  }

  /** If memory is short, makes the partitions that this node leads forget their idle producers. The clock must be right. */
  async forgetIdleProducers(): Promise<void> {
    const { bytesMax, clock, hasLevel, replicas } = this.#options;
    if (this.#isForgetting || !hasLevel(KAFKA_IDLE_PRODUCERS_LEVEL)) return;
    if (this.#producers.bytes <= SHORT_PART * bytesMax) return;
    const beforeUs = Math.max(0, clock.wallUs() - PRODUCER_IDLE_MS * 1_000);
    const command = { kind: "forget-kafka-producers", beforeUs } as const;
    const led = replicas().filter(
      ({ partition: { machine, raft } }) =>
        raft.isLeaderReady &&
        machine.state.kafkaProducers.hasIdle(beforeUs, machine.state.transactions),
    );
    this.#isForgetting = true;
    // The next round repeats a proposal that fails.
    await Promise.allSettled(
      led.map(({ partition }) => partition.raft.propose(command, { bytes: PROPOSAL_BYTES })),
    );
    this.#isForgetting = false;
  }
}

function topicOf({ entry }: LocalReplica): { readonly id: number; readonly name: string } {
  const topic = partitionOf(entry)?.topic ?? entry;
  return { name: topic.name, id: firstIdOf(topic) };
}
