/** What `transact` needs on partitioned topics. This code is loaded on first use. */
import { partitionIdOf, partitionOfKey } from "../../base/partitions.ts";
import type { Appender } from "../append/appender.ts";
import type { BatchSender } from "../append/batch-sender.ts";
import { type EncodedRecord, placeOf } from "../append/placement.ts";
import { keysSpanPartitions, wrongPartition } from "../partition-errors.ts";
import type { Snapshot } from "../read/read-latest.ts";

/**
 * The producer for the records that a `transact` has decided on.
 * @param isNamed the caller has chosen the partition
 * @returns undefined if a split has moved a key since it was read
 * @throws {LogError} if a record belongs to another partition than the keys that were read
 */
export async function senderFor(
  appender: Appender,
  { partition = 0, topicId }: Snapshot,
  keys: readonly Uint8Array[],
  records: readonly EncodedRecord[],
  isNamed: boolean,
): Promise<BatchSender | undefined> {
  const layouts = await appender.layouts();
  let layout = await layouts.current();
  // A partition keeps its ID when its topic grows and gets a higher one.
  if (topicId >= layout.topicId && partitionIdOf(layout.topicId, partition) !== topicId) {
    appender.router.retire(layout);
    layout = await layouts.current();
  }
  const { isByKey, partitionCount } = layout;
  const hasMoved = (key: Uint8Array) =>
    (partitionOfKey(key, partitionCount) ?? partition) !== partition;
  if (isByKey && !isNamed && topicId < layout.topicId && keys.some(hasMoved)) return undefined;
  const { name } = appender.sender.topic;
  for (const record of isByKey ? records : []) {
    const placed = placeOf(record, partitionCount);
    if (placed === undefined || placed.partition === partition) continue;
    const selector = keys[0] as Uint8Array;
    if (!isNamed) throw keysSpanPartitions(name, partitionCount, { selector, partition }, placed);
    if (typeof placed.selector !== "string") throw wrongPartition(name, placed, partition);
  }
  return appender.router.queueOf(layout, partition).sender;
}
