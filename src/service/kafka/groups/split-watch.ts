import { hasSplit } from "../../../base/generations.ts";
import type { KafkaTopic } from "../../../cluster/kafka/kafka-cluster.ts";
import { assignedPartitions } from "./subscription.ts";

/** A leader may have had outdated metadata, but an assignor may also leave partitions out on purpose. */
const REBALANCES_MAX = 3;

type Members = ReadonlyMap<string, { readonly assignment: Uint8Array }>;

/**
 * Decides when a classic group rebalances because of a split (ADR 109). The children have the backlog of their keys, and
 * librdkafka would assign them only after minutes. The assignments decide, so a new coordinator continues.
 */
export class SplitWatch {
  readonly #findTopic: (name: string) => KafkaTopic | undefined;
  /** The ID that the last split of one of the group's topics has given it. IDs rise. */
  #splitId = 0;
  #rebalancesLeft = 0;

  constructor(findTopic: (name: string) => KafkaTopic | undefined) {
    this.#findTopic = findTopic;
  }

  /** Call it while the group is stable. */
  needsRebalance(topics: Iterable<string>, members: Members): boolean {
    const split: KafkaTopic[] = [];
    for (const name of topics) {
      const topic = this.#findTopic(name);
      if (topic === undefined || !hasSplit(topic.generations)) continue;
      split.push(topic);
      const id = topic.generations?.at(-1)?.id ?? 0;
      if (id > this.#splitId) [this.#splitId, this.#rebalancesLeft] = [id, REBALANCES_MAX];
    }
    const isNeeded = this.#rebalancesLeft > 0 && split.some((topic) => !hasChild(members, topic));
    this.#rebalancesLeft = isNeeded ? this.#rebalancesLeft - 1 : 0;
    return isNeeded;
  }
}

/** Whether a member has one of the partitions that the last split has added. */
function hasChild(members: Members, { generations, name }: KafkaTopic): boolean {
  const countBefore = generations?.at(-2)?.partitionCount ?? 0;
  return [...members.values()].some(({ assignment }) =>
    assignedPartitions(assignment, name)?.some((partition) => partition >= countBefore),
  );
}
