import { TOPIC_SETTINGS } from "../../base/setting-definitions.ts";
import type { PartitionMachine } from "../../topics/replica/partition-machine.ts";

/** Tombstones wait for half of the permitted time, so that they share an erasure. The other half is for rewriting the files. */
export function erasureWaitUsOf({ effectiveSettings }: PartitionMachine): number {
  const lagMs = effectiveSettings.compactionMaxLagMs || TOPIC_SETTINGS.compactionMaxLagMs.fallback;
  return (lagMs * 1_000) / 2;
}
