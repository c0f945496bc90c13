/* For one window after a topic that is partitioned by client has grown, a record ID may be where its hash selected before (ADR 57). */
import { elementAt } from "../../base/errors.ts";
import { partitionOfId, partitionOfKey } from "../../base/partitions.ts";
import type { ClusterView } from "../../cluster/cluster-view.ts";
import { keyOf } from "../../cluster/transactions/parts.ts";
import type { FoundId } from "../../topics/records/annotations.ts";
import type { RecordOptions } from "../../topics/records/appends.ts";
import type { PartitionedTopic } from "../../topics/records/partitioning.ts";
import { encodeRecords, isTombstone } from "../../topics/records/record.ts";
import type { RequestContext } from "../context.ts";
import { OBJECT_BYTES } from "../limits.ts";
import { PartitionSweep } from "./partition-sweep.ts";

/** A record of a batch repeats the ID of one in another partition. */
export interface MovedId extends FoundId {
  readonly partition: number;
}

/** The records for one partition. */
interface HashedBatch {
  readonly partition: number;
  readonly options: readonly RecordOptions[];
  readonly recordAt: (index: number) => Uint8Array;
}

/** The numbers of partitions that the topic has had within the window. Without a window, all count. */
export function recentCountsOf(
  { generations = [] }: PartitionedTopic,
  { server }: RequestContext,
  windowMs = Number.POSITIVE_INFINITY,
): number[] {
  const sinceUs = server.clock.wallUs() - 1_000 * windowMs;
  return generations
    .slice(0, -1)
    .filter((_, at) => elementAt(generations, at + 1).createTimeUs >= sinceUs)
    .map(({ partitionCount }) => partitionCount);
}

/**
 * Only the records that are in the partition of their hash are looked up. Other clients may use an ID once in each partition.
 * @param counts see {@link recentCountsOf}
 * @returns in the order of the batch
 * @throws NO_QUORUM, RATE_LIMITED
 */
export async function findMovedIds(
  view: ClusterView,
  topic: PartitionedTopic,
  counts: readonly number[],
  batch: HashedBatch,
  context: RequestContext,
): Promise<MovedId[]> {
  const asked = new Map<number, RecordOptions[]>();
  // The first key among the records whose IDs were derived from each value.
  const leadingKeys = new Map<string, Uint8Array>();
  for (const { id, index } of batch.options.toReversed()) {
    const key = keyOf(batch.recordAt(index));
    if (id && key !== undefined) leadingKeys.set(sharedIdOf(id), key);
  }
  let bytes = 0;
  for (const { id, index } of batch.options) {
    if (!id) continue;
    const key = keyOf(batch.recordAt(index));
    const earlier = hashesOf(key, id, leadingKeys)
      .filter((hash) => hash(topic.partitionCount) === batch.partition)
      .flatMap((hash) => counts.map(hash));
    for (const partition of new Set(earlier)) {
      if (partition === undefined || partition === batch.partition) continue;
      const options = asked.get(partition) ?? [];
      asked.set(partition, options);
      options.push({ id, index });
    }
    bytes += id.length + (key?.length ?? 0) + OBJECT_BYTES;
  }
  const found = new Map<number, MovedId>();
  const sweep = new PartitionSweep(view.transactions, topic.name, context, "check");
  await sweep.each([...asked.keys()], bytes, async (partition) => {
    const sought = asked.get(partition) ?? [];
    const repeated = await sweep.call(partition, "findIds", {
      records: sought.map(({ index }) => withoutValue(batch.recordAt(index))),
      options: sought.map(({ id }, index) => ({ id, index })),
      writer: context.writer,
    });
    for (const one of repeated) {
      const { index } = elementAt(sought, one.index);
      found.set(index, { ...one, index, partition });
    }
  });
  return withoutEnded(found, batch);
}

/** How a record may have been routed. One without a key follows its ID, the ID from which that was derived, or its request's first key. */
function hashesOf(
  key: Uint8Array | undefined,
  id: string,
  leadingKeys: ReadonlyMap<string, Uint8Array>,
) {
  const hashOf = (one: Uint8Array) => (count: number) => partitionOfKey(one, count);
  if (key !== undefined) return [hashOf(key)];
  const sharedId = sharedIdOf(id);
  const leading = leadingKeys.get(sharedId);
  const ofIds = Array.from(
    new Set([id, sharedId]),
    (one) => (count: number) => partitionOfId(one, count),
  );
  return leading === undefined ? ofIds : [...ofIds, hashOf(leading)];
}

/** The inverse of `idOfRecord`. */
function sharedIdOf(id: string): string {
  return id.replace(/ \d+$/, "");
}

function withoutValue(record: Uint8Array): Uint8Array {
  const key = keyOf(record);
  return encodeRecords([{ ...(key && { key }), isTombstone: isTombstone(record) }]).bytes;
}

/** A new tombstone in the batch may end the IDs of its key. */
function withoutEnded(found: ReadonlyMap<number, MovedId>, { recordAt }: HashedBatch): MovedId[] {
  const deleted = new Set<string>();
  const kept: MovedId[] = [];
  for (let index = 0, left = found.size; left > 0; index += 1) {
    const [record, one] = [recordAt(index), found.get(index)];
    const name = Buffer.from(keyOf(record) ?? []).toString("latin1");
    if (one === undefined && isTombstone(record)) deleted.add(name);
    if (one === undefined) continue;
    left -= 1;
    if (!deleted.has(name) || isTombstone(record)) kept.push(one);
  }
  return kept;
}
