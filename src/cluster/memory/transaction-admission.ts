/*
 * Decides whether a transaction may grow in a partition that this server leads (ADR 95).
 *
 * | part of the room that is used | what is admitted |
 * | --- | --- |
 * | up to 1/2 | every transaction |
 * | up to 3/4 | those that have begun |
 * | up to 15/16 | one of those at a time: see `reserve-queues.ts` |
 *
 * The room is the memory that other topics leave, and in one partition also `TransactionTable.usedPart`.
 */
import { ProglogError } from "../../base/errors.ts";
import { KafkaError } from "../../base/kafka-errors.ts";
import { type Refusal, refusalError } from "../../topics/definitions/errors.ts";
import type { PendingOffset } from "../../topics/groups/kafka-offsets.ts";
import type { Enlistment, TransactionKey } from "../../topics/transactions/commands.ts";
import { bytesOfOffsets, bytesOfOpen, RANGE_BYTES } from "../../topics/transactions/table.ts";
import { ReserveQueues } from "./reserve-queues.ts";
import {
  type BudgetOptions,
  type CountedReplica,
  FRESH_COUNT_MS,
  StateBudget,
  topicOf,
} from "./state-budget.ts";

const NEW_PART = 1 / 2;
const BEGUN_PART = 3 / 4;
const RESERVE_PART = 15 / 16;

const RECORDS = "open and aborted transactions";
const OFFSETS = "the offsets of Kafka's groups";

interface Growth {
  readonly replica: CountedReplica;
  readonly budget: typeof RECORDS | typeof OFFSETS;
  readonly bytes: number;
}

export class TransactionAdmission {
  readonly budget: StateBudget;
  readonly #options: BudgetOptions;
  readonly #budgets: Readonly<Record<Growth["budget"], StateBudget>>;
  readonly #queues: ReserveQueues;
  /** The bytes of the transactions whose first batch is being replicated, by their numbers. */
  readonly #opening = new WeakMap<CountedReplica["checkpointer"], Map<number, number>>();
  /** The numbers of Kafka's transactions that were open on this server at `#listedMs`, and the highest of each topic. */
  readonly #open = new Set<number>();
  readonly #youngest = new Map<number, number>();
  #listedMs = Number.NEGATIVE_INFINITY;

  /** @param offsets pending offsets count with the committed ones, so that consumers cannot use the memory of producers */
  constructor(options: BudgetOptions, offsets: StateBudget) {
    this.#options = options;
    this.budget = new StateBudget("transactions", options, (replica) => {
      let bytes =
        tableOf(replica).memoryBytes + replica.machine.state.splitTransactions.memoryBytes;
      for (const more of this.#opening.get(replica.checkpointer)?.values() ?? []) bytes += more;
      return bytes;
    });
    this.#budgets = { [RECORDS]: this.budget, [OFFSETS]: offsets };
    this.#queues = new ReserveQueues(options.clock, (number) => this.#isOpen(number));
  }

  /** A native transaction is aborted after a refusal, so it never waits while it holds memory. @throws TRANSACTION_LIMIT */
  admitNative(replica: CountedReplica): void {
    const growth = { replica, budget: RECORDS, bytes: RANGE_BYTES + bytesOfOpen() } as const;
    if (!this.#take(growth, NEW_PART)) throw this.#refuse(growth);
  }

  /** Calls `append` at once for a batch of a Kafka producer. @throws TRANSACTION_LIMIT */
  admitBatch<T>(
    replica: CountedReplica,
    enlistment: Enlistment,
    append: (admitted: Enlistment) => Promise<T>,
  ): Promise<T> {
    const { key } = enlistment;
    const opening = this.#opening.get(replica.checkpointer) ?? new Map<number, number>();
    const isFirst = !tableOf(replica).hasRecords(key) && !opening.has(key.number);
    const appended = append(this.#admit(replica, enlistment, isFirst));
    if (!isFirst) return appended;
    this.#opening.set(
      replica.checkpointer,
      opening.set(key.number, bytesOfOpen(enlistment.opening)),
    );
    return appended.finally(() => opening.delete(key.number));
  }

  /** @returns the enlistment to propose */
  #admit(replica: CountedReplica, enlistment: Enlistment, isFirst: boolean): Enlistment {
    const { key, opening } = enlistment;
    const table = tableOf(replica);
    const bytes = RANGE_BYTES + (isFirst ? bytesOfOpen(opening) : 0);
    const growth = { replica, budget: RECORDS, bytes } as const;
    const limit = table.limitOfRecords(enlistment);
    if (isFirst) {
      if (limit === undefined && this.#take(growth, NEW_PART)) return enlistment;
      if (!this.#hasBegun(replica, key)) throw this.#refuse(growth, limit);
    }
    const usesReserve = limit !== undefined;
    const usedPart = usesReserve ? table.usedPart(key) : 0;
    const fatal = this.#continue(growth, key, usedPart < BEGUN_PART ? undefined : limit, usedPart);
    if (fatal === undefined) return usesReserve ? { ...enlistment, usesReserve } : enlistment;
    // After this code, clients fail the batch and require an abort.
    const message = `${fatal.message}. No other transaction has made room, so this one must be aborted`;
    throw new KafkaError("INVALID_RECORD", "TRANSACTION_LIMIT", message);
  }

  /** Offsets are the last part of a transaction. @returns false if it must be aborted @throws TRANSACTION_LIMIT */
  admitOffset(
    replica: CountedReplica,
    { key, opening }: Enlistment,
    offset: PendingOffset,
  ): boolean {
    const table = tableOf(replica);
    const bytes = bytesOfOffsets([offset]) + (table.isOpen(key) ? 0 : bytesOfOpen(opening));
    const limit = table.limitOfOffset(key, offset);
    const growth = { replica, budget: OFFSETS, bytes } as const;
    return this.#continue(growth, key, limit, Number(limit !== undefined)) === undefined;
  }

  /**
   * Lets a transaction that has begun grow.
   * @param limit a limit of the partition that is nearly reached, of which `usedPart` is used
   * @returns the refusal if the transaction must be aborted
   * @throws the refusal if it must wait
   */
  #continue(
    growth: Growth,
    { number }: TransactionKey,
    limit: Refusal | undefined,
    usedPart: number,
  ): ProglogError | undefined {
    if (limit === undefined && this.#take(growth, BEGUN_PART)) return undefined;
    const { budget, replica } = growth;
    const scope = limit ? `partition ${replica.entry.id}` : `topic ${topicOf(replica).id}`;
    const take = () => usedPart < RESERVE_PART && this.#take(growth, RESERVE_PART);
    const verdict = this.#queues.ask(`${budget} of ${scope}`, number, take);
    if (verdict === "admitted") return undefined;
    const refusal = this.#refuse(growth, limit);
    if (verdict === "wait") throw refusal;
    return refusal;
  }

  #take({ budget, bytes, replica }: Growth, part: number): boolean {
    return this.#budgets[budget].take(replica, bytes, part / (1 - part), FRESH_COUNT_MS);
  }

  #refuse({ budget, replica }: Growth, limit?: Refusal): ProglogError {
    const topic = replica.entry.name;
    if (limit !== undefined) {
      const error = refusalError(limit, topic);
      this.#budgets[budget].report(replica, error.message);
      return error;
    }
    const why = this.#budgets[budget].refuse(replica, budget, "use fewer or shorter transactions");
    const message = `Cannot use topic "${topic}" in a transaction: ${why}`;
    const metadata = { topic, limit: "memory", outcome: "none" };
    return new ProglogError("TRANSACTION_LIMIT", message, { metadata });
  }

  /**
   * A transaction may have begun on another server, so it also counts if the topic has admitted a younger one. The others
   * wait only for older transactions, which rules out a cycle between servers.
   */
  #hasBegun(replica: CountedReplica, { number }: TransactionKey): boolean {
    return this.#isOpen(number) || number < (this.#youngest.get(topicOf(replica).id) ?? 0);
  }

  #isOpen(number: number): boolean {
    this.#listOpen();
    return this.#open.has(number);
  }

  #listOpen(): void {
    const nowMs = this.#options.clock.monotonicMs();
    if (nowMs - this.#listedMs < FRESH_COUNT_MS) return;
    this.#listedMs = nowMs;
    this.#open.clear();
    this.#youngest.clear();
    for (const replica of this.#options.replicas()) {
      const table = tableOf(replica);
      if (table.openCount === 0) continue;
      const { id } = topicOf(replica);
      for (const { key, producer } of table.open()) {
        if (producer === undefined) continue;
        this.#open.add(key.number);
        this.#youngest.set(id, Math.max(key.number, this.#youngest.get(id) ?? 0));
      }
    }
  }
}

function tableOf({ machine }: CountedReplica) {
  return machine.state.transactions;
}
