import type { Abortable } from "../../base/abortable.ts";
import { type BudgetUse, type NodeBudgetName, usesOf } from "../../base/budget-table.ts";
import { refusalError, refuse } from "../../topics/definitions/errors.ts";
import { packedBytesOf } from "../../topics/delivery/dead-letter-planner.ts";
import { ABORTED_RANGES_KEPT } from "../../topics/erasure/aborted-eraser.ts";
import type { PackedBytes } from "../../topics/groups/dead-letters/packed-letters.ts";
import { DEFERRED_BYTES } from "../../topics/groups/jobs/ledger.ts";
import type { PartitionState } from "../../topics/state/partition-state.ts";
import { COMMIT_ID_BYTES, COMMIT_ID_LIFETIME_MS } from "../../topics/transactions/decisions.ts";
import { RANGE_BYTES } from "../../topics/transactions/table.ts";
import { type CoordinatorMemory, createCoordinatorMemory } from "./coordinator-memory.ts";
import { ProducerMemory } from "./producer-memory.ts";
import {
  type BudgetOptions,
  type CountedReplica,
  FRESH_COUNT_MS,
  StateBudget,
} from "./state-budget.ts";
import { TransactionAdmission } from "./transaction-admission.ts";

/** For the longer metadata of a group that has an offset, a topic may use this multiple of what it leaves free. */
const KNOWN_GROUP_WEIGHT = 3;
/** When half of their budget is used, the IDs of commits expire after this time, which makes room for other topics. */
const SHORT_COMMIT_ID_LIFETIME_MS = 60_000;

/** For dead letters, a topic may use seven eighths of what the others leave. */
const DEAD_LETTERS_WEIGHT = 7;
/** Aborted records are erased early when their ranges use more than this part of the budget for transactions. */
const ABORTED_PART = 1 / 4;

type StateBudgetName = Exclude<NodeBudgetName, "proposals" | "copies" | keyof CoordinatorMemory>;

/**
 * Bounds the memory of the offsets, producers, transactions, jobs and dead letters that clients leave in partitions. That
 * state is replicated, so a replica cannot refuse or drop any of it. The leader of a partition decides before it proposes,
 * by what all replicas on its own node hold.
 */
export class StateMemory {
  readonly transactions: TransactionAdmission;
  readonly producers: ProducerMemory;
  readonly #options: BudgetOptions;
  readonly #budgets: Readonly<Record<StateBudgetName, StateBudget>>;
  #coordinator: CoordinatorMemory;

  constructor(options: BudgetOptions) {
    const budget = (name: StateBudgetName, bytesOf: (state: PartitionState) => number) =>
      new StateBudget(name, options, ({ machine }) => bytesOf(machine.state));
    const offsets = budget(
      "kafka_offsets",
      ({ kafkaOffsets, splitTransactions, transactions }) =>
        kafkaOffsets.memoryBytes +
        transactions.offsetMemoryBytes +
        splitTransactions.offsetMemoryBytes,
    );
    this.#options = options;
    this.#coordinator = createCoordinatorMemory(options.settings);
    this.producers = new ProducerMemory(options);
    this.transactions = new TransactionAdmission(options, offsets);
    this.#budgets = {
      dead_letters: budget("dead_letters", ({ groups }) => packedBytesOf(groups).rowBytes),
      dead_letter_reasons: budget(
        "dead_letter_reasons",
        ({ groups }) => packedBytesOf(groups).failureBytes,
      ),
      job_changes: budget("job_changes", ({ groups }) => groups.deferredCount * DEFERRED_BYTES),
      schedules: budget("schedules", ({ schedules }) => schedules.memoryBytes),
      transactions: this.transactions.budget,
      commit_ids: budget("commit_ids", ({ decisions }) => decisions.memoryBytes),
      kafka_offsets: offsets,
      kafka_producers: this.producers.budget,
      kafka_finished_producers: this.producers.packedBudget,
      kafka_transactions: budget("kafka_transactions", (state) => state.transactionalIds.openBytes),
      kafka_transactional_ids: budget(
        "kafka_transactional_ids",
        ({ transactionalIds: ids }) => ids.memoryBytes - ids.openBytes,
      ),
    };
  }

  get uses(): BudgetUse[] {
    return usesOf({ ...this.#budgets, ...this.#coordinator });
  }

  /** Returns empty budgets for a term of the coordinator of Kafka's groups. They count until it has `ended`. */
  beginCoordinating(ended: Abortable): CoordinatorMemory {
    const { settings } = this.#options;
    const memory = createCoordinatorMemory(settings);
    this.#coordinator = memory;
    ended.whenAborted(() => {
      if (this.#coordinator === memory) this.#coordinator = createCoordinatorMemory(settings);
    });
    return memory;
  }

  /** By how much the packed dead letters of the replica may grow. See {@link StateBudget.shareLeft}. */
  deadLetterRoom(replica: CountedReplica): PackedBytes {
    return {
      rowBytes: this.#budgets.dead_letters.shareLeft(replica, DEAD_LETTERS_WEIGHT),
      failureBytes: this.#budgets.dead_letter_reasons.shareLeft(replica, DEAD_LETTERS_WEIGHT),
    };
  }

  /** Whether the partition may keep one more change of a job until its consumer group reaches that job. */
  admitJobChange(replica: CountedReplica): boolean {
    return this.#budgets.job_changes.take(replica, DEFERRED_BYTES, 1, FRESH_COUNT_MS);
  }

  /** @throws SCHEDULE_LIMIT */
  admitSchedule(replica: CountedReplica, bytes: number): void {
    if (this.#budgets.schedules.take(replica, bytes)) return;
    const why = this.#budgets.schedules.describeLimit("schedules", "delete retired ones");
    throw refusalError(refuse("SCHEDULE_LIMIT", { why }), replica.entry.name);
  }

  get transactionalIdBytesMax(): number {
    return this.#budgets.kafka_transactions.bytesMax;
  }

  /** The aborted ranges that a partition may keep now. If memory is short, those that have any get equal shares. */
  abortedRangesMax(replicas: readonly CountedReplica[]): number {
    const counts = replicas
      .map(({ machine }) => machine.state.transactions.aborted.rangeCount)
      .filter((count) => count > 0);
    const totalMax = (this.#budgets.transactions.bytesMax * ABORTED_PART) / RANGE_BYTES;
    if (counts.reduce((sum, count) => sum + count, 0) <= totalMax) return ABORTED_RANGES_KEPT;
    return Math.min(ABORTED_RANGES_KEPT, totalMax / counts.length);
  }

  /** Whether the partition may remember one more ID of a native transaction. */
  admitCommitId(replica: CountedReplica): boolean {
    return this.#budgets.commit_ids.take(replica, COMMIT_ID_BYTES);
  }

  get commitIdLifetimeMs(): number {
    const isShort = 2 * this.#budgets.commit_ids.bytes > this.#budgets.commit_ids.bytesMax;
    return isShort ? SHORT_COMMIT_ID_LIFETIME_MS : COMMIT_ID_LIFETIME_MS;
  }

  /** A commit that replaces an offset, with no longer metadata, is always admitted. @returns why it is not */
  admitOffset(replica: CountedReplica, group: string, metadata: string): string | undefined {
    const { kafkaOffsets } = replica.machine.state;
    const weight = kafkaOffsets.get(group) === undefined ? 1 : KNOWN_GROUP_WEIGHT;
    if (this.#budgets.kafka_offsets.take(replica, kafkaOffsets.growthBy(group, metadata), weight))
      return undefined;
    return this.#budgets.kafka_offsets.refuse(
      replica,
      "the offsets of Kafka's groups",
      "delete unused groups",
    );
  }
}
