import { type HasLevel, LEVELS, needLevel } from "../../base/features.ts";
import { refusalError, refuse } from "../../topics/errors.ts";
import { DEFERRED_BYTES } from "../../topics/jobs/ledger.ts";
import { COMMIT_ID_BYTES, COMMIT_ID_LIFETIME_MS } from "../../topics/transactions/decisions.ts";
import { ABORTED_RANGES_KEPT } from "../../topics/transactions/eraser.ts";
import { RANGE_BYTES } from "../../topics/transactions/table.ts";
import { TransactionAdmission } from "../transactions/admission.ts";
import { ProducerMemory } from "./producer-memory.ts";
import {
  type BudgetOptions,
  type CountedReplica,
  FRESH_COUNT_MS,
  StateBudget,
} from "./state-budget.ts";

/** For the longer metadata of a group that has an offset, a topic may use this multiple of what it leaves free. */
const KNOWN_GROUP_WEIGHT = 3;
/** When half of their budget is used, the IDs of commits expire after this time, which makes room for other topics. */
const SHORT_COMMIT_ID_LIFETIME_MS = 60_000;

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
export class StateMemory {
  readonly transactions: TransactionAdmission;
  readonly producers: ProducerMemory;
  readonly #options: Options;
  readonly #offsets: StateBudget;
  readonly #commitIds: StateBudget;
  readonly #schedules: StateBudget;
  readonly #jobChanges: StateBudget;

  constructor(options: Options) {
    this.#options = options;
    this.#offsets = new StateBudget(options, ({ partition }) => {
      const { kafkaOffsets, transactions } = partition.machine.state;
      return kafkaOffsets.memoryBytes + transactions.offsetMemoryBytes;
    });
    this.producers = new ProducerMemory(options);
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
  admitJobChange(replica: CountedReplica): boolean {
    if (!this.#options.hasLevel(LEVELS.budgets)) return true;
    return this.#jobChanges.take(replica, DEFERRED_BYTES, 1, FRESH_COUNT_MS);
  }

  /** @throws FEATURE_LEVEL_LOW, SCHEDULE_LIMIT */
  admitSchedule(replica: CountedReplica, bytes: number): void {
    needLevel(this.#options.hasLevel, LEVELS.queues, "store a schedule");
    if (this.#schedules.take(replica, bytes)) return;
    const why = this.#schedules.describeLimit("schedules", "delete retired ones");
    throw refusalError(refuse("SCHEDULE_LIMIT", { why }), replica.entry.name);
  }

  get transactionalIdBytesMax(): number {
    return Math.floor(this.#options.bytesMax * TRANSACTIONAL_IDS_PART);
  }

  /** The aborted ranges that a partition may keep now. If memory is short, those that have any get equal shares. */
  abortedRangesMax(replicas: readonly CountedReplica[]): number {
    const counts = replicas
      .map(({ partition }) => partition.machine.state.transactions.aborted.rangeCount)
      .filter((count) => count > 0);
    const totalMax = (this.#options.bytesMax * ABORTED_PART) / RANGE_BYTES;
    if (counts.reduce((sum, count) => sum + count, 0) <= totalMax) return ABORTED_RANGES_KEPT;
    return Math.min(ABORTED_RANGES_KEPT, totalMax / counts.length);
  }

  /** Whether the partition may remember one more ID of a native transaction. */
  admitCommitId(replica: CountedReplica): boolean {
    return this.#commitIds.take(replica, COMMIT_ID_BYTES);
  }

  get commitIdLifetimeMs(): number {
    const isShort = 2 * this.#commitIds.bytes > this.#options.bytesMax * COMMIT_IDS_PART;
    return isShort ? SHORT_COMMIT_ID_LIFETIME_MS : COMMIT_ID_LIFETIME_MS;
  }

  /** A commit that replaces an offset, with no longer metadata, is always admitted. @returns why it is not */
  admitOffset(replica: CountedReplica, group: string, metadata: string): string | undefined {
    const { kafkaOffsets } = replica.partition.machine.state;
    const weight = kafkaOffsets.get(group) === undefined ? 1 : KNOWN_GROUP_WEIGHT;
    if (this.#offsets.take(replica, kafkaOffsets.growthBy(group, metadata), weight))
      return undefined;
    return this.#offsets.refuse(replica, "the offsets of Kafka's groups", "delete unused groups");
  }
}
