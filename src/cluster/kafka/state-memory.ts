import { ProglogError } from "../../base/errors.ts";
import {
  BUDGETS_LEVEL,
  type HasLevel,
  KAFKA_IDLE_PRODUCERS_LEVEL,
  needLevel,
  QUEUES_LEVEL,
} from "../../metadata/feature-levels.ts";
import { refusalError, refuse } from "../../topics/errors.ts";
import { DEFERRED_BYTES } from "../../topics/jobs/ledger.ts";
import { KAFKA_PRODUCER_BYTES } from "../../topics/kafka-producers.ts";
import { COMMIT_ID_BYTES, COMMIT_ID_LIFETIME_MS } from "../../topics/transactions/decisions.ts";
import { ABORTED_RANGES_KEPT } from "../../topics/transactions/eraser.ts";
import { RANGE_BYTES } from "../../topics/transactions/table.ts";
import type { TopicPartition } from "../replicas/topic-partition.ts";
import { TransactionAdmission } from "../transactions/admission.ts";
import {
  type BudgetOptions,
  FRESH_COUNT_MS,
  type LocalReplica,
  StateBudget,
} from "./state-budget.ts";

/** When memory is short, a producer is forgotten after this time without a batch. Clients stop retrying much sooner. */
export const PRODUCER_IDLE_MS = 15 * 60_000;
/** Memory is short when producers use more than this part of their budget. */
const SHORT_PART = 1 / 8;

/** For the longer metadata of a group that has an offset, a topic may use this multiple of what it leaves free. */
const KNOWN_GROUP_WEIGHT = 3;
/** When half of their budget is used, the IDs of commits expire after this time, which makes room for other topics. */
const SHORT_COMMIT_ID_LIFETIME_MS = 60_000;
const PROPOSAL_BYTES = 256;

/** The budgets of open and aborted transactions, of Kafka's transactional IDs, and of the IDs of native transactions. */
const TRANSACTIONS_PART = 1 / 2;
const TRANSACTIONAL_IDS_PART = 1 / 2;
const COMMIT_IDS_PART = 1 / 4;
const SCHEDULES_PART = 1 / 2;
const JOB_CHANGES_PART = 1 / 2;
/** Aborted records are erased early when their ranges use more than this part. */
const ABORTED_PART = TRANSACTIONS_PART / 4;

interface Options extends BudgetOptions {
  readonly hasLevel: HasLevel;
  /** For offsets, and as much again for producers. Transactions have the parts of it that are named above. */
  readonly bytesMax: number;
}

/**
 * Bounds the memory of the committed offsets, producers, transactions and schedules that clients leave in partitions. That
 * state is replicated, so a replica cannot refuse or drop any of it. The leader of a partition decides before it proposes,
 * by what all replicas on its own node hold.
 */
export class KafkaStateMemory {
  readonly transactions: TransactionAdmission;
  readonly #options: Options;
  readonly #offsets: StateBudget;
  readonly #producers: StateBudget;
  readonly #commitIds: StateBudget;
  readonly #schedules: StateBudget;
  readonly #jobChanges: StateBudget;
  /** The batches of idempotent producers that were admitted, and have no result yet. */
  readonly #pendingBatches = new WeakMap<TopicPartition, { count: number }>();
  #isForgetting = false;

  constructor(options: Options) {
    this.#options = options;
    this.#offsets = new StateBudget(options, ({ partition }) => {
      const { kafkaOffsets, transactions } = partition.machine.state;
      return kafkaOffsets.memoryBytes + transactions.offsetMemoryBytes;
    });
    this.#producers = new StateBudget(
      options,
      ({ partition }) => partition.machine.state.kafkaProducers.count * KAFKA_PRODUCER_BYTES,
    );
    this.transactions = new TransactionAdmission(
      { ...options, bytesMax: options.bytesMax * TRANSACTIONS_PART },
      this.#offsets,
    );
    this.#commitIds = new StateBudget(
      { ...options, bytesMax: options.bytesMax * COMMIT_IDS_PART },
      ({ partition }) => partition.machine.state.decisions.memoryBytes,
    );
    this.#schedules = new StateBudget(
      { ...options, bytesMax: options.bytesMax * SCHEDULES_PART },
      ({ partition }) => partition.machine.state.schedules.memoryBytes,
    );
    this.#jobChanges = new StateBudget(
      { ...options, bytesMax: options.bytesMax * JOB_CHANGES_PART },
      ({ partition }) => partition.machine.state.groups.deferredCount * DEFERRED_BYTES,
    );
  }

  /** Whether the partition may keep one more change of a job until its consumer group reaches that job. */
  admitJobChange(replica: LocalReplica): boolean {
    if (!this.#options.hasLevel(BUDGETS_LEVEL)) return true;
    return this.#jobChanges.take(replica, DEFERRED_BYTES, 1, FRESH_COUNT_MS);
  }

  /** @throws FEATURE_LEVEL_LOW, SCHEDULE_LIMIT */
  admitSchedule(replica: LocalReplica, bytes: number): void {
    needLevel(this.#options.hasLevel, QUEUES_LEVEL, "store a schedule");
    if (this.#schedules.take(replica, bytes)) return;
    const why = this.#schedules.describeLimit("schedules", "delete retired ones");
    throw refusalError(refuse("SCHEDULE_LIMIT", { why }), replica.entry.name);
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

  /** Whether the partition may remember one more ID of a native transaction. */
  admitCommitId(replica: LocalReplica): boolean {
    return this.#commitIds.take(replica, COMMIT_ID_BYTES);
  }

  get commitIdLifetimeMs(): number {
    const isShort = 2 * this.#commitIds.bytes > this.#options.bytesMax * COMMIT_IDS_PART;
    return isShort ? SHORT_COMMIT_ID_LIFETIME_MS : COMMIT_ID_LIFETIME_MS;
  }

  /** A commit that replaces an offset, with no longer metadata, is always admitted. @returns why it is not */
  admitOffset(replica: LocalReplica, group: string, metadata: string): string | undefined {
    const { kafkaOffsets } = replica.partition.machine.state;
    const weight = kafkaOffsets.get(group) === undefined ? 1 : KNOWN_GROUP_WEIGHT;
    if (this.#offsets.take(replica, kafkaOffsets.growthBy(group, metadata), weight))
      return undefined;
    return this.#offsets.refuse(replica, "the offsets of Kafka's groups", "delete unused groups");
  }

  /** Calls `append` for a batch of the producer. One that the partition knows is always admitted. @throws RATE_LIMITED */
  async admitProducer<T>(replica: LocalReplica, id: string, append: () => Promise<T>): Promise<T> {
    const pending = this.#pendingBatches.get(replica.partition) ?? { count: 0 };
    this.#pendingBatches.set(replica.partition, pending);
    this.#reserveProducer(replica, id, pending.count);
    pending.count += 1;
    try {
      return await append();
    } finally {
      pending.count -= 1;
    }
  }

  #reserveProducer(replica: LocalReplica, id: string, pendingCount: number): void {
    const { kafkaProducers, restore, transactions } = replica.partition.machine.state;
    const storedId =
      restore === undefined ? id : kafkaProducers.idAfterRestore(id, restore.epochFloor);
    // Where idle producers cannot be forgotten, a refusal would last for ever.
    if (kafkaProducers.has(storedId) || !this.#options.hasLevel(KAFKA_IDLE_PRODUCERS_LEVEL)) return;
    const hasRoom = kafkaProducers.hasRoomFor(
      storedId,
      pendingCount,
      this.#options.clock.wallUs(),
      transactions,
    );
    if (hasRoom && this.#producers.take(replica, KAFKA_PRODUCER_BYTES)) return;
    const why = hasRoom
      ? this.#producers.refuse(replica, "Kafka's idempotent producers", "reuse producers")
      : this.#producers.report(
          replica,
          "too many idempotent producers have used the partition recently; reuse producers",
        );
    const topic = replica.entry.name;
    const message = `Cannot append to topic "${topic}" with a new producer: ${why}`;
    throw new ProglogError("RATE_LIMITED", message, { metadata: { topic, outcome: "none" } });
  }

  /** If room is short, makes the partitions that this node leads forget their idle producers. The clock must be right. */
  async forgetIdleProducers(): Promise<void> {
    const { bytesMax, clock, hasLevel, replicas } = this.#options;
    if (this.#isForgetting || !hasLevel(KAFKA_IDLE_PRODUCERS_LEVEL)) return;
    const isShort = this.#producers.bytes > SHORT_PART * bytesMax;
    const beforeUs = Math.max(0, clock.wallUs() - PRODUCER_IDLE_MS * 1_000);
    const command = { kind: "forget-kafka-producers", beforeUs } as const;
    const led = replicas().filter(
      ({ partition: { machine, raft } }) =>
        raft.isLeaderReady &&
        (isShort || machine.state.kafkaProducers.isCrowded) &&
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
