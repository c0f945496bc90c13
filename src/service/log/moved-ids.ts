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
  /** The first key of the conditions of the request. */
  readonly conditionKey: Uint8Array | undefined;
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
  const routes = new Routes(batch);
  let bytes = 0;
  for (const { id, index } of batch.options) {
    if (!id) continue;
    const key = keyOf(batch.recordAt(index));
    const earlier = routes
      .of(id, index)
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

type Hash = (partitionCount: number) => number | undefined;

const hashOfKey =
  (key: Uint8Array): Hash =>
  (count) =>
    partitionOfKey(key, count);
const hashOfId =
  (id: string): Hash =>
  (count) =>
    partitionOfId(id, count);

/** How the records of a batch may have been routed. The leader does not know which IDs were derived from `Idempotency-Key`. */
class Routes {
  readonly #batch: HashedBatch;
  readonly #byRequest = new Map<string, readonly Hash[]>();

  constructor(batch: HashedBatch) {
    this.#batch = batch;
  }

  /** A record without a key follows its ID, or its request if that ID is derived. */
  of(id: string, index: number): readonly Hash[] {
    const key = keyOf(this.#batch.recordAt(index));
    if (key !== undefined) return [hashOfKey(key)];
    const sharedId = sharedIdOf(id);
    if (index > 0 && sharedId === id) return [hashOfId(id)];
    return [hashOfId(id), ...this.#ofRequest(sharedId)];
  }

  /** The header, the key of a condition, or the first record with a key or an ID of its own. */
  #ofRequest(sharedId: string): readonly Hash[] {
    const known = this.#byRequest.get(sharedId);
    if (known !== undefined) return known;
    const { conditionKey, options, recordAt } = this.#batch;
    const hashes = [hashOfId(sharedId), ...(conditionKey ? [hashOfKey(conditionKey)] : [])];
    for (const { id, index } of options) {
      const key = keyOf(recordAt(index));
      const hash = key ? hashOfKey(key) : id && sharedIdOf(id) !== sharedId && hashOfId(id);
      if (!hash) continue;
      hashes.push(hash);
      break;
    }
    this.#byRequest.set(sharedId, hashes);
    return hashes;
  }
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
