import type { Clock, Logger } from "../../base/environment.ts";
import { printSize } from "../../base/units.ts";
import { firstIdOf, partitionOf } from "../../topics/partitioning.ts";
import type { LocalEntry, PartitionCheckpointer } from "../replicas/open-partition.ts";

/** The replicas are counted again after this time. Until then, what was admitted is added to the last count. */
const COUNT_MS = 250;
/** For state that usually lasts much less than that, only a count of at most this age can cause a refusal. */
export const FRESH_COUNT_MS = 10;
/** At most one refusal of each kind is logged in this time. */
const LOG_MS = 10_000;

export interface CountedReplica {
  readonly entry: LocalEntry;
  readonly partition: PartitionCheckpointer;
}

export interface BudgetOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly bytesMax: number;
  replicas(): readonly CountedReplica[];
}

/** One kind of state in all replicas of a node. A topic may use as much as it leaves free, so none can take it all. */
export class StateBudget {
  readonly #options: BudgetOptions;
  readonly #bytesOf: (replica: CountedReplica) => number;
  readonly #byTopic = new Map<number, number>();
  #bytes = 0;
  #countedMs = Number.NEGATIVE_INFINITY;
  #loggedMs = Number.NEGATIVE_INFINITY;

  constructor(options: BudgetOptions, bytesOf: (replica: CountedReplica) => number) {
    this.#options = options;
    this.#bytesOf = bytesOf;
  }

  get bytes(): number {
    return this.#count(COUNT_MS);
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
    const fits = (usedBytes: number) =>
      (this.#byTopic.get(topicOf(replica).id) ?? 0) + bytes <=
      weight * (this.#options.bytesMax - usedBytes - bytes);
    return fits(this.bytes) || fits(this.#count(countMs));
  }

  /** Logs that {@link take} has failed. @returns why */
  refuse(replica: CountedReplica, what: string, remedy: string): string {
    return this.report(replica, this.describeLimit(what, remedy));
  }

  describeLimit(what: string, remedy: string): string {
    const { bytesMax } = this.#options;
    return `the topic has used its share of the ${printSize(bytesMax)} of memory for ${what}; ${remedy}, or raise --memory-limit`;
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

  #count(ageMsMax: number): number {
    const nowMs = this.#options.clock.monotonicMs();
    if (nowMs - this.#countedMs < ageMsMax) return this.#bytes;
    this.#countedMs = nowMs;
    this.#byTopic.clear();
    this.#bytes = 0;
    for (const replica of this.#options.replicas()) this.#add(replica, this.#bytesOf(replica));
    return this.#bytes;
  }

  #add(replica: CountedReplica, bytes: number): void {
    if (bytes === 0) return;
    const { id } = topicOf(replica);
    this.#byTopic.set(id, (this.#byTopic.get(id) ?? 0) + bytes);
    this.#bytes += bytes;
  }
}

export function topicOf({ entry }: CountedReplica): { readonly id: number; readonly name: string } {
  const topic = partitionOf(entry)?.topic ?? entry;
  return { name: topic.name, id: firstIdOf(topic) };
}
