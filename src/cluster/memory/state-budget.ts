import { Budget } from "../../base/budget.ts";
import { NODE_BUDGETS, type NodeBudgetName, sizeOf } from "../../base/budget-table.ts";
import type { Clock, Logger } from "../../base/environment.ts";
import { printSize } from "../../base/units.ts";
import { firstIdOf, partitionOf } from "../../topics/records/partitioning.ts";
import type { NodeSettings } from "../node-options.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";

/** The replicas are counted again after this time. Until then, what was admitted is added to the last count. */
const COUNT_MS = 250;
/** For state that usually lasts much less than that, only a count of at most this age can cause a refusal. */
export const FRESH_COUNT_MS = 10;
/** At most one refusal of each kind is logged in this time. */
const LOG_MS = 10_000;

export type CountedReplica = Omit<LocalReplica, "handle">;

export interface BudgetOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly settings: NodeSettings;
  replicas(): readonly CountedReplica[];
}

/**
 * The {@link Budget} for one kind of state in all replicas of a node, whose owners are the topics. Commands change that
 * state without telling anybody, so it is counted again when it is needed.
 */
export class StateBudget {
  readonly bytesMax: number;
  readonly #options: BudgetOptions;
  readonly #bytesOf: (replica: CountedReplica) => number;
  /** The counted bytes, by partition ID. */
  readonly #counted = new Map<number, number>();
  #budget: Budget;
  #countedMs = Number.NEGATIVE_INFINITY;
  #loggedMs = Number.NEGATIVE_INFINITY;

  constructor(
    name: NodeBudgetName,
    options: BudgetOptions,
    bytesOf: (replica: CountedReplica) => number,
  ) {
    this.bytesMax = sizeOf(NODE_BUDGETS[name], options.settings);
    this.#budget = new Budget(this.bytesMax);
    this.#options = options;
    this.#bytesOf = bytesOf;
  }

  get bytes(): number {
    return this.#count(COUNT_MS).bytes;
  }

  /**
   * Counts the bytes if the replica may grow by so many.
   * @param weight the topic may use this multiple of what it leaves free
   * @param countMs an older count is repeated before a refusal
   */
  take(replica: CountedReplica, bytes: number, weight = 1, countMs = COUNT_MS): boolean {
    if (bytes <= 0) return true;
    if (!this.hasRoom(replica, bytes, weight, countMs)) return false;
    this.#add(replica, bytes);
    return true;
  }

  /** Whether {@link take} would succeed. */
  hasRoom(replica: CountedReplica, bytes: number, weight = 1, countMs = COUNT_MS): boolean {
    const fits = (ageMsMax: number) =>
      bytes <= this.#count(ageMsMax).shareLeft(topicOf(replica).id, weight);
    return fits(COUNT_MS) || fits(countMs);
  }

  /** By how much the replica may grow from its present size. It is negative if its topic has more than its share. */
  shareLeft(replica: CountedReplica, weight: number): number {
    const budget = this.#count(COUNT_MS);
    this.#add(replica, this.#bytesOf(replica) - (this.#counted.get(replica.entry.id) ?? 0));
    return budget.shareLeft(topicOf(replica).id, weight);
  }

  /** Logs that {@link take} has failed. @returns why */
  refuse(replica: CountedReplica, what: string, remedy: string): string {
    return this.report(replica, this.describeLimit(what, remedy));
  }

  describeLimit(what: string, remedy: string): string {
    return `the topic has used its share of the ${printSize(this.bytesMax)} of memory for ${what}; ${remedy}, or raise --memory-limit`;
  }

  /** Logs a refusal. @returns `why` */
  report(replica: CountedReplica, why: string): string {
    const { clock, logger } = this.#options;
    const topic = topicOf(replica).name;
    if (clock.monotonicMs() - this.#loggedMs >= LOG_MS) {
      this.#loggedMs = clock.monotonicMs();
      logger.warn("Refused more state of Kafka's clients", { topic, why });
    }
    return why;
  }

  #count(ageMsMax: number): Budget {
    const nowMs = this.#options.clock.monotonicMs();
    if (nowMs - this.#countedMs < ageMsMax) return this.#budget;
    this.#countedMs = nowMs;
    this.#counted.clear();
    this.#budget = new Budget(this.bytesMax);
    for (const replica of this.#options.replicas()) this.#add(replica, this.#bytesOf(replica));
    return this.#budget;
  }

  #add(replica: CountedReplica, bytes: number): void {
    if (bytes === 0) return;
    const { id } = replica.entry;
    this.#counted.set(id, (this.#counted.get(id) ?? 0) + bytes);
    this.#budget.add(topicOf(replica).id, bytes);
  }
}

export function topicOf({ entry }: CountedReplica): { readonly id: number; readonly name: string } {
  const topic = partitionOf(entry)?.topic ?? entry;
  return { name: topic.name, id: firstIdOf(topic) };
}
