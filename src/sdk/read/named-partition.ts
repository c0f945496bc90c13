import { partitionName } from "../../base/partitions.ts";
import { toCount } from "../input.ts";
import type { LogError } from "../log-error.ts";

/** Calls `open` with the name of the partition that the caller has chosen, or else with that of the topic. */
export async function openNamed<T>(
  topic: string,
  partition: number | undefined,
  open: (name: string) => Promise<T>,
): Promise<T> {
  if (partition === undefined) return await open(topic);
  try {
    return await open(partitionName(topic, toCount(partition, "partition")));
  } catch (thrown) {
    // The only partition of a topic has the topic's own name.
    if (partition > 0 || (thrown as LogError)?.reason !== "TOPIC_NOT_FOUND") throw thrown;
    return await open(topic);
  }
}
