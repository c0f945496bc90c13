import { ProglogError } from "../../../base/errors.ts";
import type { PartitionGroups } from "../../../topics/topics.ts";

interface Waiter {
  readonly listener: () => void;
  /** Only the first waiter of a queue is subscribed. */
  unsubscribe?: () => void;
}

/** By partition and by consumer group, in order of arrival. */
const queues = new WeakMap<PartitionGroups, Map<string, Set<Waiter>>>();

/**
 * As `PartitionGroups.whenReady`, but wakes only the member that has waited longest. Every member of a share group waits for
 * every partition, so each append would otherwise wake all of them.
 * @returns the function that passes the turn on. A member that was woken calls it after it has tried to get records
 */
export function waitInTurn(
  groups: PartitionGroups,
  group: string,
  listener: () => void,
): () => void {
  const byGroup = queues.get(groups) ?? new Map<string, Set<Waiter>>();
  const queue = byGroup.get(group) ?? new Set();
  queues.set(groups, byGroup.set(group, queue));
  const subscribeFirst = () => {
    const [first] = queue;
    if (first === undefined) return void byGroup.delete(group);
    try {
      first.unsubscribe ??= groups.whenReady(group, first.listener);
    } catch (thrown) {
      if (!(thrown instanceof ProglogError)) throw thrown;
      // The member gets the same error when it looks at the partition.
      first.listener();
    }
  };
  const waiter: Waiter = { listener };
  queue.add(waiter);
  subscribeFirst();
  return () => {
    if (!queue.delete(waiter)) return;
    waiter.unsubscribe?.();
    subscribeFirst();
  };
}
