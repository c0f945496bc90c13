/*
 * After a topic that is partitioned by client has grown, two partitions could each accept a conditional append of one key (ADR 57).
 * A leader therefore claims the keys before it asks the other partitions, and until the append has ended. Of two such appends, at
 * least one then sees the claim or the record of the other. The claims of an earlier leader do not matter, because its successor
 * has applied whatever it could commit.
 */
import type { Partition } from "./topics.ts";

/** The number of appends that claim each key. */
const claims = new WeakMap<Partition, Map<string, number>>();

function nameOf(key: Uint8Array): string {
  return Buffer.from(key).toString("latin1");
}

export async function whileClaiming<T>(
  partition: Partition,
  keys: readonly Uint8Array[],
  work: () => Promise<T>,
): Promise<T> {
  const counts = claims.get(partition) ?? new Map<string, number>();
  claims.set(partition, counts);
  const names = keys.map(nameOf);
  for (const name of names) counts.set(name, (counts.get(name) ?? 0) + 1);
  try {
    return await work();
  } finally {
    for (const name of names) {
      const count = (counts.get(name) ?? 0) - 1;
      if (count > 0) counts.set(name, count);
      else counts.delete(name);
    }
  }
}

/** The index of the first of these keys that is claimed, or -1. */
export function indexOfClaimed(partition: Partition, keys: readonly Uint8Array[]): number {
  const counts = claims.get(partition);
  return counts?.size ? keys.findIndex((key) => counts.has(nameOf(key))) : -1;
}
