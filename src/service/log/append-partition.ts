import type { RecordSpans } from "../../base/bytes.ts";
import { findKey, type RecordKey } from "../../topics/records/key-hash.ts";
import {
  grownError,
  offsetNeedsPartition,
  type PartitionedTopic,
  partitionRequired,
  rangeOf,
} from "../../topics/records/partitioning.ts";
import {
  ANY_PARTITION,
  type ChosenPartition,
  PartitionChoice,
} from "../routing/partition-choice.ts";
import { needsSeveral } from "../routing/partition-router.ts";
import { earlierGenerationOf } from "./earlier-layouts.ts";
import type { ExpectingBatch } from "./expected-append.ts";
import { isDerivedId } from "./idempotency-key.ts";

/** The parts of an `AppendRequest` that determine its partition. */
interface RoutedBatch extends ExpectingBatch {
  readonly records: RecordSpans;
  readonly topicId?: number;
  readonly invalid?: unknown;
  readonly oversize?: unknown;
  readonly sharedId?: string | undefined;
}

/**
 * The partition of a batch that names only its topic. One that can only be a retry goes where it would have gone before.
 * @throws PARTITION_REQUIRED, KEYS_SPAN_PARTITIONS
 */
export function partitionOfBatch(batch: RoutedBatch, topic: PartitionedTopic): ChosenPartition {
  const earlier = earlierGenerationOf(batch, topic);
  if (earlier === undefined) return partitionIn(topic, batch);
  const { partitionCount } = earlier;
  try {
    return partitionCount === 1 ? 0 : partitionIn({ ...topic, partitionCount }, batch);
  } catch (thrown) {
    throw needsSeveral(thrown) ? grownError(topic, earlier) : thrown;
  }
}

function partitionIn(topic: PartitionedTopic, batch: RoutedBatch): ChosenPartition {
  // Every partition reports the same error for such a batch.
  if (batch.invalid !== undefined || batch.oversize !== undefined) return ANY_PARTITION;
  if (batch.producer !== undefined) throw partitionRequired(topic, "a producer belongs to one");
  if (batch.fencingToken !== undefined)
    throw partitionRequired(topic, "a fencing token protects only one");
  if (batch.expectedNextOffset !== undefined) throw offsetNeedsPartition(topic);
  const choice = new PartitionChoice(topic);
  const { bytes, starts, ends, count } = batch.records;
  const key: RecordKey = { start: 0, end: 0, isDeletion: false };
  const hasKey = (at: number) => findKey(bytes, starts[at] ?? 0, ends[at] ?? 0, key);
  for (let at = 0; at < count; at += 1) {
    if (!hasKey(at)) continue;
    if (key.isDeletion && !topic.isByKey) {
      const advice = `Append the tombstone with Produce and no condition, or name a partition, ${rangeOf(topic)}, and set covers_topic`;
      throw partitionRequired(topic, "any of them may have records of a deleted key", advice);
    }
    choice.addKey(bytes, key.start, key.end);
  }
  for (const watched of batch.unchanged?.keys ?? []) choice.addKey(watched);
  for (const expected of batch.expected ?? []) choice.addKey(expected.key);
  const { sharedId } = batch;
  for (const { id, index } of batch.options ?? []) {
    if (id && !isDerivedId(id, sharedId, index) && !hasKey(index)) choice.addId(id);
  }
  if (choice.partition === undefined && batch.unchanged !== undefined)
    throw offsetNeedsPartition(topic);
  if (choice.partition === undefined && sharedId !== undefined) choice.addId(sharedId);
  return choice.partition ?? ANY_PARTITION;
}
