/** What `transact` needs on partitioned topics. This code is loaded on first use. */
import { partitionIdOf } from "../../base/partitions.ts";
import type { Appender } from "../append/appender.ts";
import type { BatchSender } from "../append/batch-sender.ts";
import { type EncodedRecord, placeOf } from "../append/placement.ts";
import { keysSpanPartitions, wrongPartition } from "../partition-errors.ts";
import type { Snapshot } from "../read/read-latest.ts";

/**
 * The producer for the records that a `transact` has decided on.
 * @param isNamed the caller has chosen the partition
 * @throws {LogError} if a record belongs to another partition than the keys that were read
 */
export async function senderFor(
  appender: Appender,
  { partition = 0, topicId }: Snapshot,
  keys: readonly Uint8Array[],
  records: readonly EncodedRecord[],
  isNamed: boolean,
): Promise<BatchSender> {
  const layouts = await appender.layouts();
  let layout = await layouts.current();
  // A partition keeps its ID when its topic grows and gets a higher one.
  const mayBeOlder = !layout.isByKey && topicId < layout.topicId;
  if (!mayBeOlder && partitionIdOf(layout.topicId, partition) !== topicId) {
    appender.router.retire(layout);
    layout = await layouts.current();
  }
  const { name } = appender.sender.topic;
  for (const record of layout.isByKey ? records : []) {
    const placed = placeOf(record, layout.partitionCount);
    if (placed === undefined || placed.partition === partition) continue;
    const selector = keys[0] as Uint8Array;
    if (!isNamed)
      throw keysSpanPartitions(name, layout.partitionCount, { selector, partition }, placed);
    if (typeof placed.selector !== "string") throw wrongPartition(name, placed, partition);
  }
  return appender.router.queueOf(layout, partition).sender;
}
