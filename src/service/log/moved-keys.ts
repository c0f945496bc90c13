/*
 * When a topic that is partitioned by client grows, its clients send keys to other partitions than before. A look-up or a condition
 * that names one partition is then refused if another one has the key's latest record (ADR 57).
 */
import { elementAt, hasReason, ProglogError } from "../../base/errors.ts";
import { LEVELS } from "../../base/features.ts";
import { allPartitions, partitionName, partitionOfId, topicOfName } from "../../base/partitions.ts";
import { waitFor } from "../../base/wait.ts";
import type { ClusterView } from "../../cluster/cluster-view.ts";
import { whileClaiming } from "../../topics/key-claims.ts";
import type { KeyVersion } from "../../topics/records/appends.ts";
import { metadataOf, type PartitionedTopic, shownKey } from "../../topics/records/partitioning.ts";
import type { Partition } from "../../topics/topics.ts";
import type { RequestContext } from "../context.ts";
import { OBJECT_BYTES } from "../limits.ts";
import type { NodeSource } from "../node-source.ts";
import type { TopicRequest } from "../operation.ts";
import { ATTEMPTS_MAX, tooManyConflicts } from "./expected-keys.ts";
import { PartitionSweep } from "./partition-sweep.ts";
import type { Selection } from "./selection.ts";

/** The longest pause after two claims have met grows by this time with each attempt. */
const PAUSE_STEP_MS = 8;

/** Returns the topic of this name, or of this partition, if it is partitioned by client and has grown. */
export function grownByClient(view: ClusterView, name: string): PartitionedTopic | undefined {
  const topic = view.partitioned(topicOfName(name));
  if (topic?.generations === undefined || topic.isByKey) return undefined;
  return view.access.featureLevel >= LEVELS.splits ? topic : undefined;
}

/** A partition in which the last record of a key is no tombstone. */
interface Holder {
  readonly partition: number;
  readonly timeUs: number;
}

/** Where some keys are. */
export class KeyHolders {
  /** By partition: the end of its log at the look-up. */
  readonly ends = new Map<number, number>();
  /** The partitions in which an append of one of the keys is in progress. */
  readonly claimants = new Set<number>();
  readonly #topic: PartitionedTopic;
  readonly #keys: readonly Uint8Array[];
  /** The latest holder of each key, in the order of a look-up in the whole topic. */
  readonly #latest: (Holder | undefined)[] = [];

  private constructor(topic: PartitionedTopic, keys: readonly Uint8Array[]) {
    this.#topic = topic;
    this.#keys = keys;
  }

  /** @throws NO_QUORUM, TRANSACTION_PENDING, RATE_LIMITED */
  static async find(
    view: ClusterView,
    topic: PartitionedTopic,
    keys: readonly Uint8Array[],
    context: RequestContext,
    partitions = allPartitions(topic.partitionCount),
  ): Promise<KeyHolders> {
    const holders = new KeyHolders(topic, keys);
    const sweep = new PartitionSweep(view.transactions, topic.name, context, "check");
    const bytes = keys.reduce((sum, key) => sum + key.length + OBJECT_BYTES, 0);
    const request = { keys, partitionCount: topic.partitionCount };
    await sweep.each(partitions, bytes, async (partition) => {
      const { isClaimed, since, versions } = await sweep.call(partition, "findClaimed", request);
      holders.ends.set(partition, since);
      if (isClaimed) holders.claimants.add(partition);
      for (const [at, version] of versions.entries()) holders.#note(at, partition, version);
    });
    return holders;
  }

  #note(at: number, partition: number, version: KeyVersion | undefined): void {
    if (version === undefined || version.isTombstone) return;
    const other = this.#latest[at];
    const isLater = !other || (version.timeUs - other.timeUs || partition - other.partition) > 0;
    if (isLater) this.#latest[at] = { partition, timeUs: version.timeUs };
  }

  /** @param namedOf the partitions in which the caller uses the key with this index @throws WRONG_PARTITION */
  check(namedOf: (at: number) => readonly number[]): void {
    for (const [at, holder] of this.#latest.entries()) {
      if (holder === undefined || namedOf(at).includes(holder.partition)) continue;
      const [topic, [partition]] = [this.#topic, namedOf(at)];
      const key = shownKey(elementAt(this.#keys, at));
      throw new ProglogError(
        "WRONG_PARTITION",
        `Cannot use key ${JSON.stringify(key)} only in partition ${partition} of topic "${topic.name}": the topic has grown, and partition ${holder.partition} has records of the key. ` +
          `Name the topic, which covers all partitions, or name "${partitionName(topic.name, holder.partition)}"`,
        { metadata: { ...metadataOf(topic), key, partition, expectedPartition: holder.partition } },
      );
    }
  }
}

/** Checks a look-up, unless its caller reads each partition itself. @throws as {@link KeyHolders.find}; WRONG_PARTITION */
export function checkLookUp(
  node: NodeSource,
  request: TopicRequest,
  keys: readonly Uint8Array[],
  context: RequestContext,
  needsHistory = false,
): Promise<void> | undefined {
  const topic = request.onePartition ? undefined : grownByClient(node.view, request.topic);
  const own = topic && node.topicOf(request).partition?.index;
  if (topic === undefined || own === undefined) return undefined;
  // Even an older record of another partition belongs to a history.
  const asked = allPartitions(topic.partitionCount).filter((one) => !needsHistory || one !== own);
  return KeyHolders.find(node.view, topic, keys, context, asked).then((holders) =>
    holders.check(() => [own]),
  );
}

/** As {@link checkLookUp}, for a read that must have all records of its key. Returns undefined for any other. */
export function checkHistory(
  node: NodeSource,
  request: Selection,
  context: RequestContext,
): Promise<void> | undefined {
  const { isPrefix, key, requiresUncompacted } = request;
  if (!requiresUncompacted || isPrefix || key.length === 0) return undefined;
  return checkLookUp(node, request, [key], context, true);
}

/**
 * Calls `append` while no other partition has the latest record of one of the keys, or can accept a conditional append of it.
 * @param refused makes the response to a batch that must not be appended
 */
export async function appendIfHolder<Result>(
  view: ClusterView,
  [topic, partition]: readonly [PartitionedTopic, Partition],
  keys: readonly Uint8Array[],
  context: RequestContext,
  append: () => Promise<Result>,
  refused: (refusal: ProglogError) => Promise<Result>,
): Promise<Result> {
  const own = partition.partition?.index ?? 0;
  const attempt = async () => {
    const holders = await KeyHolders.find(view, topic, keys, context);
    holders.check(() => [own]);
    holders.claimants.delete(own);
    return holders.claimants.size > 0 ? undefined : { result: await append() };
  };
  for (let count = 1; count <= ATTEMPTS_MAX && context.reason === undefined; count += 1) {
    try {
      const done = await whileClaiming(partition, keys, attempt);
      if (done !== undefined) return done.result;
    } catch (thrown) {
      if (!hasReason(thrown, "WRONG_PARTITION")) throw thrown;
      return await refused(thrown);
    }
    const pauseMs = partitionOfId(`${own} ${context.startMs} ${count}`, count * PAUSE_STEP_MS);
    await waitFor(context.server.clock, pauseMs, context);
  }
  return await refused(tooManyConflicts(topic.name));
}
