/* A batch that names a partitioned topic, and that no single partition can take by itself (ADR 106). */

import { elementAt, hasReason, ProglogError } from "../../base/errors.ts";
import { forEachOf } from "../../base/for-each.ts";
import { partitionName, partitionOfId, partitionOfKey } from "../../base/partitions.ts";
import { KIB } from "../../base/units.ts";
import { keyOf } from "../../cluster/transactions/parts.ts";
import {
  grownError,
  type PartitionedTopic,
  partitionRequired,
} from "../../topics/records/partitioning.ts";
import { isTombstone } from "../../topics/records/record.ts";
import { findStreamRecords, refuseStreamRecords } from "../../topics/records/stream-records.ts";
import type { Acknowledgement } from "../../topics/topics.ts";
import { asksForDelay } from "../access/topic-use.ts";
import { OBJECT_BYTES } from "../limits.ts";
import { APPEND, type AppendRequest, checkOnce } from "../log/append.ts";
import { partitionOfBatch } from "../log/append-partition.ts";
import { earlierGenerationOf } from "../log/earlier-layouts.ts";
import { isDerivedId } from "../log/idempotency-key.ts";
import { acknowledgementOf, type PlacedRecord, type Produced, placesOf } from "../log/produced.ts";
import { afterSomeParts, mayHaveWritten, renumbered, SubBatches } from "../log/sub-batch.ts";
import { PARTITIONS_AT_ONCE } from "../routing/all-partitions.ts";
import { SPANNED_PARTITION_BYTES } from "../service.ts";
import { expectationBytes } from "../transactions/expectations.ts";
import type { WholeOperation, WholeTopic } from "../whole-topic.ts";
import { appendAtomically } from "./atomic-append.ts";

/** How often the records are copied on their way to the leaders, and in a transaction. */
const [PART_COPIES, TRANSACTION_COPIES] = [2, 3];

/** A part that copies its tombstones calls many partitions at once itself. */
const COPYING_PARTS_AT_ONCE = 4;

/** The least `max_record_bytes`, and the most that the server adds to a record beside its ID and its writer. */
const [RECORD_LIMIT_MIN, ADDED_BYTES_MAX] = [KIB, 256];

/** As {@link APPEND}, but the records may belong to any partitions of the topic. */
export const PRODUCE: WholeOperation<AppendRequest, Produced> = {
  ...APPEND,

  async serveWhole(whole, request) {
    const { context, topic } = whole;
    const { expected, expectedNextOffset, fencingToken, producer, unchanged } = request;
    // Clients learn the layout from this error.
    const refuse = () => {
      partitionOfBatch(request, topic);
      return partitionRequired(topic);
    };
    if ((producer ?? fencingToken ?? expectedNextOffset ?? unchanged) !== undefined) throw refuse();
    const earlier = earlierGenerationOf(request, topic);
    // Only its record IDs can show that such a batch is a retry.
    if (earlier && (expected || !request.options?.some(({ id }) => id)))
      throw grownError(topic, earlier);
    const byteCount = checkOnce(request, context.server.limits);
    const { records } = request;
    const ofStreams = findStreamRecords(records);
    if (ofStreams !== undefined && context.usesStreamRecords) throw refuse();
    if (ofStreams !== undefined) refuseStreamRecords(records, ofStreams);
    const { items } = context;
    const expectations = expected ? [{ topic: topic.name, keys: expected }] : [];
    await items.reserve(
      items.bytes +
        (expected ? TRANSACTION_COPIES : PART_COPIES) * byteCount +
        records.count * OBJECT_BYTES +
        Math.min(topic.partitionCount, records.count) * SPANNED_PARTITION_BYTES +
        expectationBytes(whole.node.view, expectations),
    );
    await items.takeTurn();
    if (expected) return await appendAtomically(whole, request);
    const { id, partitionCount } = earlier ?? topic;
    const routed = earlier ? whole.inLayout({ ...topic, id, partitionCount }) : whole;
    return await appendParts(routed, request);
  },
};

/** The records of a batch that belong to one partition. */
type Part = readonly [partition: number, indexes: readonly number[]];

/** Appends the records of each partition as a batch of their own. */
async function appendParts(whole: WholeTopic, request: AppendRequest): Promise<Produced> {
  const batches = new SubBatches(request);
  const placements = new Map<number, readonly number[]>();
  const partitionsIn = (topic: PartitionedTopic) => {
    const placement = placements.get(topic.id) ?? placeRecords(request, batches, topic);
    placements.set(topic.id, placement);
    return placement;
  };
  const partsOf = (indexes: Iterable<number>, { topic }: WholeTopic): Part[] => [
    ...Map.groupBy(indexes, (index) => elementAt(partitionsIn(topic), index)),
  ];
  const partitions = partitionsIn(whole.topic);
  const parts = partsOf(partitions.keys(), whole);
  const append = (routed: WholeTopic, [partition, indexes]: Part, expectedNextOffset?: number) => {
    const part = {
      ...batches.of(indexes),
      topic: request.topic,
      expectedNextOffset,
      coversTopic: expectedNextOffset === undefined,
    };
    return routed
      .run(APPEND, partition, part, (attempt, own) => whole.remote.append(attempt, own))
      .catch((thrown: unknown) => Promise.reject(renumbered(thrown, indexes)));
  };
  if (parts.length > 1) {
    // A leader checks a record against the topic's settings before it checks this offset, which no partition has.
    await whole.each(findDoubtful(whole, request, batches), (index) =>
      append(whole, [elementAt(partitions, index), [index]], Number.MAX_SAFE_INTEGER).catch(
        (thrown) => {
          if (!hasReason(thrown, "OFFSET_MISMATCH")) throw thrown;
        },
      ),
    );
  }
  let mayBeDone = false;
  const copies = !whole.topic.isByKey && request.mayHaveTombstones;
  const atOnce = copies ? COPYING_PARTS_AT_ONCE : PARTITIONS_AT_ONCE;
  const appendPart = async (
    routed: WholeTopic,
    part: Part,
  ): Promise<(readonly [Part, Acknowledgement])[]> => {
    try {
      const done = await append(routed, part);
      mayBeDone = true;
      return [[part, done]];
    } catch (thrown) {
      mayBeDone ||= parts.length > 1 && mayHaveWritten(thrown);
      // Other parts may have been appended, so only this one is divided again. The service routes a single one again.
      const topic = parts.length > 1 ? await routed.afterSplit(thrown) : undefined;
      if (topic === undefined) throw thrown;
      const split = routed.inLayout(topic);
      return await appendAll(split, partsOf(part[1], split));
    }
  };
  const appendAll = async (routed: WholeTopic, all: readonly Part[]) =>
    (await forEachOf(all, atOnce, (part) => appendPart(routed, part))).flat();
  const appended = await appendAll(whole, parts).catch((thrown: unknown) => {
    if (!mayBeDone || !(thrown instanceof ProglogError)) throw thrown;
    const effect =
      "The records of some partitions may have been appended; repeat the request only if its records have IDs";
    throw afterSomeParts(thrown, effect);
  });
  const done = appended.map(([, acknowledgement]) => acknowledgement);
  if (parts.length === 1) return elementAt(done, 0);
  const placed: PlacedRecord[] = Array(partitions.length);
  for (const [[partition, indexes], acknowledgement] of appended)
    for (const [at, one] of placesOf(acknowledgement, partition, indexes.length).entries())
      placed[elementAt(indexes, at)] = one;
  const weakest =
    done.find(({ durability }) => durability === "not-synced") ??
    done.find(({ durability }) => durability === "synced-one");
  const { appendTimeUs, durability } = elementAt(done, 0);
  return {
    ...acknowledgementOf(placed, appendTimeUs, weakest?.durability ?? durability),
    hasLimitedGroup: done.some(({ hasLimitedGroup }) => hasLimitedGroup),
  };
}

/**
 * The partition of each record, which is the same when the request is repeated. Records that have neither a key nor an ID of
 * their own stay together, with the first record that has one.
 */
function placeRecords(
  { records, sharedId }: AppendRequest,
  batches: SubBatches,
  { partitionCount }: PartitionedTopic,
): number[] {
  const chosen = Array.from({ length: records.count }, (_, index) => {
    const key = keyOf(batches.recordAt(index));
    if (key !== undefined) return partitionOfKey(key, partitionCount);
    const id = batches.optionsAt(index)?.id;
    return id && !isDerivedId(id, sharedId, index) ? partitionOfId(id, partitionCount) : undefined;
  });
  const shared = chosen.find((partition) => partition !== undefined) ?? 0;
  return chosen.map((partition) => partition ?? shared);
}

/** The indexes of the few records that the topic's settings would refuse if they refused any: the largest and the latest. */
function findDoubtful(whole: WholeTopic, request: AppendRequest, batches: SubBatches): number[] {
  const indexes = Array.from({ length: request.records.count }, (_, index) => index);
  const highest = (valueAt: (index: number) => number, floor = 0) => {
    const found = indexes.reduce((best, index) => (valueAt(index) > valueAt(best) ? index : best));
    return valueAt(found) > floor ? [found] : [];
  };
  const sizeAt = (index: number) =>
    batches.recordAt(index).length + Buffer.byteLength(batches.optionsAt(index)?.id ?? "");
  const addedBytes = ADDED_BYTES_MAX + Buffer.byteLength(whole.context.writer ?? "");
  const largest = highest(sizeAt, recordLimitOf(whole) - addedBytes);
  const delayed = request.options?.filter(asksForDelay).map(({ index }) => index) ?? [];
  if (delayed.length === 0) return largest;
  return [
    ...new Set([
      ...largest,
      ...highest((index) => batches.optionsAt(index)?.delayMs ?? 0),
      ...highest((index) => batches.optionsAt(index)?.notBeforeUs ?? 0),
      ...delayed.filter((index) => isTombstone(batches.recordAt(index))).slice(0, 1),
    ]),
  ];
}

/** The topic's `max_record_bytes` if this server has a replica, and otherwise the least that it can be. */
function recordLimitOf({ node, topic }: WholeTopic): number {
  for (let partition = 0; partition < topic.partitionCount; partition += 1) {
    const address = { topic: partitionName(topic.name, partition) };
    if (node.view.routePartition(address, "replica").kind === "here")
      return node.topicOf(address).info.effectiveSettings.maxRecordBytes;
  }
  return RECORD_LIMIT_MIN;
}
