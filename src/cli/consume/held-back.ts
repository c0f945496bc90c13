import { partitionName } from "../../base/partitions.ts";
import { forEachPartition } from "../partitions.ts";
import type { ServerConnection } from "../server-connection.ts";

interface Options {
  readonly topic: string;
  readonly partitionCount: number;
  /** The one partition that matters. Default: all. */
  readonly only?: number | undefined;
  readonly signal?: AbortSignal;
}

/** Calls `warn` once if an open transaction holds back records. The command itself reports unavailable partitions. */
export async function warnIfHeldBack(
  { topics }: ServerConnection,
  { topic, partitionCount, only, signal }: Options,
  warn: () => void,
): Promise<void> {
  let hasWarned = false;
  await forEachPartition(partitionCount, async (partition) => {
    if (hasWarned || signal?.aborted || (only ?? partition) !== partition) return;
    const request = { topic: partitionCount === 1 ? topic : partitionName(topic, partition) };
    const found = await topics.findOffset(request, signal && { signal }).catch(() => undefined);
    if (hasWarned || !found?.heldBack) return;
    hasWarned = true;
    warn();
  });
}
